"""What the `rota webhooks` commands share: their arguments, the files that they read, and their database."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta
from typing import Annotated, Final

import msgspec

from rota.app import App
from rota.cli import options
from rota.cli.parameters import Argument, Option
from rota.errors import SettingsError, WebhookError
from rota.formats import textfiles
from rota.io import terminal
from rota.webhooks.arguments import DATA_BYTES_MAX
from rota.webhooks.io.client import Webhooks

SECRET_FILE_BYTES_MAX: Final = 4096
HEADERS_FILE_BYTES_MAX: Final = 32 * 1024
DATA_FILE_BYTES_MAX: Final = 8 * DATA_BYTES_MAX
"""Indentation and UTF-16 make a file larger than the event that it holds."""

TargetId = Annotated[str, Argument(help="The target's id, as shown by rota webhooks list.", metavar="TARGET")]
SecretFile = Annotated[
    str | None,
    Option(
        "--secret-file",
        help="Read the secret from a file, or from standard input with -. Default: generate one.",
        metavar="FILE",
    ),
]
Limit = Annotated[int, Option("--limit", min=1, max=1000, help="The page size.", metavar="N")]
After = Annotated[str | None, Option("--after", help="Show the next page, from this cursor.", metavar="CURSOR")]
Yes = Annotated[bool, Option("--yes", "-y", help="Do not ask for confirmation.")]


def run[T](work: Callable[[Webhooks], Awaitable[T]], dsn: str | None, schema: str | None) -> T:
    """Calls `app.webhooks`. An invalid argument exits with status 2, like any usage error."""

    async def call() -> T:
        async with App(settings=options.read_settings(dsn=dsn, schema=schema)) as program:
            return await work(program.webhooks)

    try:
        return asyncio.run(call())
    except WebhookError as error:
        raise SettingsError(str(error)) from None


def unquoted(text: str) -> str:
    """Returns an id or a secret without the quotes that `jq` prints around it."""
    return text.strip().strip("\"'")


def read_secret(path: str | None) -> str | None:
    """Returns the secret in a file, or None if no file is given."""
    return None if path is None else unquoted(_read(path, bytes_max=SECRET_FILE_BYTES_MAX))


def read_headers(path: str | None) -> str | None:
    """Returns the lines of a file of headers, or None if no file is given."""
    if path is None:
        return None
    if not (text := _read(path, bytes_max=HEADERS_FILE_BYTES_MAX)).strip():
        raise SettingsError(f"{_name_of(path)} has no headers: write one `Name: value` on each line.")
    return text


def read_data(text: str | None, path: str | None) -> msgspec.Raw | None:
    """Returns an event's data from an argument or a file. Its numbers keep all their digits."""
    if path is not None and text is not None:
        raise SettingsError("Give the event's data either as an argument or with --file, not both.")
    if path is not None:
        text = _read(path, bytes_max=DATA_FILE_BYTES_MAX)
    if text is None:
        return None
    try:
        return msgspec.Raw(msgspec.json.format(text.strip().encode(), indent=-1))
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        reason = "it is nested too deeply" if isinstance(error, RecursionError) else str(error)
        if position := re.search(r"\(byte (\d+)\)", reason):
            line = text.count("\n", 0, len(text) - len(text.lstrip())) + 1
            line += text.strip().encode().count(b"\n", 0, int(position[1]))
            reason = reason.replace(position[0], f"in line {line}").removeprefix("JSON is malformed: ")
        source = "The event's data" if path is None else _name_of(path)
        raise SettingsError(f"{source} is not valid JSON: {reason if text.strip() else 'it is empty'}.") from None


def parse_time(option: str, text: str | None) -> datetime | None:
    """Parses an age such as `2h`, or a time such as `2026-01-31 14:00`, which is UTC unless it has an offset."""
    if text is None:
        return None
    try:
        if not re.match(r"\s*\d{4}-", text):
            return datetime.now(UTC) - timedelta(seconds=terminal.parse_age(text))
        at = datetime.fromisoformat(text.strip().upper().removesuffix(" UTC"))
    except ValueError:
        raise SettingsError(
            f"Invalid {option} {text[:100]!r}: use an age such as 2h, or a time such as 2026-01-31T14:00Z."
        ) from None
    return at if at.tzinfo else at.replace(tzinfo=UTC)


def confirm(question: str, *, yes: bool, as_json: bool) -> None:
    """Asks for confirmation, and exits unless it is given."""
    if not yes:
        options.confirm(
            terminal.plain(question).plain, unconfirmed=f"{question} Add --yes to confirm.", as_json=as_json
        )


def _read(path: str, *, bytes_max: int) -> str:
    try:
        return textfiles.read_text("/dev/stdin" if path == "-" else path, bytes_max=bytes_max)
    except textfiles.TextFileError as error:
        raise SettingsError(f"{_name_of(path)} cannot be read: {error}.") from None


def _name_of(path: str) -> str:
    return "Standard input" if path == "-" else path
