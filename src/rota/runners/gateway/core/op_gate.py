"""The gateway's state for one session: the op in flight, the requests that wait for it, and the timeouts.

The runner's counterpart is `rota.runners.agent.op_cache`, which ensures that a repeated op is not executed twice.
"""

from dataclasses import dataclass, field
from typing import Final

from rota.runners.messages import JsonObject

WAITERS_MAX: Final = 16
"""The most requests that may wait for one op: the first request and its retries."""
TIMEOUT_S_DEFAULT: Final = 14_400
IDLE_TIMEOUT_S_DEFAULT: Final = 1_800
OP_MARGIN_S: Final = 5.0
"""How much longer than an op's timeout the gateway waits, so that the runner's own `timeout` error arrives first."""


@dataclass(slots=True)
class InFlight:
    """The op that a session is executing.

    Attributes:
        op_id: The op's id.
        op: The op's name.
        args: The arguments. They are kept until the answer arrives, to be resent if the runner reconnects.
        timeout_s: The op's timeout.
        waiters: The deadline of each waiting request, by request id.
        sent: Whether the op was sent on the runner's current connection.
    """

    op_id: str
    op: str
    args: JsonObject
    timeout_s: int
    waiters: dict[int, float] = field(default_factory=dict)
    sent: bool = False


@dataclass(slots=True)
class OpGate:
    """Allows one op at a time in a session, and tracks the session's timeouts.

    Attributes:
        ends_at: When the session times out.
        idle_s: The longest time without an op.
        used_at: When the last op started or finished.
    """

    ends_at: float
    idle_s: float
    used_at: float
    op: InFlight | None = None

    def request(self, waiter: int, *, op_id: str, op: str, args: JsonObject, timeout_s: int, now: float) -> str | None:
        """Starts an op, or adds a waiter if the same op is in flight. Returns an error code, or None on success."""
        until = now + timeout_s + OP_MARGIN_S
        if self.op is None:
            self.op = InFlight(op_id, op, args, timeout_s, {waiter: until})
            self.used_at = now
        elif self.op.op_id != op_id or len(self.op.waiters) >= WAITERS_MAX:
            return "op_in_flight"
        else:
            self.op.waiters[waiter] = until
        return None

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
            del self.op.waiters[waiter]
        return overdue

    def expiry_reason(self, now: float) -> str | None:
        """Returns `session_timeout` or `session_idle` if the session must end, and otherwise None."""
        if now >= self.ends_at:
            return "session_timeout"
        if self.op is None and now >= self.used_at + self.idle_s:
            return "session_idle"
        return None

    def next_at(self) -> float:
        """Returns the earliest deadline of the session and its waiters."""
        times = [self.ends_at]
        if self.op is None:
            times.append(self.used_at + self.idle_s)
        else:
            times.extend(self.op.waiters.values())
        return min(times)
