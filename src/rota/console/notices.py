"""The notice that a redirect carries to the next page, in a cookie."""

from typing import Final, Literal, NamedTuple
from urllib.parse import quote, unquote

COOKIE: Final = "rota_notice"
COOKIE_BYTES_MAX: Final = 3000
"""About 2,000 characters of English. By default, nginx refuses a response with more than 4,096 bytes of headers."""

Tone = Literal["success", "info", "warning", "danger"]
_TONES: Final[tuple[Tone, ...]] = ("success", "info", "warning", "danger")


class Notice(NamedTuple):
    """A message, and the tone that gives it its colour."""

    text: str
    tone: Tone


def to_cookie(notice: Notice) -> str:
    """Returns the cookie's value. A text that is too long loses its middle, because a caveat usually comes last."""
    text = notice.text
    kept = min(len(text), COOKIE_BYTES_MAX) // 2
    while len(value := f"{notice.tone}.{quote(text, safe='', errors='replace')}") > COOKIE_BYTES_MAX:
        kept = kept * 9 // 10
        text = f"{notice.text[:kept]} … {notice.text[-kept:]}"
    return value


def from_cookie(value: str) -> Notice | None:
    """Returns the notice in a cookie, if there is one."""
    prefix, _, text = value.partition(".")
    return next((Notice(unquote(text), tone) for tone in _TONES if tone == prefix and text), None)
