"""Collects the output of a workspace command in constant memory, and finds its progress in it."""

import re
from typing import Final

from rota.formats.text import HeadTailBuffer
from rota.runners.output_tail import TailWriter

HEAD_BYTES: Final = 128 * 1024
TAIL_BYTES: Final = 192 * 1024
"""A compiler's first error is at the start of its output, and the cause of a crash is at the end. JSON escaping grows
text at most sixfold, so two streams of this size always fit into a result.
"""
SUMMARY_CHARACTERS: Final = 4000
"""How much of the end of each stream an error message quotes."""
SEARCHED_BYTES: Final = 2048
"""Progress is searched for only in the last bytes of each chunk, so that a flood of output stays cheap."""

_COUNT: Final = re.compile(rb"(?<![\w/.])(\d{1,9})/(\d{1,9})(?=[^\w/])")
_COLOUR: Final = re.compile(rb"\x1b\[[0-9;?]*[a-zA-Z]")


class CommandOutput:
    """The two output streams of one command.

    Attributes:
        stdout: The start and end of standard output.
        stderr: The same for standard error.
        latest: The latest lines of both streams.
        counted: The last `N/M` in the output, such as the frames that are done and their total.
    """

    def __init__(self) -> None:
        self.stdout = HeadTailBuffer(head_bytes=HEAD_BYTES, tail_bytes=TAIL_BYTES)
        self.stderr = HeadTailBuffer(head_bytes=HEAD_BYTES, tail_bytes=TAIL_BYTES)
        self.latest = TailWriter()
        self.counted: tuple[int, int] | None = None
        self._open_lines = {self.stdout: b"", self.stderr: b""}

    @property
    def count(self) -> int:
        """The number of bytes on both streams."""
        return self.stdout.count + self.stderr.count

    def write(self, stream: HeadTailBuffer, chunk: bytes) -> None:
        """Appends a chunk, which may end in the middle of a line, to `stdout` or `stderr`."""
        stream.write(chunk)
        self.latest.write(stream, chunk)
        lines = re.split(rb"[\r\n]", (self._open_lines[stream] + chunk[-SEARCHED_BYTES:])[-SEARCHED_BYTES:])
        self._open_lines[stream] = lines[-1]
        for line in reversed([*(line + b"\n" for line in lines[:-1] if b"/" in line), lines[-1]]):
            # npm repeats the command line after a ">".
            counts = [] if line.startswith(b">") else _COUNT.findall(_COLOUR.sub(b"", line))
            if counts and int(counts[-1][0]) <= int(counts[-1][1]) > 0:
                self.counted = int(counts[-1][0]), int(counts[-1][1])
                return

    def summary(self) -> str:
        """Returns the end of the output, to be appended to an error message. It is empty if there was no output."""
        ends = (text_of(stream).strip()[-SUMMARY_CHARACTERS:] for stream in (self.stdout, self.stderr))
        return " Its output ends with:\n" + "\n".join(filter(None, ends)) if self.count else ""


def text_of(stream: HeadTailBuffer) -> str:
    """Returns a stream as text, with a marker in place of an omitted middle. Invalid UTF-8 becomes U+FFFD."""
    return stream.joined().decode(errors="replace")
