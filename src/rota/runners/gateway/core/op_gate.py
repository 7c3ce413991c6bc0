"""The gateway's state for one session: the op in flight, the requests that wait for it, and the timeouts.

The runner's counterpart is `rota.runners.agent.op_cache`, which ensures that a repeated op is not executed twice.
"""

from collections import OrderedDict
from dataclasses import dataclass, field
from math import inf
from typing import Final

from rota.runners.messages import JsonObject

WAITERS_MAX: Final = 16
"""The most requests that may wait for one op: the first request and its retries."""
OP_MARGIN_S: Final = 5.0
"""How much longer than an op's timeout the gateway waits, so that the runner's own `timeout` error arrives first."""
LATE_ANSWER_S: Final = 60.0
"""How long a session outlives an overdue op, unless its idle limit is shorter. It covers a sleep within the lease."""
QUICK_OPS: Final = frozenset({"stat", "read", "close", "readFile", "writeFile", "listFiles", "deletePath", "status"})
"""The ops that run no program and transfer no object. Without a timeout, they are overdue after the idle limit."""
SILENT_OPS: Final = frozenset({"exec", "render"})
"""The ops that may use the session's whole lifetime without reporting progress."""
OPS_REMEMBERED: Final = 256
"""As many as a runner caches. It answers an older op id with an error."""


@dataclass(slots=True)
class InFlight:
    """The op that a session is executing.

    Attributes:
        op_id: The op's id.
        op: The op's name.
        args: The arguments. They are kept until the answer arrives, to be resent if the runner reconnects.
        timeout_s: The op's timeout.
        job_timeout_s: The session's lifetime. It is the op's timeout unless the engine chose a shorter one.
        waiters: The deadline of each waiting request, by request id.
        sent: Whether the op was sent on the runner's current connection.
        overdue_at: When the answer is overdue, counted from the first sending. Retries do not extend it.
        progressed_at: When the op was first sent, or last reported progress.
    """

    op_id: str
    op: str
    args: JsonObject
    timeout_s: int
    job_timeout_s: int
    waiters: dict[int, float] = field(default_factory=dict)
    sent: bool = False
    overdue_at: float = inf
    progressed_at: float = inf


@dataclass(slots=True)
class OpGate:
    """Allows one op at a time in a session, and tracks the session's timeouts.

    Attributes:
        ends_at: When the session times out.
        idle_s: The longest time without an op.
        used_at: When an op last started, made progress, lost a waiter or finished.
        knows_all_ops: Whether this replica has sent every op. That is unknown once the runner has reconnected.
    """

    ends_at: float
    idle_s: float
    used_at: float
    op: InFlight | None = None
    knows_all_ops: bool = True
    _first_ops: OrderedDict[str, str] = field(default_factory=OrderedDict)

    def request(self, waiter: int, requested: InFlight, now: float) -> str | None:
        """Starts an op, or adds a waiter if the same op is in flight. Returns an error code, or None on success."""
        if self.op is None:
            self.op, self.used_at = requested, now
        elif self.op.op_id != requested.op_id or len(self.op.waiters) >= WAITERS_MAX:
            return "op_in_flight"
        self.op.waiters[waiter] = now + requested.timeout_s + OP_MARGIN_S
        return None

    def sending(self, op: InFlight, now: float) -> None:
        """Records that the op in flight is sent to the runner."""
        op.sent = True
        op.overdue_at = min(op.overdue_at, now + self._allowed_s(op) + OP_MARGIN_S)
        op.progressed_at = min(op.progressed_at, now)
        self._first_ops.setdefault(op.op_id, op.op)
        if len(self._first_ops) > OPS_REMEMBERED:
            self._first_ops.popitem(last=False)

    def was_closed_by(self, op: InFlight, result: JsonObject | None) -> bool:
        """Returns whether this result of an op means that the runner has closed the session.

        The answer to a repeated op id is that of the op that used the id first. If another replica may have sent that
        op, the result tells: only that of `close` is empty.
        """
        if result is None or self._first_ops.get(op.op_id) != "close":
            return False
        return self.knows_all_ops or not result

    def answered(self, op_id: str, now: float) -> InFlight | None:
        """Finishes and returns the op with this id. Returns None if it is not in flight."""
        if self.op is None or self.op.op_id != op_id:
            return None
        op, self.op, self.used_at = self.op, None, now
        return op

    def overdue(self, now: float) -> list[int]:
        """Removes and returns the waiters whose deadline has passed. The op stays in flight."""
        if self.op is None:
            return []
        overdue = [waiter for waiter, until in self.op.waiters.items() if until <= now]
        for waiter in overdue:
            self.remove_waiter(waiter, now)
        return overdue

    def remove_waiter(self, waiter: int, now: float) -> None:
        """Removes a request that has stopped waiting. The op stays in flight."""
        if self.op is not None and self.op.waiters.pop(waiter, None) is not None:
            self.used_at = now

    def progressed(self, now: float) -> None:
        """Records that the runner has reported progress, which counts only while an op is in flight."""
        if self.op is not None:
            self.used_at = self.op.progressed_at = now

    def expiry_reason(self, now: float) -> str | None:
        """Returns why the session must end, or None."""
        if now >= self.ends_at:
            return "session_timeout"
        if now < self._unused_at():
            return None
        if self.op is None:
            return "session_idle"
        unanswered = f"the runner did not answer the {self.op.op} op {self.op.op_id}"
        if now >= self._stalled_at(self.op):
            return f"{unanswered} and reported no progress for {self.idle_s + LATE_ANSWER_S:g} s"
        if now < self.op.overdue_at:
            return f"{unanswered}, reported no progress, and no request waited for it"
        return f"{unanswered} within {self._allowed_s(self.op):g} s"

    def next_at(self) -> float:
        """Returns the earliest deadline of the session and its waiters."""
        return min(self.ends_at, self._unused_at(), *(() if self.op is None else self.op.waiters.values()))

    def _unused_at(self) -> float:
        """Returns when the session ends for lack of an op, or of an answer."""
        if self.op is None:
            return self.used_at + self.idle_s
        idle_at = inf if self.op.waiters else self.used_at + self.idle_s
        return min(min(self.op.overdue_at, idle_at) + min(self.idle_s, LATE_ANSWER_S), self._stalled_at(self.op))

    def _stalled_at(self, op: InFlight) -> float:
        """Returns when an op that only the session's lifetime limits has gone too long without progress."""
        if op.op in SILENT_OPS or self._allowed_s(op) < op.job_timeout_s:
            return inf
        return op.progressed_at + self.idle_s + LATE_ANSWER_S

    def _allowed_s(self, op: InFlight) -> float:
        """Returns how long the runner may take. The job's timeout is too long for an op that is known to be shorter."""
        if op.timeout_s < op.job_timeout_s:
            return op.timeout_s
        if op.op in QUICK_OPS:
            return min(op.timeout_s, self.idle_s)
        program_s = op.args.get("timeoutSec")
        return min(op.timeout_s, program_s) if isinstance(program_s, int) and program_s > 0 else op.timeout_s
