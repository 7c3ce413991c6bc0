"""What becomes of a signal, a message or a wake-up that an operator sends, in words for the console and the command.

Only the code that runs the job next knows the `type=` of its wait, and a deployment may change it. So no sender can
check a value. A result says that the job continues only once the task has accepted the value.
"""

from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum
from typing import Final

from msgspec import Struct

from rota.queue.job import ENDED, State
from rota.queue.monitor.waits import WaitType, similar_name
from rota.queue.pause import PauseTarget, describe_pauses

NAMES_SHOWN: Final = 5
"""The most waits that one sentence names."""
VERDICT_WAIT_S: Final = 2.0
"""How long a form or a command waits for the task to check a value. An idle worker takes a few milliseconds."""


class Effect(StrEnum):
    """What has become of a signal or a message."""

    ACCEPTED = "accepted"
    REJECTED = "rejected"
    UNCHECKED = "unchecked"
    PAUSED = "paused"
    KEPT = "kept"
    ENDED = "ended"
    DUPLICATE = "duplicate"


class OpenWait(Struct, frozen=True):
    """A wait or a receive that has no value yet. `name` is that of its signal or message, and `step` its own."""

    name: str
    step: str
    since: datetime


class SendPlan(Struct, frozen=True):
    """A signal or a message, and the job's open waits of that type before it is sent.

    `now` is the time of those facts, and `has_worker` says whether a live worker has the job's task.
    """

    type: WaitType
    name: str
    waits: Sequence[OpenWait] = ()
    now: datetime | None = None
    has_worker: bool = False

    @property
    def wait(self) -> OpenWait | None:
        """The wait that the value answers, if any."""
        return next((wait for wait in self.waits if wait.name == self.name), None)


class Aftermath(Struct, frozen=True, kw_only=True):
    """The facts after a value was sent. `rejection` is the task's reason, and `state` is None for a deleted job."""

    is_new: bool = True
    state: State | None = State.QUEUED
    is_accepted: bool = False
    rejection: str | None = None
    pauses: Sequence[PauseTarget] = ()


class SendResult(Struct, frozen=True):
    """The effect of a signal or a message, and the sentences that describe it."""

    effect: Effect
    message: str

    @property
    def sent(self) -> bool:
        """Whether the value was stored."""
        return self.effect is not Effect.DUPLICATE


def effect_of(plan: SendPlan, after: Aftermath) -> Effect:
    """Returns what has become of a value so far."""
    effects = {
        Effect.DUPLICATE: not after.is_new,
        Effect.REJECTED: after.rejection is not None,
        Effect.ACCEPTED: after.is_accepted,
        Effect.ENDED: after.state is None or after.state in ENDED,
        Effect.KEPT: plan.wait is None,
        Effect.PAUSED: after.state is State.QUEUED and after.pauses,
    }
    return next((effect for effect, applies in effects.items() if applies), Effect.UNCHECKED)


def result_of(plan: SendPlan, after: Aftermath) -> SendResult:
    """Describes what has become of a value."""
    effect, subject = effect_of(plan, after), f"The {plan.type} {plan.name!r}"
    match effect:
        case Effect.DUPLICATE if plan.type is WaitType.SIGNAL:
            message = f"Nothing was sent: the job already has a signal {plan.name!r}, and keeps its first value."
        case Effect.DUPLICATE:
            message = f"Nothing was sent: the job has already been sent a message {plan.name!r} with this key."
        case Effect.REJECTED:
            message = f"{subject} was rejected, because its value does not fit the task's type: {after.rejection}"
        case Effect.ACCEPTED:
            message = f"{subject} was sent, and the job continues."
        case Effect.ENDED:
            message = f"{subject} was sent, but the job has ended since ({after.state or 'deleted'})."
        case Effect.KEPT:
            message = f"{subject} is stored until the job waits for it.{_other_waits(plan)}"
        case Effect.PAUSED:
            message = f"{subject} was sent, but the job is held by {describe_pauses(after.pauses)}."
        case Effect.UNCHECKED:
            message = f"{subject} was sent. The task has yet to check its value, and rejects one of the wrong type."
    return SendResult(effect, message)


def describe_wake(pauses: Sequence[PauseTarget]) -> str:
    """Describes a sleep that was ended, given the pauses that hold its job."""
    if pauses:
        return f"The sleep was ended, but the job is held by {describe_pauses(pauses)}."
    return "The sleep was ended, and the job continues."


def _other_waits(plan: SendPlan) -> str:
    names = list(dict.fromkeys(wait.name for wait in plan.waits))
    if not names:
        return ""
    words = f" The job is waiting for {', '.join(map(repr, names[:NAMES_SHOWN]))}."
    if close := similar_name(plan.name, names):
        words += f" Did you mean {close!r}?"
    return words
