"""Messages in memory: the equivalent of the tables `messages` and `rejected_values`, and of a receive's columns."""

from dataclasses import dataclass, field
from datetime import datetime

from msgspec import structs

from rota.queue.arguments.signals import unread_problem
from rota.queue.memory.rows import after
from rota.queue.payloads.noted import notes_of
from rota.queue.steps import NEVER, Receive, Step, StepState


@dataclass(frozen=True, slots=True)
class Message:
    """A message, whose `value` is JSON text."""

    number: int
    name: str
    value: str
    key: str | None
    sent_at: datetime
    arrival: int


@dataclass(frozen=True, slots=True)
class Rejection:
    """A signal or message that did not fit the type of `step`, like a row of `rejected_values`."""

    type: str
    name: str
    step: str
    sent_at: datetime | None
    reason: str
    value: str
    notes: str | None


@dataclass(slots=True)
class _Receiver:
    topic: str
    timeout_at: datetime | None
    taken: Message | None = None


@dataclass(slots=True)
class Mailbox:
    """The messages of one job. The methods that take `steps` update the job's steps in it."""

    unread: list[Message] = field(default_factory=list)
    rejected: list[Rejection] = field(default_factory=list)
    _keys: set[tuple[str, str | None]] = field(default_factory=set)
    _receivers: dict[str, _Receiver] = field(default_factory=dict)
    last_number: int = 0

    @property
    def gone(self) -> int:
        """How many numbers belong to no unread message."""
        return self.last_number - len(self.unread)

    def move_to(self, other: Mailbox, *, after_number: int) -> None:
        """Moves the later unread messages to an empty mailbox, where they keep their numbers."""
        other.unread = [message for message in self.unread if message.number > after_number]
        self.unread = [message for message in self.unread if message.number <= after_number]
        other._keys = {(message.name, message.key) for message in other.unread}
        other.last_number = self.last_number

    def has(self, name: str, key: str | None) -> bool:
        """Returns whether a message with this name and key has been sent."""
        return key is not None and (name, key) in self._keys

    def refusal(self, value: str) -> str | None:
        """Returns why there is no room for another message, if so."""
        return unread_problem("unread messages", [value, *(message.value for message in self.unread)])

    def topic_of(self, step: str) -> str:
        """Returns the name of the messages that a receive takes."""
        return self._receivers[step].topic

    def has_message_for(self, step: str) -> bool:
        """Returns whether a receive has an unread message."""
        return any(message.name == self.topic_of(step) for message in self.unread)

    def add(
        self, name: str, value: str, key: str | None, steps: dict[str, Step], at: datetime, *, arrival: int
    ) -> list[str]:
        """Stores a message, and returns the receives that it has made due."""
        self._keys.add((name, key))
        self.last_number += 1
        self.unread.append(Message(self.last_number, name, value, key, at, arrival))
        return self._wake(name, steps, at)

    def receive(self, step: Step, write: Receive, at: datetime) -> Step:
        """Applies a write to a receive that is new or waiting, like the SQL function `write_receive`."""
        if step.abandoned:
            return step
        if step.started_at is None:
            timeout_at = None if write.timeout_s is None else after(at, write.timeout_s)
            self._receivers[step.name] = _Receiver(write.topic, timeout_at)
            step = structs.replace(step, epoch=write.lease.epoch, started_at=at)
        receiver = self._receivers[step.name]
        receiver.topic = write.topic
        step = structs.replace(step, due_at=receiver.timeout_at)
        taken = next((message for message in self.unread if message.name == write.topic), None)
        timeout_at = receiver.timeout_at or NEVER
        has_timed_out = timeout_at <= at
        if taken is not None and has_timed_out and step.started_at != at and taken.sent_at > timeout_at:
            taken = None  # It was sent too late for this receive.
        receiver.taken = taken
        if taken is not None:
            self.unread.remove(taken)
            step = structs.replace(
                step,
                state=StepState.DONE,
                result=str(taken.value),
                notes=notes_of(taken.value),
                ended_at=taken.sent_at,
                message_number=taken.number,
                arrival=taken.arrival,
            )
        elif has_timed_out:
            step = structs.replace(step, state=StepState.TIMED_OUT, ended_at=at)
        if step.state is StepState.WAITING:
            return step
        return structs.replace(step, epoch=write.lease.epoch)

    def reject(self, step: Step, reason: str) -> None:
        """Keeps the value in a wait or a receive, like the SQL function `keep_rejected_value`, and frees its key."""
        what, name = "signal", step.name
        if (taken := self._release(step.name)) is not None:
            what, name = "message", taken.name
            self._keys.discard((taken.name, taken.key))
        self.rejected.append(Rejection(what, name, step.name, step.ended_at, reason, step.result or "null", step.notes))
        while unread_problem("rejected values", [one.value for one in self.rejected]):
            del self.rejected[0]

    def put_back(self, step: str, steps: dict[str, Step]) -> None:
        """Makes the message that a step has taken unread again, like the SQL function `return_message`."""
        taken = self._release(step)
        if taken is None:
            return
        self.unread = sorted([*self.unread, taken], key=lambda message: message.number)
        taken_at = max(taken.sent_at, steps[step].started_at or taken.sent_at)
        self._wake(taken.name, steps, taken_at)
        steps[step] = structs.replace(
            steps[step], state=StepState.WAITING, result=None, ended_at=None, message_number=None
        )

    def would_end(self, step: Step, steps: dict[str, Step]) -> bool:
        """Returns whether a receive's topic has a message that is unread, or that it or a later receive has taken."""
        if step.name not in self._receivers:
            return False
        later = [one for name, one in self._receivers.items() if (steps[name].number or 0) >= (step.number or 0)]
        messages = [*self.unread, *(one.taken for one in later if one.taken is not None)]
        return any(message.name == self._receivers[step.name].topic for message in messages)

    def forget(self, step: str) -> None:
        """Records that a step is deleted."""
        self._receivers.pop(step, None)

    def _release(self, step: str) -> Message | None:
        """Takes its message away from a receive, and returns it."""
        receiver = self._receivers.get(step)
        if receiver is None:
            return None
        taken = receiver.taken
        receiver.taken = None
        return taken

    def _wake(self, topic: str, steps: dict[str, Step], at: datetime) -> list[str]:
        """Makes the receives that wait for this topic due, and returns their names."""
        receives = [steps[name] for name, receiver in self._receivers.items() if receiver.topic == topic]
        waiting = [step for step in receives if step.state is StepState.WAITING and not step.abandoned]
        for step in waiting:
            steps[step.name] = structs.replace(step, due_at=min(step.due_at or at, at))
        return [step.name for step in waiting]
