"""Relays ops from engines to runners, and their answers back.

Each request is answered exactly once: with the runner's response, with an error, or with `SeekOp` if the session may be
on another replica. `OpGate` tracks which op of a session is in flight.
"""

from typing import Final

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.op_gate import InFlight
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.state import LiveJob, State

RECONNECT_WAIT_S: Final = 3.0
"""How long an op waits for a disconnected runner. Runners reconnect within a second or two, and restarting a load
balancer must not cost sessions.
"""
STOPPING: Final = "this gateway ends; ask again with the same opId, the runner keeps its answer"


class Ops:
    """Tracks the requests that wait for ops."""

    def __init__(self, out: Outbox) -> None:
        self.stopping = False
        """Whether the replica is stopping and refuses new ops."""
        self._out = out
        self._requests: dict[int, LiveJob] = {}

    def request(self, event: events.OpRequested, live: LiveJob | None) -> bool:
        """Handles an engine's request. `live` is the session's job, if any. Returns whether the op is in flight."""
        op_id = event.op_id or self._out.new_id()
        if self.stopping:
            self._out.emit(events.RefuseOp(event.request_id, 504, "op_timeout", STOPPING))
            return False
        if live is None or (live.state is not State.CANCELLING and self.is_gone(live) and not _was_sent(live, op_id)):
            self._out.emit(events.SeekOp(event.request_id, op_id))
            return False
        if live.state is State.CANCELLING:
            self._out.emit(events.RefuseOp(event.request_id, 410, "session_lost", "the job was cancelled"))
            return False
        job_timeout_s = live.job.timeout_s
        timeout_s = job_timeout_s if event.timeout_s is None else max(1, min(event.timeout_s, job_timeout_s))
        requested = InFlight(op_id, event.op, event.args, timeout_s, job_timeout_s)
        refused = live.gate.request(event.request_id, requested, self._out.now)
        if refused is not None:
            running = live.gate.op.op_id if live.gate.op is not None else ""
            self._out.emit(events.RefuseOp(event.request_id, 409, refused, f"op {running} is in flight"))
            return False
        self._requests[event.request_id] = live
        self.send(live)
        return True

    def abandon(self, event: events.OpRequestAbandoned) -> LiveJob | None:
        """Removes a request that the engine abandoned, and returns its job. The op continues."""
        live = self._requests.pop(event.request_id, None)
        if live is not None:
            live.gate.remove_waiter(event.request_id, self._out.now)
        return live

    def send(self, live: LiveJob) -> None:
        """Sends the session's op if the job is running and the op was not yet sent on the current connection."""
        op = live.gate.op
        if op is None or op.sent or live.conn is None or live.state is not State.RUNNING:
            return
        live.gate.sending(op, self._out.now)
        request = messages.OpRequest(op_id=op.op_id, op=op.op, args=op.args, timeout_sec=op.timeout_s)
        self._out.send(live.conn, request, live.job.lease.job_id, live.job.session_id)

    def answer(self, live: LiveJob, message: messages.OpResponse) -> InFlight | None:
        """Passes the runner's response to the waiting requests. Returns the op, or None if it is not in flight."""
        return self._answer(live, message.op_id, message.result, message.error)

    def unreadable(self, live: LiveJob, error: messages.OpError) -> None:
        """Fails the op in flight because the runner's response was invalid."""
        op = live.gate.op
        if op is not None and op.sent:
            self._answer(live, op.op_id, None, error)

    def _answer(
        self, live: LiveJob, op_id: str, result: messages.JsonObject | None, error: messages.OpError | None
    ) -> InFlight | None:
        op = live.gate.answered(op_id, self._out.now)
        if op is None:
            return None
        for request_id in op.waiters:
            self._requests.pop(request_id, None)
            self._out.emit(events.AnswerOp(request_id, op.op_id, result, error))
        return op

    def is_gone(self, live: LiveJob) -> bool:
        """Returns whether the job's runner is disconnected and its time to reconnect has passed."""
        return live.conn is None and self._out.now >= reconnect_deadline(live)

    def seek(self, live: LiveJob) -> None:
        """Makes the waiting requests look for the session on another replica."""
        op, live.gate.op = live.gate.op, None
        if op is None:
            return
        for request_id in op.waiters:
            self._requests.pop(request_id, None)
            self._out.emit(events.SeekOp(request_id, op.op_id))

    def release(self, live: LiveJob, status: int, code: str, reason: str) -> None:
        """Fails all requests that wait for the session's op."""
        op: InFlight | None = live.gate.op
        if op is None:
            return
        for request_id in op.waiters:
            self._requests.pop(request_id, None)
            self._out.emit(events.RefuseOp(request_id, status, code, reason))
        op.waiters.clear()

    def refuse_overdue(self, live: LiveJob) -> None:
        """Fails the requests whose deadline has passed."""
        for request_id in live.gate.overdue(self._out.now):
            assert live.gate.op is not None, "a request waits for it"
            live.op_faults[live.gate.op.op] = "The runner did not answer an op in time."
            self._requests.pop(request_id, None)
            reason = "the runner did not answer in time and may still be working: ask again with the same opId"
            self._out.emit(events.RefuseOp(request_id, 504, "op_timeout", reason))


def _was_sent(live: LiveJob, op_id: str) -> bool:
    """Returns whether the runner has this op. A retry of it waits as long as the lease, like the first request."""
    return live.gate.op is not None and live.gate.op.op_id == op_id and live.gate.op.sent


def reconnect_deadline(live: LiveJob) -> float:
    """Returns until when ops wait for the job's disconnected runner."""
    return live.left_at + RECONNECT_WAIT_S
