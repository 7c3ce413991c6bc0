"""The invariants of messages that are sent together with an enqueue, to the job that holds a key.

- delivery: some job receives each accepted message, unless its job fails or is cancelled.
- messages: no message is received twice, a replay gets the same one, and the oldest one comes first.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import State
from tests.simulation.checks import InvariantViolation
from tests.simulation.step_checks import StepChecks
from tests.simulation.world import Rows, World


@dataclass(slots=True)
class Sent:
    """An accepted message.

    Attributes:
        job_id: The job that accepted it.
        receiver: The job, its count of `rota.Again`, and the turn that has received it.
        is_owed: False if it may stay unread.
    """

    key: str
    job_id: JobId
    topic: str
    receiver: tuple[JobId, int, str] | None = None
    is_owed: bool = True


class MessageChecks:
    """Follows each message from its sender to a handler. The value of a message is its index in `sent`."""

    def __init__(self, world: World, steps: StepChecks) -> None:
        self.sent: list[Sent] = []
        self._steps = steps
        self._received: dict[tuple[JobId, int, str], int | None] = {}
        world.watchers.append(self._statement)

    def received(self, lease: Lease, turn: str, topics: Collection[str], value: int | None) -> None:
        """Checks the message that a handler has got from one of these topics. `value` is None after a timeout."""
        if not self._steps.holds(lease):
            return
        receiver = (lease.job_id, self._steps.rounds[lease.job_id], turn)
        if (first := self._received.setdefault(receiver, value)) != value:
            self._steps.fail(f"messages: {lease} got {value} in turn {turn}, where an earlier run got {first}")
        if value is None or (message := self.sent[value]).receiver == receiver:
            return
        if message.receiver is not None:
            self._steps.fail(f"messages: {lease} got {message} again in turn {turn}")
        message.receiver = receiver
        for older in self.sent[:value]:
            if older.key == message.key and older.is_owed and older.topic in topics and older.receiver is None:
                self._steps.fail(f"messages: {lease} got {message} before the older {older}")

    def ended(self) -> None:
        """Checks that nothing is lost, once all jobs have ended."""
        if lost := [message for message in self.sent if message.is_owed and message.receiver is None]:
            raise InvariantViolation(f"delivery: {len(lost)} messages were never received, among them {lost[0]}")

    def _statement(self, _name: str, _args: Any, _result: Any, before: Rows, after: Rows) -> None:
        for row in after.values() if self.sent else ():
            if row.state in (State.FAILED, State.CANCELLED) and before[row.id].state is not row.state:
                for message in self.sent:
                    message.is_owed &= message.key != row.dedupe_key
