"""What was sent together with a duplicate enqueue, in memory: the table `standby_enqueues` and its functions."""

from dataclasses import dataclass, field

from rota.queue.job import NewJob, State
from rota.queue.memory.messages import Mailbox
from rota.queue.steps import Step, StepState, StepType


@dataclass(slots=True, eq=False)
class StandbyEnqueue:
    """A duplicate enqueue with an open key. Passing it to several sends makes them one transaction with it.

    The other attributes are the columns of `standby_enqueues`.
    """

    job: NewJob
    last_number: int = 0
    gone: int | None = None
    after_cancel: bool = False
    numbers: list[int] = field(default_factory=list)
    signals: list[str] = field(default_factory=list)


def unserved(enqueues: list[StandbyEnqueue], mailbox: Mailbox, steps: dict[str, Step]) -> list[StandbyEnqueue]:
    """Returns the enqueues of whose messages and signals a job has received none."""
    unread = {message.number for message in mailbox.unread}
    waits = (step for step in steps.values() if step.type is StepType.WAIT and step.state is StepState.DONE)
    unreceived = {step.name for step in waits if step.number is None or step.abandoned}
    return [one for one in enqueues if unread.issuperset(one.numbers) and unreceived.issuperset(one.signals)]


def outlives(enqueue: StandbyEnqueue, ended_as: State, mailbox: Mailbox) -> bool:
    """Returns whether an unserved enqueue is repeated after the end of its job."""
    if ended_as not in (State.DONE, State.FAILED) and not enqueue.after_cancel:
        return False
    # A successor that has received no message gets no successor itself, or the chain would never end.
    return enqueue.gone != mailbox.gone
