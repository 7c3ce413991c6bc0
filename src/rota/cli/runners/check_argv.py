"""`rota runner check-argv`: shows whether a runner would accept an ffmpeg command line, and what it would run."""

import io
import json
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, BinaryIO

import click
import msgspec

from rota.cli.parameters import Argument, Option
from rota.errors import ArgvNotAllowed, SettingsError
from rota.formats.hints import ROTA
from rota.io.terminal import fail, write
from rota.runners.argv import Compiled, Listing, compile_argv
from rota.runners.media.io.session_folder import SessionFolder

LINE_BYTES_MAX = 16 * 1024 * 1024
"""The longest input line: four times the maximum payload of an op."""


class CheckLine(msgspec.Struct, frozen=True):
    """One input line: a command line to check, and the files of its session. Unknown fields are ignored."""

    tool: str
    argv: list[str]
    id: str | int | None = None
    files: list[str] | None = None
    contents: dict[str, str] | None = None
    symlinks: dict[str, str] | None = None

    @property
    def session(self) -> Listing:
        """The session's files. A null field counts as empty."""
        return Listing(
            [name.removeprefix("./") for name in self.files or ()],
            {name.removeprefix("./"): text for name, text in (self.contents or {}).items()},
            {name.removeprefix("./"): target for name, target in (self.symlinks or {}).items()},
        )


def check_argv(
    source: Annotated[
        str,
        Argument(
            help="ffmpeg or ffprobe, followed by -- and its arguments; or a file of JSON lines (- for stdin).",
            metavar="TOOL|FILE",
        ),
    ] = "-",
    arguments: Annotated[list[str] | None, Argument(help="The arguments, after --.", metavar="ARGS…")] = None,
    folder: Annotated[
        Path,
        Option(
            "--folder",
            type=click.Path(exists=True, file_okay=False, path_type=Path),
            help="The session folder for a single command line.",
            metavar="DIR",
        ),
    ] = Path(),
) -> None:
    """Check one command line, or a file of them, against the argv gate.

    Each input line is a JSON object {id, tool, argv, files, contents?, symlinks?}, and each output line is {id,
    verdict, argv?, reason?}. Blank lines are skipped. The exit status is 0 if every line could be read, whatever the
    verdicts, and 2 otherwise.

    A single command line is checked against the files in --folder. The exit status is 1 if it is rejected.
    """
    if source in {"ffmpeg", "ffprobe"}:
        _check_one(source, arguments or [], folder)
    elif arguments:
        raise SettingsError(f"Unknown tool {source!r}. Use `{ROTA} runner check-argv ffmpeg -- ARGS`.")
    elif source == "-":
        _check_lines(sys.stdin.buffer)
    else:
        try:
            file = open(source, "rb")  # noqa: SIM115 - only errors from open() are handled here
        except OSError as error:
            raise SettingsError(f"{source!r} cannot be read: {error.strerror}. Give a file of JSON lines.") from None
        with file:
            _check_lines(file)


def _check_one(tool: str, argv: list[str], folder: Path) -> None:
    try:
        compiled = compile_argv(tool, argv, SessionFolder(folder))
    except ArgvNotAllowed as error:
        fail(f"argv_not_allowed: {error}", status=1)
    write(shlex.join([tool, *compiled.argv]) + "\n")


def _lines(file: BinaryIO) -> Iterator[str | None]:
    """Yields the lines of a file as they arrive, and None for one that is too long.

    JSON is UTF-8 whatever the terminal's encoding is, unless its first bytes show UTF-16 or UTF-32.
    """
    buffered = file if isinstance(file, io.BufferedReader) else io.BufferedReader(file)  # type: ignore[type-var]
    encoding = json.detect_encoding(buffered.peek(4))
    # Invalid bytes get their line rejected and do not stop the others.
    errors = "surrogateescape" if encoding.startswith("utf-8") else "backslashreplace"
    with io.TextIOWrapper(buffered, encoding, errors) as text:
        while line := text.readline(LINE_BYTES_MAX + 1):
            # The rest of a line that is too long is skipped, a piece at a time.
            piece = line
            while len(piece) > LINE_BYTES_MAX and not piece.endswith("\n"):
                piece = text.readline(LINE_BYTES_MAX + 1)
            # Concatenated files have a byte order mark on later lines too.
            yield None if len(line.encode(errors="replace")) > LINE_BYTES_MAX else line.removeprefix("\ufeff")


def _check_lines(file: BinaryIO) -> None:
    unreadable = 0
    for number, line in enumerate(_lines(file), start=1):
        if line is not None and not line.strip():
            continue
        result = _check_line(line, number)
        unreadable += "broken" in result
        result.pop("broken", None)
        write(json.dumps(result) + "\n")
    if unreadable:
        fail(
            f"{unreadable} of the lines could not be read. Give one JSON object per line, not an array: "
            "{id, tool, argv, files, contents?, symlinks?}.",
            status=2,
        )


def _check_line(line: str | None, number: int) -> dict[str, Any]:
    raw: object = None
    try:
        if line is None:
            raise ValueError(f"it has more than {LINE_BYTES_MAX:,} bytes")
        # Use json, not msgspec: msgspec rejects a lone surrogate, but a command line that contains one still needs a
        # verdict.
        raw = json.loads(line)
        case = msgspec.convert(raw, CheckLine)
    except (ValueError, RecursionError) as error:
        raw_id = raw.get("id") if isinstance(raw, dict) else None
        line_id = raw_id if isinstance(raw_id, str | int) else None
        too_deep = f"it is nested deeper than the recursion limit of {sys.getrecursionlimit():,} levels"
        reason = too_deep if isinstance(error, RecursionError) else error
        return {"id": line_id, "verdict": "reject", "reason": f"line {number} cannot be read: {reason}", "broken": True}
    try:
        compiled: Compiled = compile_argv(case.tool, case.argv, case.session)
    except ArgvNotAllowed as error:
        return {"id": case.id, "verdict": "reject", "reason": f"argv_not_allowed: {error}"}
    return {"id": case.id, "verdict": "allow", "argv": list(compiled.argv)}
