"""ffmpeg's quoting rules: reads a token, and escapes text so that ffmpeg reads it back unchanged.

`read_token` follows av_get_token from libavutil. A filter graph passes through it twice: once to extract a filter's
arguments, and once to split them into options. Some values, such as lists of codec parameters, pass through it again.
"""

import functools
import re
from dataclasses import dataclass

WHITESPACE = " \n\t\r"


@dataclass(slots=True)
class Cursor:
    """A position in a text."""

    text: str
    at: int = 0

    @property
    def next(self) -> str:
        """The character at this position, or an empty string at the end."""
        return self.text[self.at : self.at + 1]

    def skip_blanks(self) -> None:
        """Advances past whitespace."""
        while self.next and self.next in WHITESPACE:
            self.at += 1


def read_token(cursor: Cursor, terminators: str) -> str:
    """Reads a token up to the first terminator that is neither quoted nor escaped, like av_get_token.

    Args:
        cursor: The start position. It is advanced to the terminator, or to the end of the text.
        terminators: The characters that end the token.

    Returns:
        The token without quotes and escapes. Surrounding whitespace is removed unless it is quoted or escaped.
    """
    cursor.skip_blanks()
    text, ordinary = cursor.text, _ordinary(terminators)
    out: list[str] = []
    # The first `kept` pieces end in quoted or escaped text, so their trailing whitespace is not trimmed.
    kept = 0
    while cursor.next and cursor.next not in terminators:
        run = ordinary.match(text, cursor.at)
        if run:
            out.append(run[0])
            cursor.at = run.end()
        elif cursor.next == "'":
            end = text.find("'", cursor.at + 1)
            out.append(text[cursor.at + 1 : len(text) if end < 0 else end])
            cursor.at = len(text) if end < 0 else end + 1
            kept = len(out) if end >= 0 else kept
        else:
            # A backslash escapes the next character. At the end of the text, it is a literal backslash.
            escaped = text[cursor.at + 1 : cursor.at + 2]
            out.append(escaped or "\\")
            cursor.at += 1 + len(escaped)
            kept = len(out) if escaped else kept
    return "".join(out[:kept]) + "".join(out[kept:]).rstrip(WHITESPACE)


@functools.cache
def _ordinary(terminators: str) -> re.Pattern[str]:
    return re.compile("[^'\\\\" + re.escape(terminators) + "]+")


def escape(text: str, special: str) -> str:
    """Escapes text with backslashes, so that `read_token` returns it unchanged.

    Args:
        text: The text to escape.
        special: The terminators, which are escaped in addition to backslashes and quotes.
    """
    body = re.sub("[" + re.escape("\\'" + special) + "]", r"\\\g<0>", text)
    if text[-1:] and text[-1] in WHITESPACE and text[-1] not in special:
        body = f"{body[:-1]}\\{body[-1]}"
    if text[:1] and text[0] in WHITESPACE and text[0] not in special and len(text) > 1:
        body = "\\" + body
    return body
