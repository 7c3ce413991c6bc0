"""Ends jobs for reasons that do not come from their runner.

These are cancellation, a revoked device, a disabled organisation, a lost or moved lease, an unanswered offer, and a
session's timeouts (see `op_gate`). A runner that is connected to this replica is told to stop the job.
"""

from rota.runners.codes import CancelReason, CloseCode, ErrorCode, FailureClass
from rota.runners.gateway.core import events
from rota.runners.gateway.core.admission import DISABLED
from rota.runners.gateway.core.assignment import Assignment
from rota.runners.gateway.core.connections import Connections
from rota.runners.gateway.core.jobs import LiveJobs, class_of_fault, end_cancelled
from rota.runners.gateway.core.ops import Ops
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.state import LiveJob, State
from rota.runners.matching import Target


class Termination:
    """Handles the external events and the timeouts that end jobs."""

    def __init__(self, out: Outbox, connections: Connections, ops: Ops, jobs: LiveJobs, assignment: Assignment) -> None:
        self._out = out
        self._connections = connections
        self._ops = ops
        self._jobs = jobs
        self._assignment = assignment

    def unsendable(self, event: events.Unsendable) -> None:
        """Handles an oversized message: fails the job if it was the offer, and otherwise refuses the op."""
        live = self._jobs.by_id.get(event.job_id)
        if live is None:
            return
        if live.state is not State.OFFERED:
            self._ops.release(live, 413, "too_large", event.reason)
            live.gate.op = None
            self._jobs.watch(live)
            return
        code, conn = ErrorCode.TOO_LARGE, live.conn
        self._out.emit(events.FailJob(live.job.lease, FailureClass.INPUT, "", code, event.reason, retryable=False))
        self._jobs.forget(live, "its spec is too large")
        if conn is not None:
            conn.reported_free += 1  # the offer was never sent, so the slot is still free
            self._connections.registry.update_idle(conn)

    def lease_lost(self, event: events.LeaseLost) -> None:
        """Stops a job whose lease the database reports as lost."""
        live = self._jobs.of(event.lease)
        if live is not None:
            self._jobs.cancel_and_forget(live, CancelReason.LEASE_LOST, None)

    def moved(self, event: events.RunnerReconnectedElsewhere) -> None:
        """Drops a session that moved to another replica, and redirects the requests that wait for its op."""
        live = self._jobs.of(event.lease)
        if live is None or live.conn is not None:
            return  # a stale notification: the runner is connected here
        self._jobs.forget(live, None)

    def cancelled(self, event: events.CancelJob) -> None:
        """Tells the runner to stop a job, and starts the grace period."""
        live = self._jobs.by_id.get(event.job_id)
        if live is None or live.state is State.CANCELLING:
            return
        live.state, live.answer_by, live.cancel_reason = State.CANCELLING, self._out.grace_ends_at(), event.reason
        if live.conn is not None:
            self._out.cancel(live.conn, event.job_id, event.reason)
        self._ops.release(live, 409, "op_cancelled", f"the job was cancelled: {event.reason}")
        self._jobs.watch(live)

    def ended(self, event: events.JobEnded) -> None:
        """Stops a job that was ended in the database by another party."""
        live = self._jobs.by_id.get(event.job_id)
        if live is not None:
            self._jobs.cancel_and_forget(live, CancelReason.EXECUTION_ENDED, None)

    def revoked(self, event: events.Revoked) -> None:
        """Ends a revoked runner's jobs and closes its connection."""
        self._connections.bar(event.runner_id)
        for live in self._jobs.of_runner(event.runner_id):
            self._jobs.expire(live, event.reason, CancelReason.REVOKED)
        conn = self._connections.registry.of_runner.get(event.runner_id)
        if conn is not None:
            self._connections.close_with_bye(conn, CloseCode.UNAUTHENTICATED, event.reason)

    def forbidden(self, event: events.Forbidden) -> None:
        """Ends the jobs on a disabled organisation's devices and closes their connections."""
        self._connections.bar(event.org_id)
        # This includes jobs of disconnected devices. Jobs in the pool continue, because those runners are the
        # platform's.
        for live in [other for other in self._jobs.by_id.values() if other.job.org_id == event.org_id]:
            if live.job.target == Target.ORG_RUNNER:
                self._jobs.expire(live, "the organisation is disabled", CancelReason.REVOKED)
        for conn in list(self._connections.registry.of_runner.values()):
            if conn.identity is not None and conn.identity.org_id == event.org_id:
                self._connections.close_with_bye(conn, CloseCode.FORBIDDEN, DISABLED)

    def due(self, job_id: str) -> None:
        """Handles a job's timer: the deadline of an offer, a cancel, the lease, the session or a waiting request."""
        live = self._jobs.by_id.get(job_id)
        if live is None:
            return
        now = self._out.now
        expiry_reason = live.gate.expiry_reason(now)
        if live.answer_by is not None and live.answer_by <= now:
            if live.state is State.CANCELLING:
                self._out.emit(end_cancelled(live))
                self._jobs.cancel_and_forget(live, None, "the job was cancelled")
            else:
                self._assignment.unanswered(live)
        elif live.leased_until <= now:
            self._jobs.cancel_and_forget(live, CancelReason.LEASE_LOST, None)
        elif expiry_reason is not None and live.state is State.RUNNING:
            self._jobs.expire(
                live,
                expiry_reason,
                CancelReason.EXECUTION_ENDED,
                failure_class=_class_of_expiry(live, now),
                op_fault=_fault_at_expiry(live),
            )
        elif self._ops.is_gone(live) and live.gate.op is not None and not live.gate.op.sent:
            self._ops.seek(live)
            self._jobs.watch(live)
        else:
            self._ops.refuse_overdue(live)
            self._jobs.watch(live)


def _class_of_expiry(live: LiveJob, now: float) -> FailureClass | None:
    """Returns None for a session that reached its lifetime or idle limit, or else the class of an unanswered op."""
    if live.gate.op is None or now >= live.gate.ends_at:
        return None
    return FailureClass.PLATFORM if live.conn is None else class_of_fault(live.conn)


def _fault_at_expiry(live: LiveJob) -> str | None:
    """Returns why a session that has reached a limit counts as a failure of its runner, which may hang."""
    op = live.gate.op
    if op is not None and op.sent:
        return f"The session timed out during the {op.op} op."
    return live.op_fault
