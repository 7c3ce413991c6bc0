"""Orders the outcomes of sleeps, waits, receives and joins by the times of their events.

An event is the sending of a signal or message, the due time of a sleep or timeout, or the end of a join's last job. Its
time comes from the database's clock, and does not depend on when a worker notices it.
"""

from datetime import UTC, datetime
from typing import Final, NamedTuple

from rota.queue.steps import Step, StepState, StepType, is_unordered

EVENT_TYPES: Final = frozenset({StepType.SLEEP, StepType.WAIT, StepType.RECEIVE, StepType.JOIN})
"""The calls that wait for an event."""
_LONG_AGO: Final = datetime.min.replace(tzinfo=UTC)


class Event(NamedTuple):
    """Sorts by time. A value that arrives exactly at a deadline is in time, and the call's position decides last."""

    at: datetime
    is_deadline: bool = False
    arrival: int = 0
    message_number: int = 0
    number: int = 0


def has_event(step: Step) -> bool:
    """Returns whether an event has ended a step, and its time may decide the step's turn."""
    if is_unordered(step):
        return False  # The handler may have received it long ago.
    return step.type in EVENT_TYPES and step.state in (StepState.DONE, StepState.TIMED_OUT)


def event_of(step: Step) -> Event | None:
    """Returns when a step became able to continue, or None if it cannot yet or has a function to call."""
    number = step.number or 0
    if step.state is StepState.WAITING:
        is_due = step.type in EVENT_TYPES and step.due_in_s is not None and step.due_in_s <= 0
        return Event(step.due_at or _LONG_AGO, is_deadline=True, number=number) if is_due else None
    if not has_event(step):
        return Event(max(step.started_at or _LONG_AGO, step.ended_at or _LONG_AGO), number=number)
    if step.type is StepType.SLEEP or step.state is StepState.TIMED_OUT:
        return Event(step.due_at or _LONG_AGO, is_deadline=True, number=number)
    # A join has no time if its jobs were deleted before it began.
    at = step.due_at if step.type is StepType.JOIN else step.ended_at
    return Event(at or _LONG_AGO, arrival=step.arrival, message_number=step.message_number or 0, number=number)


def may_precede(waiting: Step, event: Event) -> bool:
    """Returns whether a step that was read as waiting may since have had an earlier event than this one."""
    if waiting.type is StepType.WAIT:
        return True  # Its signal may have been sent in a transaction that was still open.
    earliest = waiting.due_at if waiting.type is StepType.SLEEP else waiting.started_at
    return waiting.type in EVENT_TYPES and (earliest or _LONG_AGO) <= event.at


def is_in_time(signal: Step, winner: Step | None) -> bool:
    """Returns whether the signal of a wait beats the step, if any, whose end has cancelled the wait."""
    sent, ended = event_of(signal), None if winner is None else event_of(winner)
    if sent is None or winner is None or ended is None:
        return sent is not None
    if ended.is_deadline and sent.at > (signal.started_at or sent.at):
        return True  # The store has accepted it for this wait, because it did not know of that deadline.
    return sent < ended if has_event(winner) else sent.at <= ended.at
