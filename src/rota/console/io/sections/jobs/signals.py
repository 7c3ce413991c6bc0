"""Sending a signal or a message to a job."""

from typing import Any
from uuid import UUID

import msgspec
from msgspec import Raw, Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import JobRef, StepName, find_own_job, inspector_of
from rota.console.problems import Problem, invalid
from rota.console.views import Redirect
from rota.errors import PayloadError, SignalRefused
from rota.queue.admin.manual import NumbersTooLarge, payload_text
from rota.queue.io.store import Store
from rota.queue.monitor.waits import WaitType
from rota.queue.steps import RESULT_BYTES_MAX

section = Section("Jobs")


class NewSignal(JobRef, frozen=True, kw_only=True):
    """A signal for a job. `value` is any JSON, and is `true` by default."""

    name: StepName
    value: Raw = msgspec.field(default_factory=lambda: Raw(b"true"))


class SignalOutcome(Struct, frozen=True):
    """What became of a signal. `sent` is false if the job already has one of this name, whose value stays."""

    id: UUID
    name: str
    sent: bool
    message: str


class NewMessage(JobRef, frozen=True, kw_only=True):
    """A message for a job. `value` is any JSON. With an idempotency `key`, it is safe to repeat a request."""

    name: StepName
    value: Raw
    key: StepName | None = None


class MessageOutcome(Struct, frozen=True):
    """What became of a message. `sent` is false if the job has already been sent one with this name and key."""

    id: UUID
    name: str
    sent: bool
    message: str


@section.operation("POST", "/jobs/{id}/signals", role=Role.OPERATOR)
async def signal_job(call: Call, params: NewSignal) -> SignalOutcome:
    """Send a signal to a job, for its `ctx.wait` of the same name.

    A signal that comes before the wait is stored until then. A signal to a job that has ended, or to a wait that has
    timed out or lost a race, is refused with status 409.
    """
    job, value = await find_own_job(call, params.id), _value(params)
    waits = (await inspector_of(call).waits([job])).get(job.id, ())
    awaited = [wait.name for wait in waits if wait.type is WaitType.SIGNAL]
    try:
        sent = await Store(call.database).steps.signal(job.id, params.name, value)
    except SignalRefused as error:
        raise Problem(409, str(error)) from None
    call.audit["sent"] = sent
    if not sent:
        message = f"Nothing was sent: the job already has a signal {params.name!r}, and keeps its first value."
    elif params.name in awaited:
        message = f"The signal {params.name!r} was sent, and the job continues."
    else:
        message = f"The signal {params.name!r} is stored until the job waits for it."
        message += f" The job is waiting for {awaited[0]!r}." if awaited else ""
    return SignalOutcome(job.id, params.name, sent, message)


@section.form(signal_job)
def _signalled(params: NewSignal, result: SignalOutcome) -> Redirect:
    return Redirect(message=result.message)


@section.operation("POST", "/jobs/{id}/messages", role=Role.OPERATOR)
async def send_message(call: Call, params: NewMessage) -> MessageOutcome:
    """Send a message to a job, for a `ctx.receive` with that name as its topic.

    A message to a job that has ended, or that has too many unread ones, is refused with status 409.
    """
    job, value = await find_own_job(call, params.id), _value(params)
    try:
        sent = await Store(call.database).steps.send(job.id, params.name, value, params.key)
    except SignalRefused as error:
        raise Problem(409, str(error)) from None
    call.audit["sent"] = sent
    message = f"The message {params.name!r} was sent."
    if not sent:
        message = f"Nothing was sent: the job has already been sent a message {params.name!r} with this key."
    return MessageOutcome(job.id, params.name, sent, message)


@section.form(send_message)
def _sent(params: NewMessage, result: MessageOutcome) -> Redirect:
    return Redirect(message=result.message)


def _value(params: NewSignal | NewMessage) -> str:
    try:
        return payload_text(bytes(params.value), Any, numbers_bytes_max=RESULT_BYTES_MAX)
    except NumbersTooLarge as error:
        # The status of any value that the database finds too large.
        raise Problem(409, str(error).replace("The payload", "The value")) from None
    except PayloadError as error:
        raise invalid("value", str(error).replace("The payload", "it")) from None
