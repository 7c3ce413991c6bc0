"""Output for the command line: tables that fit the terminal, readable times, and colour only on a terminal."""

import json
import os
import re
import sys
from collections.abc import Sequence
from datetime import datetime
from typing import Any, NoReturn

import msgspec
from rich.console import Console
from rich.text import Text

from rota.formats.durations import measured
from rota.formats.text import visible
from rota.formats.units import parse_duration
from rota.formats.vocabulary import label

STATE_STYLES = {
    "queued": "cyan",
    "scheduled": "cyan",
    "suspended": "cyan",
    "waiting_for_key": "cyan",
    "retrying": "yellow",
    "leased": "bold blue",
    "done": "green",
    "failed": "bold red",
    "cancelled": "yellow",
    "expired": "magenta",
}

GAP = "  "
WIDTH_MIN = 12
"""The minimum width to which a column is truncated."""
AGE_MAX_S = 100 * 365 * 86_400.0
UNLIMITED_WIDTH = 100_000
"""The width used when the output goes to a file or a pipe, so that nothing is truncated."""


def _reopen_closed_streams() -> None:
    """Opens /dev/null in place of any standard stream that is closed, as after `>&-`.

    Otherwise the next file or socket would get its descriptor, and would receive everything written to that stream.
    """
    for number, mode in enumerate("rww"):
        try:
            os.fstat(number)
        except OSError:
            # This gets the descriptor `number`, because all lower ones are open.
            devnull = os.open(os.devnull, os.O_RDONLY if mode == "r" else os.O_WRONLY)
            # Child processes need the stream too.
            os.set_inheritable(devnull, True)
            stream = os.fdopen(devnull, mode, encoding="utf-8")
            setattr(sys, ("stdin", "stdout", "stderr")[number], stream)


_reopen_closed_streams()


class _Out(Console):
    def on_broken_pipe(self) -> None:
        exit_on_broken_pipe()


out = _Out(
    highlight=False,
    markup=False,
    emoji=False,
    width=None if sys.stdout.isatty() else UNLIMITED_WIDTH,
    soft_wrap=not sys.stdout.isatty(),
    legacy_windows=None if sys.stdout.isatty() else False,
)


def is_piped() -> bool:
    """Returns whether the output goes to a file or a pipe. Such output is never truncated, wrapped or padded."""
    return out.width >= UNLIMITED_WIDTH


def exit_on_broken_pipe() -> NoReturn:
    """Exits with status 0, because the reader of the output has closed the pipe, as `| head` does."""
    discard()
    sys.exit(0)


def discard() -> None:
    """Discards all buffered and future output, which Python would otherwise try to write at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def write(text: str) -> None:
    """Writes text to standard output unchanged."""
    try:
        sys.stdout.write(text)
        sys.stdout.flush()
    except BrokenPipeError:
        exit_on_broken_pipe()


def fail(message: str, *, status: int) -> NoReturn:
    """Prints an error message to standard error and exits."""
    Console(stderr=True, highlight=False).print(Text.assemble(("rota: ", "bold red"), visible(message)), soft_wrap=True)
    sys.exit(status)


def print_table(
    columns: Sequence[str],
    rows: Sequence[Sequence[str | Text]],
    *,
    right: Sequence[str] = (),
    whole: Sequence[str] = (),
) -> None:
    """Prints a plain table. Each column is as wide as its content, and the widest are truncated to fit the terminal.

    If the terminal is too narrow even for that, each row is printed in full as name-value pairs.

    Args:
        columns: The headings.
        rows: The rows, with one cell for each column.
        right: The columns to align on the right.
        whole: The columns that are never truncated, because users copy their values into other commands.
    """
    cells = [[cell if isinstance(cell, Text) else plain(cell) for cell in row] for row in rows]
    widths = [max([len(column), *(row[index].cell_len for row in cells)]) for index, column in enumerate(columns)]
    available = sum(widths) if is_piped() else out.width - len(GAP) * (len(widths) - 1)
    cuttable = [index for index, column in enumerate(columns) if column not in whole]
    for index in cuttable[-1:] + sorted(cuttable, key=lambda index: -widths[index]):
        widths[index] = min(widths[index], max(WIDTH_MIN, widths[index] - (sum(widths) - available)))
    if sum(widths) > available and cells:
        for number, row in enumerate(cells):
            if number:
                out.print()
            print_facts([(column, cell) for column, cell in zip(columns, row, strict=True) if cell])
        return
    lines = [[Text(column, style="bold") for column in columns], *cells]
    for line in lines:
        shown = []
        for column, cell, width in zip(columns, line, widths, strict=True):
            cell.truncate(width, overflow="ellipsis")
            space = " " * (width - cell.cell_len)
            shown.append(Text.assemble(space, cell) if column in right else Text.assemble(cell, space))
        joined = Text(GAP).join(shown)
        joined.rstrip()
        out.print(joined, no_wrap=True, overflow="ignore", crop=False)


def print_facts(facts: Sequence[tuple[str, str | Text | None]]) -> None:
    """Prints one name and value per line, and wraps long values. Pairs whose value is None are skipped."""
    indent = max((len(name) for name, value in facts if value is not None), default=0) + len(GAP)
    for name, value in facts:
        if value is not None:
            print_hanging(Text(name, style="dim"), value, indent=indent)


def print_hanging(head: Text, text: str | Text, *, indent: int) -> None:
    """Prints `head` followed by `text`, which wraps with a hanging indent of `indent` columns."""
    body = text if isinstance(text, Text) else plain(text)
    indent = max(indent, head.cell_len + 1) if head else indent
    lines = body.split(allow_blank=True) if is_piped() else body.wrap(out, max(1, out.width - indent), overflow="fold")
    for number, line in enumerate(lines):
        start = Text() if number else head
        joined = Text.assemble(start, " " * (indent - start.cell_len), line)
        joined.rstrip()
        out.print(joined, soft_wrap=True)


def state(value: str) -> Text:
    """Returns the name of a job state in its colour."""
    return Text(label(value), style=STATE_STYLES.get(value, ""))


def plain(text: str | None) -> Text:
    """Returns untrusted text as one line, with control characters escaped."""
    return Text(visible(" ".join((text or "").split())))


def between(then: datetime | None, now: datetime) -> str:
    """Formats a time relative to `now`, such as "5 s ago" or "in 5 s"."""
    if then is None:
        return ""
    seconds = (now - then).total_seconds()
    return f"{measured(seconds)} ago" if seconds >= 0 else f"in {measured(-seconds)}"


def print_json(value: Any) -> None:
    """Prints one JSON document to standard output, with control characters escaped. A `msgspec.Raw` is a number."""
    ascii_only = (sys.stdout.encoding or "").lower().replace("-", "") != "utf8"
    # The json module cannot write a number from its digits, so it writes a marked string that is then unquoted.
    mark = os.urandom(16).hex()

    def convert(other: Any) -> str:
        return mark + bytes(other).decode() if isinstance(other, msgspec.Raw) else str(other)

    text = re.sub(f'"{mark}([^"]*)"', r"\1", json.dumps(value, ensure_ascii=ascii_only, indent=2, default=convert))
    # Except for newlines, such characters occur only inside JSON strings, where an escape is valid.
    write("".join(char if char.isprintable() or char == "\n" else json.dumps(char)[1:-1] for char in text) + "\n")


def parse_age(text: str) -> float:
    """Parses an age such as `90`, `90s`, `15m`, `1h30m` or `2 weeks`, and returns it in seconds.

    Raises:
        ValueError: The text is not a valid age. The message explains the accepted forms.
    """
    try:
        seconds = parse_duration(text)
    except ValueError as error:
        raise ValueError(f"{text!r} is not a valid age: {error}") from None
    if seconds < 0:
        raise ValueError(f"{text!r} is not a valid age: it is negative")
    if seconds > AGE_MAX_S:
        raise ValueError(f"{text!r} is more than a hundred years")
    return seconds
