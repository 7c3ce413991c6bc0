"""Tracks the jobs that a runner holds: accepts them, ends them, reports their outcome and enforces their leases.

A session lasts until it is closed or cancelled, or until its lease is about to expire. The runner measures that with
its own clock, which keeps counting during system sleep, and needs no message from the gateway. An op runs only while
the lease is certainly valid. A session without a running op is kept while its lease may be valid, so that the gateway
can resume it. A job's final messages are resent until the gateway has read them.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from math import inf
from typing import Final

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.op_cache import OpLog
from rota.runners.agent.outbox import Outbox, Phase
from rota.runners.codes import SESSION_LOST, CancelReason, FailureClass, Outcome, RejectReason
from rota.runners.frames import Frame
from rota.runners.messages import LEASE_S

UNCONFIRMED_S: Final = 30.0
"""How long a job's ops may run before its lease is first confirmed.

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
        deadline: The time until which the lease is certainly valid.
        kept_until: The time until which the lease may be valid.
        link: The connection on which the job was accepted, or last listed in a hello.
        session_id: The session's ID, once the gateway has sent it.
        log: The ops that the session has received.
        state: The job's lifecycle state.
        final_messages: Sent when the session has ended, and resent until the gateway acknowledges them.
        resumable: Whether a hello lists the job: it is running, or has an outcome that the gateway does not know.
        waiting_op: An op that starts once the lease is confirmed.
        spared_until: The running op is not stopped before this time; see `HeldJobs.slept`.
        progress_at: The earliest time for the next progress report.
    """

    job_id: str
    assign: messages.Assign
    deadline: float
    kept_until: float
    link: int
    session_id: str | None
    log: OpLog = field(default_factory=OpLog)
    state: State = State.RUNNING
    final_messages: tuple[messages.RunnerMessage, ...] = ()
    resumable: bool = True
    waiting_op: events.RunOp | None = None
    spared_until: float = -inf
    progress_at: float = 0.0

    @property
    def epoch(self) -> int:
        """The epoch of the job's lease."""
        return self.assign.lease_epoch

    @property
    def lease(self) -> messages.Held:
        """The job's entry in a hello or a heartbeat."""
        return messages.Held(job_id=self.job_id, lease_epoch=self.epoch)

    @property
    def is_working(self) -> bool:
        """Whether an op is being executed."""
        return self.state is State.RUNNING and self.log.running is not None and self.waiting_op is None


class HeldJobs:
    """All jobs that this runner holds.

    Args:
        outbox: Collects the resulting commands.
    """

    def __init__(self, outbox: Outbox) -> None:
        self.by_id: dict[str, HeldJob] = {}
        self.changed = False
        """Whether a job was accepted or has ended since the last heartbeat."""
        self._outbox = outbox

    def get(self, job_id: str, epoch: int) -> HeldJob | None:
        """Returns the job if it is held under exactly this epoch, so that stale events are ignored."""
        held = self.by_id.get(job_id)
        return held if held is not None and held.epoch == epoch else None

    @property
    def busy(self) -> int:
        """The number of jobs that occupy a slot."""
        return sum(held.state is not State.DONE for held in self.by_id.values())

    def running(self) -> tuple[HeldJob, ...]:
        """Returns the jobs whose sessions have not been stopped. Heartbeats list these."""
        return tuple(held for held in self.by_id.values() if held.state is State.RUNNING)

    def done(self) -> tuple[HeldJob, ...]:
        """Returns the jobs that have ended, until the gateway acknowledges that."""
        return tuple(held for held in self.by_id.values() if held.state is State.DONE)

    def list_in_hello(self) -> tuple[messages.Held, ...]:
        """Returns the leases to resume on the new connection."""
        listed = [held for held in self.by_id.values() if held.resumable]
        for held in listed:
            held.link = self._outbox.link
        return tuple(held.lease for held in listed)

    def welcomed(self, resumed: tuple[messages.Held, ...], hello_at: float) -> None:
        """Continues the jobs that a welcome has resumed, and stops all others."""
        for held in list(self.by_id.values()):
            if held.link != self._outbox.link or held.lease not in resumed:
                self.lost(held, "the gateway did not resume the job")
                continue
            self.confirmed(held, hello_at)
            if held.state is State.DONE:
                self.send_final_messages(held)

    def disconnected(self) -> None:
        """Forgets the ended jobs that the next hello will not list. Their absence tells the gateway enough."""
        for held in self.done():
            if not held.resumable:
                self.forget(held)

    def shortest_lease_s(self) -> float | None:
        """Returns the seconds until the first lease of a running session expires, or `None` if none is running."""
        return min((_stop_at(held) + STOP_MARGIN_S - self._outbox.now for held in self.running()), default=None)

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
            self.lost(older, "the job was assigned again")
        if reason is not None:
            self._outbox.send(
                messages.Reject(lease_epoch=assign.lease_epoch, job_token=assign.job_token, reason=reason), frame.job_id
            )
            return
        now = self._outbox.now
        self.by_id[frame.job_id] = HeldJob(
            frame.job_id, assign, now + UNCONFIRMED_S, now + LEASE_S, self._outbox.link, frame.session_id
        )
        self.changed = True
        self._outbox.send(messages.Accept(lease_epoch=assign.lease_epoch, job_token=assign.job_token), frame.job_id)
        self._outbox.emit(events.OpenSession(frame.job_id, assign))

    def cancelled(self, frame: Frame, cancel: messages.Cancel) -> None:
        """Handles a `cancel` message. Unless the lease is lost, the gateway expects a confirmation."""
        held = self.by_id.get(frame.job_id or "")
        if held is None:
            return
        unreported = held.state is State.RUNNING or not held.final_messages
        self.end(held, cancel.reason, (), grace_s=min(cancel.grace_sec, GRACE_S_MAX))
        if cancel.reason == CancelReason.LEASE_LOST:
            self.lost(held, cancel.reason)
        elif unreported:
            held.final_messages = (self.complete(held, Outcome.CANCELLED),)
            if held.state is State.DONE:
                self.send_final_messages(held)

    def end(
        self,
        held: HeldJob,
        reason: str,
        outcome: tuple[messages.RunnerMessage, ...],
        *,
        grace_s: float = STOP_MARGIN_S,
    ) -> None:
        """Stops a session that is running. The messages of its `outcome` are sent once it has ended."""
        if held.state is State.RUNNING:
            held.state, held.final_messages, held.resumable = State.ENDING, outcome, bool(outcome)
            held.waiting_op = None
            self._outbox.emit(events.EndSession(held.job_id, held.epoch, grace_s, reason))

    def abandon(self, held: HeldJob, reason: str, *, grace_s: float = STOP_MARGIN_S) -> None:
        """Stops a running session and reports it as lost, so that the gateway does not wait for its lease to expire."""
        self.end(held, reason, (), grace_s=grace_s)
        held.final_messages = (_failure(held, SESSION_LOST, reason),)

    def end_all(self, reason: str) -> None:
        """Stops all sessions without reporting an outcome for them."""
        for held in self.running():
            self.end(held, reason, ())

    def session_failed(self, event: events.SessionFailed) -> None:
        """Fails a job whose session cannot continue because of a problem on the runner."""
        held = self.get(event.job_id, event.epoch)
        if held is not None:
            self.end(held, event.code, (_failure(held, event.code, event.message, retryable=event.retryable),))

    def ended(self, event: events.SessionEnded) -> bool:
        """Sends the final messages of a session that has ended, and returns whether this freed a slot."""
        held = self.get(event.job_id, event.epoch)
        if held is None or held.state is not State.ENDING:
            return False
        held.state = State.DONE
        connected = held.link == self._outbox.link and self._outbox.phase in (Phase.GREETING, Phase.OPEN)
        if connected:
            held.kept_until = held.kept_until if held.resumable else self._outbox.now + LEASE_S
            self.send_final_messages(held)
            self.changed = True
        elif not held.resumable or self._outbox.now >= held.kept_until:
            self.forget(held)
        return True

    def send_final_messages(self, held: HeldJob) -> None:
        """Sends or resends the final messages of an ended job, if the connection is open."""
        if self._outbox.is_open:
            for message in held.final_messages:
                session_id = held.session_id if isinstance(message, messages.OpResponse) else None
                self._outbox.send(message, held.job_id, session_id)

    def start_op(self, held: HeldJob, op: events.RunOp) -> None:
        """Starts an op if the lease is certainly valid, and otherwise keeps it until the lease is confirmed."""
        if self._outbox.now < held.deadline - STOP_MARGIN_S:
            held.waiting_op = None
            self._outbox.emit(op)
        else:
            held.waiting_op = op

    def confirmed(self, held: HeldJob, sent_at: float) -> None:
        """Extends a lease that the gateway has confirmed in reply to a message that was sent at `sent_at`."""
        held.deadline = max(held.deadline, sent_at + LEASE_S)
        held.kept_until = max(held.kept_until, held.deadline)
        if held.waiting_op is not None:
            self.start_op(held, held.waiting_op)

    def may_be_renewed(self, held: HeldJob, sent_at: float) -> None:
        """Keeps an idle session for the lease that an unanswered message, sent at `sent_at`, may have renewed."""
        held.kept_until = max(held.kept_until, sent_at + LEASE_S)

    def slept(self, held: HeldJob, sent_at: float, *, spare_until: float) -> bool:
        """Accounts for a heartbeat that listed the job at `sent_at`, and whose reply a system sleep has delayed.

        Returns:
            Whether the job has a running op that the reply could save. It is not stopped before `spare_until`.
        """
        self.may_be_renewed(held, sent_at)
        if not held.is_working or spare_until >= sent_at + LEASE_S - STOP_MARGIN_S:
            return False
        held.spared_until = spare_until
        return True

    def lost(self, held: HeldJob, reason: str) -> None:
        """Stops a job whose lease the gateway does not honour, and discards its outcome."""
        self.end(held, reason, ())
        held.final_messages, held.resumable = (), False

    def forget(self, held: HeldJob) -> None:
        """Removes a job that has ended."""
        if self.by_id.get(held.job_id) is held:
            del self.by_id[held.job_id]

    def stop_what_is_over(self) -> None:
        """Stops sessions whose lease is about to expire, and gives up the outcomes of jobs whose lease has expired."""
        for held in list(self.by_id.values()):
            if self._outbox.now < _stop_at(held):
                continue
            if held.state is State.DONE:
                self.forget(held)
            elif held.state is State.ENDING:
                held.resumable = False
            else:
                text = f"Stopping job {held.job_id}: its lease was not confirmed in time."
                self._outbox.emit(events.Notify("lease_over", text, urgent=True))
                self.abandon(held, "the lease was not confirmed in time")

    def complete(self, held: HeldJob, outcome: Outcome) -> messages.Complete:
        """Builds the `complete` message for a job."""
        return messages.Complete(lease_epoch=held.epoch, job_token=held.assign.job_token, outcome=outcome)


def _failure(held: HeldJob, code: str, message: str, *, retryable: bool = True) -> messages.Fail:
    return messages.Fail(
        lease_epoch=held.epoch,
        job_token=held.assign.job_token,
        failure_class=FailureClass.RUNNER,
        code=code,
        message=message,
        retryable=retryable,
    )


def _stop_at(held: HeldJob) -> float:
    if held.is_working:
        return max(held.deadline - STOP_MARGIN_S, held.spared_until)
    return held.kept_until - (STOP_MARGIN_S if held.state is State.RUNNING else 0.0)
