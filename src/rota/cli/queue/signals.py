"""`rota jobs signal` and `rota jobs send`: send a signal or a message to a job."""

import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Annotated, Any, Final
lazy import asyncio

import msgspec
from click.exceptions import Exit

from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.parameters import Argument, Option
from rota.errors import PayloadError, SettingsError
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.queue.arguments.validation import as_uuid
from rota.queue.payloads.codec import check_text, readable
lazy from rota.app import App
lazy from rota.cli.queue import json_input
lazy from rota.cli.queue.job_ids import find, holder_of
lazy from rota.cli.queue.running import opened_app
lazy from rota.formats.textfiles import TextFileError, read_text
lazy from rota.queue.admin.io import sending
lazy from rota.queue.admin.sending import VERDICT_WAIT_S, Effect, SendResult
lazy from rota.queue.arguments.signals import encode_message, encode_signal
lazy from rota.queue.job import JobRow
lazy from rota.queue.monitor.waits import WaitType
lazy from rota.queue.steps import RESULT_BYTES_MAX
lazy from rota.settings import shortened

STANDARD_INPUT: Final = "-"
_CONSTANTS: Final = {"true": True, "false": False, "null": None, "none": None}
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")


_Id = Annotated[
    str | None, Argument(help="A job id, or its first digits (8 or more). Omit it with --key.", metavar="ID")
]
_Key = Annotated[str | None, Option("--key", help="Send to the job that holds this uniqueness key.", metavar="KEY")]
_AsText = Annotated[bool, Option("--text", help="Send VALUE as a string, even if it is valid JSON.")]


def signal(  # noqa: PLR0917 - the options of a command
    job_id: _Id = None,
    name: Annotated[str | None, Argument(help="The name that the task gives to ctx.wait.", metavar="NAME")] = None,
    value: Annotated[
        str | None,
        Argument(help="JSON, plain text, or - for JSON on standard input. Default: true.", metavar="VALUE"),
    ] = None,
    key: _Key = None,
    as_text: _AsText = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Send a signal to a job: rota jobs signal ID approval '{"by": "ann"}'

    If the job is not waiting for the signal yet, it is stored until then. A job takes one signal of each name. A second
    one changes nothing, and the command exits with status 1. So it does if the task rejects the value within two
    seconds.
    """
    job_id, name, value = _arguments([job_id, name, value], key=key, as_text=as_text)
    sent = True if value is None else _value(value, "signal", as_text=as_text)

    async def run() -> None:
        async with _recipient(job_id, key, dsn=dsn, schema=schema) as (program, job):
            text = _checked(sent, lambda rounded: encode_signal(name, rounded))
            result = await _send(program, job, WaitType.SIGNAL, name, text)
        _report(job, name, sent, result, as_json=as_json)

    asyncio.run(run())


def send(  # noqa: PLR0917 - the options of a command
    job_id: _Id = None,
    name: Annotated[str | None, Argument(help="The topic that the task gives to ctx.receive.", metavar="NAME")] = None,
    value: Annotated[
        str | None, Argument(help="JSON, plain text, or - for JSON on standard input.", metavar="VALUE")
    ] = None,
    key: _Key = None,
    idempotency_key: Annotated[
        str | None, Option("--idempotency-key", help="Send it only once per name and TEXT.", metavar="TEXT")
    ] = None,
    as_text: _AsText = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Send a message to a job: rota jobs send ID chat 'Hello'

    The job receives the messages of a name in order, each once. If --idempotency-key marks the message as a duplicate,
    nothing is sent, and the command exits with status 1. So it does if the task rejects the value within two seconds.
    """
    job_id, name, value = _arguments([job_id, name, value], key=key, as_text=as_text)
    if value is None:
        raise SettingsError(f"A message needs a VALUE, as in: {ROTA} jobs send ID chat 'Hello'.")
    sent = _value(value, "message", as_text=as_text)

    async def run() -> None:
        async with _recipient(job_id, key, dsn=dsn, schema=schema) as (program, job):
            text = _checked(sent, lambda rounded: encode_message(name, rounded, idempotency_key))
            result = await _send(program, job, WaitType.MESSAGE, name, text, key=idempotency_key)
        _report(job, name, sent, result, as_json=as_json)

    asyncio.run(run())


def _arguments(given: list[str | None], *, key: str | None, as_text: bool) -> tuple[str | None, str, str | None]:
    """Returns the id, the name and the value. With a key, the arguments begin with the name."""
    check_text("--key", key)
    words = given if key is None else [None, *given]
    for position, word in enumerate(words):
        is_text_value = as_text and position == 2
        if word is None or is_text_value:
            continue
        # Unknown options arrive as arguments, so that a negative number needs no `--` before it.
        if re.match(r"--?[A-Za-z]", word):
            raise SettingsError(f"No such option: {shortened(word)}. To send it as the value, add --text.")
    job_id, name, value, *rest = words
    if name is None or any(word is not None for word in rest):
        raise SettingsError("Give either a job id or --key KEY, followed by the NAME and the VALUE.")
    if key is not None and as_uuid(name) is not None and value is not None:
        raise SettingsError("Give either a job id or --key KEY, not both.")
    if value is None and as_text:
        raise SettingsError("--text needs a VALUE.")
    return job_id, name, value


def _value(value: str, what: str, *, as_text: bool) -> Any:
    """Returns the value to send, from the argument VALUE or from standard input."""
    is_from_input = value == STANDARD_INPUT
    text = _read_input(what) if is_from_input else value
    if as_text:
        return text
    return parse_value(text, may_be_text=not is_from_input)


@asynccontextmanager
async def _recipient(
    job_id: str | None, key: str | None, *, dsn: str | None, schema: str | None
) -> AsyncIterator[tuple[App, JobRow]]:
    if job_id is None:
        app = App(settings=read_settings(dsn=dsn, schema=schema))
        job_id = str(await holder_of(app, key or ""))
    async with opened_app(dsn=dsn, schema=schema, ids=[job_id]) as program:
        yield program, await find(await program._store(), job_id)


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
        return readable(json_input.checked(word), exact=True)
    except PayloadError as error:
        reason = str(error).replace("The payload", "The value").removesuffix(" Put each job on one line of its own.")
        if may_be_text:
            reason += """ Put JSON in single quotes, as in '{"by": "ann"}'."""
        raise SettingsError(f"{reason} To send a string, add --text.") from None


def _read_input(what: str) -> str:
    try:
        text = read_text("/dev/stdin", bytes_max=2 * RESULT_BYTES_MAX)
    except TextFileError as error:
        raise SettingsError(f"Standard input cannot be read: {error}.") from None
    if not text.strip():
        raise SettingsError(f"Standard input is empty, so no {what} was sent.")
    return text.removesuffix("\n").removesuffix("\r")


async def _send(
    program: App, job: JobRow, wait_type: WaitType, name: str, text: str, *, key: str | None = None
) -> SendResult:
    database = await program._database()
    plan = await sending.plan_send(database, job.id, wait_type, name)
    return await sending.send(database, job.id, plan, text, key=key, wait_s=VERDICT_WAIT_S)


def _checked(value: Any, check: Callable[[Any], str]) -> str:
    """Returns the JSON text of a value with all its digits, once `check` has accepted the value."""
    try:
        text = msgspec.json.encode(value).decode()
    except UnicodeError:
        return check(value)
    check(msgspec.json.decode(text))
    return text


def _report(job: JobRow, name: str, value: Any, result: SendResult, *, as_json: bool) -> None:
    if as_json:
        report = {"id": str(job.id), "name": name, "value": value, "sent": result.sent}
        terminal.print_json(report | {"effect": result.effect.value, "message": result.message})
    else:
        terminal.out.print(terminal.plain(f"{job.id}: {result.message}"), soft_wrap=True)
        if result.sent:
            # The shell and the rules for VALUE may have made it another type than the user meant.
            terminal.out.print(
                terminal.plain(f"Value: {shortened(msgspec.json.encode(value).decode())}"), soft_wrap=True
            )
    if result.effect in (Effect.DUPLICATE, Effect.REJECTED):
        raise Exit(1)
