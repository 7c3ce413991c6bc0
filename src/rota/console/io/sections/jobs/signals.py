"""Sending a signal or a message to a job."""

from typing import Annotated, Any, ClassVar, Final
from uuid import UUID

import msgspec
from msgspec import Meta, Raw, Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import JobRef, StepName, find_own_job
from rota.console.models.answers import wait_facts
from rota.console.problems import Problem, invalid
from rota.console.stale_forms import Seen, check_seen
from rota.console.views import Redirect
from rota.errors import PayloadError, SignalRefused
from rota.queue.admin.io.sending import plan_send, send
from rota.queue.admin.manual import NumbersTooLarge, payload_text
from rota.queue.admin.sending import Effect
from rota.queue.monitor.waits import WaitType
from rota.queue.steps import RESULT_BYTES_MAX

WAIT_S_MAX: Final = 30
"""The longest time for which a request waits for the task's verdict."""

section = Section("Jobs")


class _Answer(JobRef, frozen=True, kw_only=True):
    name: StepName
    wait_s: Annotated[float, Meta(ge=0, le=WAIT_S_MAX)] = 0
    seen: Seen | None = None


class NewSignal(_Answer, frozen=True, kw_only=True):
    """A signal for a job. `value` is any JSON, and is `true` by default.

    With `wait_s`, the response waits up to that long for the task to accept or reject the value.
    """

    # An empty value must not count as the default.
    selects: ClassVar[bool] = True

    value: Raw = msgspec.field(default_factory=lambda: Raw(b"true"))


class NewMessage(_Answer, frozen=True, kw_only=True):
    """A message for a job. `value` is any JSON. With an idempotency `key`, it is safe to repeat a request.

    With `wait_s`, the response waits up to that long for the task to accept or reject the value.
    """

    value: Raw
    key: StepName | None = None


class SendOutcome(Struct, frozen=True):
    """What became of a signal or a message. `sent` is false for a duplicate, and the first value stays.

    `effect` is `accepted` or `rejected` once the task has checked the value, and until then `unchecked` or `paused`. It
    is `kept` if the job is not waiting for that name, and `ended` if the job has ended in the meantime.
    """

    id: UUID
    name: str
    sent: bool
    effect: Effect
    message: str


@section.operation("POST", "/jobs/{id}/signals", role=Role.OPERATOR)
async def signal_job(call: Call, params: NewSignal) -> SendOutcome:
    """Send a signal to a job, for its `ctx.wait` of the same name.

    A signal that comes before the wait is stored until then. A signal to a job that has ended, or to a wait that has
    timed out or lost a race, is refused with status 409.
    """
    return await _send(call, params, WaitType.SIGNAL)


@section.operation("POST", "/jobs/{id}/messages", role=Role.OPERATOR)
async def send_message(call: Call, params: NewMessage) -> SendOutcome:
    """Send a message to a job, for a `ctx.receive` with that name as its topic.

    A message to a job that has ended, or that has too many unread ones, is refused with status 409.
    """
    # Of two users who answer one receive at the same moment, the second must not answer the next one.
    return await _send(call, params, WaitType.MESSAGE, key=params.key or params.seen)


@section.form(signal_job)
def _signalled(params: NewSignal, result: SendOutcome) -> Redirect:
    return _reply(result)


@section.form(send_message)
def _sent(params: NewMessage, result: SendOutcome) -> Redirect:
    return _reply(result)


async def _send(
    call: Call, params: NewSignal | NewMessage, wait_type: WaitType, *, key: str | None = None
) -> SendOutcome:
    job, value = await find_own_job(call, params.id), _value(params)
    plan = await plan_send(call.database, job.id, wait_type, params.name)
    facts = None if plan.wait is None else wait_facts(plan.name, plan.wait.since)
    check_seen(params.seen, facts, subject=f"The wait for {params.name!r}")
    try:
        result = await send(call.database, job.id, plan, value, key=key, wait_s=params.wait_s)
    except SignalRefused as error:
        raise Problem(409, str(error)) from None
    call.audit.update(sent=result.sent, effect=result.effect.value)
    return SendOutcome(job.id, params.name, result.sent, result.effect, result.message)


def _reply(result: SendOutcome) -> Redirect:
    """Leads back to the job, unless the value had no effect. The form then keeps it."""
    if result.effect is Effect.REJECTED:
        raise Problem(409, result.message, field="value")
    if result.effect is Effect.DUPLICATE:
        raise Problem(409, result.message)
    if result.effect is Effect.ACCEPTED:
        return Redirect(message=result.message)
    return Redirect(message=result.message, tone="info" if result.effect is Effect.UNCHECKED else "warning")


def _value(params: NewSignal | NewMessage) -> str:
    try:
        return payload_text(bytes(params.value), Any, numbers_bytes_max=RESULT_BYTES_MAX)
    except NumbersTooLarge as error:
        # The status of any value that the database finds too large.
        raise Problem(409, str(error).replace("The payload", "The value")) from None
    except PayloadError as error:
        raise invalid("value", str(error).replace("The payload", "it")) from None
