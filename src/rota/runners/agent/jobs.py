"""Tracks the jobs that a runner holds: accepts them, ends them, reports their outcome and enforces their leases.

A session lasts until it is closed or cancelled, or until its last confirmed lease is about to expire. The runner
measures that with its own clock, which keeps counting during system sleep, and stops the session without needing to
hear from the gateway. A job's final messages are resent until the gateway acknowledges them.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from math import inf
from typing import Final

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.op_cache import OpLog
from rota.runners.agent.outbox import Outbox
from rota.runners.codes import CancelReason, FailureClass, Outcome, RejectReason
from rota.runners.frames import Frame

UNCONFIRMED_S: Final = 30.0
"""How long a job may run before its lease is first confirmed.

This is the lease, minus the 10 s that the gateway waits for an acceptance before it reassigns the job, minus 5 s for
the claim to travel from the database to the gateway.
"""
STOP_MARGIN_S: Final = 1.0
"""A session is stopped this long before its lease expires, so that its processes are dead by then."""
GRACE_S_MAX: Final = 60.0
"""The upper limit for the grace period of a cancellation, whatever the gateway requests."""


class State(Enum):
    """The lifecycle of a held job. A `DONE` job has ended, but the gateway has not acknowledged that yet."""

    RUNNING = "running"
    ENDING = "ending"
    DONE = "done"


@dataclass(slots=True, eq=False)
class HeldJob:
    """One job that this runner holds.

    Attributes:
        job_id: The job's ID.
        assign: The assignment message.
        deadline: The time until which the runner may rely on its lease.
        session_id: The session's ID, once the gateway has sent it.
        log: The ops that the session has received.
        state: The job's lifecycle state.
        final_messages: Sent when the session has ended, and resent until the gateway acknowledges them.
        progress_at: The earliest time for the next progress report.
    """

    job_id: str
    assign: messages.Assign
    deadline: float
    session_id: str | None
    log: OpLog = field(default_factory=OpLog)
    state: State = State.RUNNING
    final_messages: tuple[messages.RunnerMessage, ...] = ()
    progress_at: float = 0.0

    @property
    def epoch(self) -> int:
        """The epoch of the job's lease."""
        return self.assign.lease_epoch


class HeldJobs:
    """All jobs that this runner holds.

    Args:
        outbox: Collects the resulting commands.
    """

    def __init__(self, outbox: Outbox) -> None:
        self.by_id: dict[str, HeldJob] = {}
        self._outbox = outbox

    def get(self, job_id: str, epoch: int) -> HeldJob | None:
        """Returns the job if it is held under exactly this epoch, so that stale events are ignored."""
        held = self.by_id.get(job_id)
        return held if held is not None and held.epoch == epoch else None

    @property
    def busy(self) -> int:
        """The number of jobs that occupy a slot."""
        return sum(held.state is not State.DONE for held in self.by_id.values())

    def running(self) -> tuple[messages.Held, ...]:
        """Returns the held jobs and their epochs, as listed in hellos and heartbeats."""
        return tuple(messages.Held(job_id=held.job_id, lease_epoch=held.epoch) for held in self.by_id.values())

    def shortest_lease_s(self) -> float | None:
        """Returns the seconds until the first lease of a running session expires, or `None` if none is running."""
        remaining = [held.deadline - self._outbox.now for held in self.by_id.values() if held.state is State.RUNNING]
        return min(remaining, default=None)

    def stop_at(self) -> float:
        """Returns the next time at which a job has to be stopped or forgotten."""
        return min((_stop_at(held) for held in self.by_id.values() if held.state is not State.ENDING), default=inf)

    def take(self, frame: Frame, assign: messages.Assign, reject_reason: Callable[[], RejectReason | None]) -> None:
        """Accepts or rejects an assigned job.

        Args:
            frame: The frame that carried the assignment.
            assign: The assignment.
            reject_reason: Returns the reason for rejecting the job, if any. Not called if the job is already held.
        """
        assert frame.job_id is not None  # an assign frame always has a job ID
        older = self.by_id.get(frame.job_id)
        if older is not None and older.epoch == assign.lease_epoch:
            return
        if older is not None and older.state is State.DONE:
            del self.by_id[older.job_id]
            older = None
        reason = RejectReason.BUSY if older is not None else reject_reason()
        if older is not None and older.state is State.RUNNING:
            self.end(older, "the job was assigned again", ())
        if reason is not None:
            self._outbox.send(
                messages.Reject(lease_epoch=assign.lease_epoch, job_token=assign.job_token, reason=reason), frame.job_id
            )
            return
        self.by_id[frame.job_id] = HeldJob(frame.job_id, assign, self._outbox.now + UNCONFIRMED_S, frame.session_id)
        self._outbox.send(messages.Accept(lease_epoch=assign.lease_epoch, job_token=assign.job_token), frame.job_id)
        self._outbox.emit(events.OpenSession(frame.job_id, assign))

    def cancelled(self, frame: Frame, cancel: messages.Cancel) -> None:
        """Handles a `cancel` message, which stops a running job or acknowledges one that has ended."""
        held = self.by_id.get(frame.job_id or "")
        if held is None:
            return
        if held.state is State.DONE:
            del self.by_id[held.job_id]
            return
        final_messages = () if cancel.reason == CancelReason.LEASE_LOST else (self.complete(held, Outcome.CANCELLED),)
        self.end(held, cancel.reason, final_messages, grace_s=min(cancel.grace_sec, GRACE_S_MAX))

    def end(
        self,
        held: HeldJob,
        reason: str,
        final_messages: tuple[messages.RunnerMessage, ...],
        *,
        grace_s: float = STOP_MARGIN_S,
    ) -> None:
        """Stops a session. `final_messages` are sent once it has ended.

        If the session is already ending, a call without messages (after a lost lease) discards the pending ones.
        """
        if held.state is State.RUNNING:
            held.state, held.final_messages = State.ENDING, final_messages
            self._outbox.emit(events.EndSession(held.job_id, held.epoch, grace_s, reason))
        elif held.state is State.ENDING and not final_messages:
            held.final_messages = ()

    def end_all(self, reason: str, *, grace_s: float) -> None:
        """Stops all sessions without reporting an outcome for them."""
        for held in self.by_id.values():
            if held.state is State.RUNNING:
                self.end(held, reason, (), grace_s=grace_s)

    def has_running(self) -> bool:
        """Returns whether any session is running."""
        return any(held.state is State.RUNNING for held in self.by_id.values())

    def session_failed(self, event: events.SessionFailed) -> None:
        """Fails a job whose session cannot continue because of a problem on the runner."""
        held = self.get(event.job_id, event.epoch)
        if held is not None:
            fail = messages.Fail(
                lease_epoch=held.epoch, job_token=held.assign.job_token, failure_class=FailureClass.RUNNER,
                code=event.code, message=event.message, retryable=True,
            )  # fmt: skip
            self.end(held, event.code, (fail,))

    def ended(self, event: events.SessionEnded) -> bool:
        """Sends the final messages of a session that has ended, and returns whether this freed a slot."""
        held = self.get(event.job_id, event.epoch)
        if held is None or held.state is not State.ENDING:
            return False
        if held.final_messages and self._outbox.now < held.deadline:
            held.state = State.DONE
            self.send_final_messages(held)
        else:
            del self.by_id[held.job_id]
        return True

    def send_final_messages(self, held: HeldJob) -> None:
        """Sends or resends the final messages of an ended job, if the connection is open."""
        if self._outbox.is_open:
            for message in held.final_messages:
                session_id = held.session_id if isinstance(message, messages.OpResponse) else None
                self._outbox.send(message, held.job_id, session_id)

    def confirmed(self, held: HeldJob, until: float) -> None:
        """Extends the job's deadline after the gateway has confirmed its lease."""
        held.deadline = max(held.deadline, until)

    def lost(self, held: HeldJob) -> None:
        """Stops or forgets a job after the gateway has reported its lease as lost."""
        if held.state is State.DONE:
            del self.by_id[held.job_id]
        else:
            self.end(held, "the gateway reported the lease as lost", ())

    def stop_what_is_over(self) -> None:
        """Stops sessions whose lease is about to expire, and forgets ended jobs whose lease has expired."""
        for held in list(self.by_id.values()):
            if self._outbox.now < _stop_at(held):
                continue
            if held.state is State.RUNNING:
                self._outbox.emit(
                    events.Notify(
                        "lease_over", f"Stopping job {held.job_id}: its lease was not confirmed in time.", urgent=True
                    )
                )
                self.end(held, "the lease was not confirmed in time", ())
            elif held.state is State.DONE:
                del self.by_id[held.job_id]

    def complete(self, held: HeldJob, outcome: Outcome) -> messages.Complete:
        """Builds the `complete` message for a job."""
        return messages.Complete(lease_epoch=held.epoch, job_token=held.assign.job_token, outcome=outcome)


def _stop_at(held: HeldJob) -> float:
    return held.deadline - (STOP_MARGIN_S if held.state is State.RUNNING else 0.0)
