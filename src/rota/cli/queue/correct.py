"""`rota jobs correct`: retries a job with another payload."""

import asyncio
from typing import Annotated, Final

import msgspec
from click.exceptions import Exit

from rota.cli.messages import warn
from rota.cli.options import Dsn, Json, Schema
from rota.cli.parameters import Argument, Option
from rota.cli.queue import audit, json_input
from rota.cli.queue.job_ids import find
from rota.cli.queue.retries import KeepSignals, checked_choice
from rota.cli.queue.running import opened_app
from rota.errors import PayloadError, SettingsError
from rota.formats.textfiles import TextFileError, read_text
from rota.io import terminal
from rota.io.actor import current_actor
from rota.queue.admin.actions import REFUSALS, ActionOutcome, Actor
from rota.queue.admin.correction import Missing
from rota.queue.admin.hidden_fields import HiddenFields
from rota.queue.admin.io import correction
from rota.queue.admin.io.masks import JobMasks
from rota.queue.admin.io.retries import read_dependents
from rota.queue.admin.manual import NOT_ENDED, NOT_ORDINARY, is_ordinary
from rota.queue.history.retry_plan import StepChoice, listed
from rota.queue.payloads.codec import PAYLOAD_BYTES_MAX

_ADVICE: Final = {
    Missing.STEP_CHOICE: "Add --restart, --from-step NAME or --keep-steps.",
    Missing.NOTHING_UNDONE: (
        "Use --restart, or --from-step with the first step that was undone. If none was, add --nothing-undone."
    ),
}


def correct(  # noqa: PLR0917 - the options of a command
    job_id: Annotated[str, Argument(help="A job id, or its first digits (8 or more).", metavar="ID")],
    payload: Annotated[str, Argument(help="The whole new payload, or - for standard input.", metavar="JSON")],
    restart: Annotated[bool, Option("--restart", help="Run all steps again.")] = False,
    from_step: Annotated[
        str | None, Option("--from-step", help="Run this step and all later ones again.", metavar="NAME")
    ] = None,
    keep_steps: Annotated[bool, Option("--keep-steps", help="Continue with the steps' old results.")] = False,
    nothing_undone: Annotated[
        bool, Option("--nothing-undone", help="With --keep-steps, confirm that no step has undone another.")
    ] = False,
    keep_signals: KeepSignals = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Replace the payload of a failed, cancelled or expired job, and retry it. The old payload is not kept.

    A job with steps needs one of --restart, --from-step and --keep-steps. A job that was not due yet keeps its start
    time.
    """
    if [restart, keep_steps, from_step is not None].count(True) > 1:
        raise SettingsError("Give only one of --restart, --from-step and --keep-steps.")
    choice = checked_choice(StepChoice(from_step, restart, keep_steps, keep_signals))
    text = _read(payload)

    async def run() -> None:
        async with opened_app(dsn=dsn, schema=schema, ids=[job_id]) as program:
            job = await find(await program._store(), job_id)
            if not is_ordinary(job):
                raise SettingsError(NOT_ORDINARY)
            database, actor = await program._database(), Actor(current_actor(), None)
            # The payload may have been copied from the console.
            masks = JobMasks.on(database, HiddenFields(program.settings.console_hidden_fields))
            restored = (await masks.of_task(job.kind)).restore(text, job.payload or "")
            try:
                result = await correction.correct(
                    database, job.id, restored, choice, actor=actor, nothing_undone=nothing_undone
                )
            except correction.Undecided as error:
                raise SettingsError(f"{error} {_ADVICE[error.missing]}") from None
            if result.outcome in (ActionOutcome.RETRIED, ActionOutcome.NEEDS_CHOICE):
                for note in result.notes:
                    warn(note, as_json=as_json)
            if result.outcome is ActionOutcome.RETRIED:
                details = {"id": str(job.id), "restart": restart, "from_step": from_step, "keep_steps": keep_steps}
                await audit.record(program, "correct_job", details, as_json=as_json)
                if dependents := await read_dependents(database, [job.id]):
                    warn(f"Dependents not retried: {listed('job', dependents)}.", as_json=as_json)
        reasons = REFUSALS | {ActionOutcome.QUEUED: NOT_ENDED}
        refusal = reasons.get(result.outcome)
        if as_json:
            report = {"id": result.id, "outcome": result.outcome, "holder": result.holder}
            terminal.print_json(msgspec.to_builtins(report))
        elif refusal is not None:
            terminal.write(f"{job.id} was not changed. {refusal}\n")
        else:
            terminal.write(f"{job.id} is queued with the new payload\n")
        if refusal is not None:
            raise Exit(1)

    asyncio.run(run())


def _read(payload: str) -> str:
    """Returns the JSON text of the argument, or of standard input."""
    try:
        if payload == "-":
            payload = read_text("/dev/stdin", bytes_max=4 * PAYLOAD_BYTES_MAX)
        return json_input.checked(payload)
    except TextFileError as error:
        raise SettingsError(f"Standard input cannot be read: {error}.") from None
    except PayloadError as error:
        raise SettingsError(str(error).removesuffix(" Put each job on one line of its own.")) from None
