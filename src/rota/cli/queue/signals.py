"""`rota jobs signal`: sends a signal to a job."""

import asyncio
import re
from typing import Annotated, Any, Final

import typer

from rota.app import App
from rota.cli.messages import warn
from rota.cli.options import Dsn, Json, Schema
from rota.cli.queue import json_input
from rota.cli.queue.job_ids import find
from rota.cli.queue.running import opened_app
from rota.errors import PayloadError, SettingsError
from rota.io import terminal
from rota.queue.job import JobRow
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.waits import WaitType, similar_name
from rota.queue.payloads.codec import encode
from rota.queue.steps import RESULT_BYTES_MAX
from rota.settings import shortened
from rota.textfiles import TextFileError, read_text

STANDARD_INPUT: Final = "-"
NAMES_SHOWN: Final = 5
_CONSTANTS: Final = {"true": True, "false": False, "null": None, "none": None}
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")


def signal(  # noqa: PLR0917 - the options of a command
    job_id: Annotated[str, typer.Argument(help="A job id, or its first digits (8 or more).", metavar="ID")],
    name: Annotated[str, typer.Argument(help="The name that the handler gives to ctx.wait.", metavar="NAME")],
    value: Annotated[
        str | None,
        typer.Argument(help="JSON, plain text, or - for JSON on standard input. Default: true.", metavar="VALUE"),
    ] = None,
    as_text: Annotated[bool, typer.Option("--text", help="Send VALUE as a string, even if it is valid JSON.")] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Send a signal to a job: rota jobs signal ID approval '{"by": "ann"}'

    If the job is not waiting for the signal yet, it is stored until then. A job takes one signal of each name. A second
    one changes nothing, and the command exits with status 1.
    """
    for word in (job_id, name, value or ""):
        # Unknown options arrive as arguments, so that a negative number needs no `--` before it.
        if re.match(r"--?[A-Za-z]", word) and not (as_text and word is value):
            raise SettingsError(f"No such option: {shortened(word)}. To send it as the value, add --text.")
    if value is None and as_text:
        raise SettingsError("--text needs a VALUE.")
    text = _read_input() if value == STANDARD_INPUT else value
    sent = True if text is None else text if as_text else parse_value(text, may_be_text=value != STANDARD_INPUT)

    async def run() -> None:
        async with opened_app(dsn=dsn, schema=schema, ids=[job_id]) as program:
            await _send(program, await find(await program.store(), job_id), name, sent, as_json=as_json)

    asyncio.run(run())


def parse_value(text: str, *, may_be_text: bool = True) -> Any:
    """Parses a signal's value: JSON, Python's spelling of a constant, or else the text itself.

    Raises:
        SettingsError: The text begins like a JSON object, array or string, or must be JSON, and is invalid.
    """
    word = text.strip()
    if word.lower() in _CONSTANTS:
        return _CONSTANTS[word.lower()]
    if may_be_text and not word.startswith(("{", "[", '"')) and not _NUMBER.fullmatch(word):
        return text
    try:
        return json_input.decode(word)
    except PayloadError as error:
        reason = str(error).replace("The payload", "The value").removesuffix(" Put each job on one line of its own.")
        quoting = """ Put JSON in single quotes, as in '{"by": "ann"}'.""" if may_be_text else ""
        raise SettingsError(f"{reason}{quoting} To send a string, add --text.") from None


def _read_input() -> str:
    try:
        text = read_text("/dev/stdin", bytes_max=2 * RESULT_BYTES_MAX)
    except TextFileError as error:
        raise SettingsError(f"Standard input cannot be read: {error}.") from None
    if not text.strip():
        raise SettingsError("Standard input is empty, so no signal was sent.")
    return text.removesuffix("\n").removesuffix("\r")


async def _send(program: App, job: JobRow, name: str, value: Any, *, as_json: bool) -> None:
    waits = (await WaitQueries(await program.database()).waits([job])).get(job.id, ())
    awaited = [wait.name for wait in waits if wait.type is WaitType.SIGNAL and wait.name is not None]
    is_new = await program.signal(job.id, name, value)
    if as_json:
        terminal.print_json({"id": str(job.id), "name": name, "value": value, "sent": is_new})
    else:
        if not is_new:
            outcome = f"already has the signal {name}, whose value was not changed"
        else:
            outcome = f"got the signal {name} with the value {shortened(encode(value))}"
            outcome += ", and continues" if name in awaited else "; it is stored until the job waits for it"
        terminal.out.print(terminal.plain(f"{job.id} {outcome}"), soft_wrap=True)
    if not is_new:
        raise typer.Exit(1)
    if awaited and name not in awaited:
        close = similar_name(name, awaited)
        hint = "" if close is None else f" Did you mean {close}?"
        warn(f"The job is waiting for {', '.join(awaited[:NAMES_SHOWN])}, not for {name}.{hint}", as_json=as_json)
