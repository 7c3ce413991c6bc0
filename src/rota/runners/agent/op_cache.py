"""Remembers the ops of a session, so that a repeated op returns its result and does not run twice."""

from collections import OrderedDict
from dataclasses import dataclass, field
from enum import Enum
from hashlib import blake2b
from typing import Final

RESULTS_CACHED: Final = 256


OPS_MAX: Final = 100_000
"""The maximum number of ops per session: about seven per second for the longest session.

A hash of every op ID is kept, to recognise ops whose result has been evicted. Beyond this limit, new ops are rejected
and the client has to open another session.
"""


class Repeat(Enum):
    """The status of a requested op in the session's log."""

    NEW = "new"
    """Not seen before: execute it."""
    RUNNING = "running"
    """Still running: its result will be sent when it ends."""
    KEPT = "kept"
    """Finished: send the cached result."""
    EXPIRED = "expired"
    """Finished, but the result has been evicted: respond with `op_expired`."""
    BUSY = "busy"
    """Another op is running: respond with `op_in_flight`."""


@dataclass(slots=True)
class OpLog:
    """Tracks the op IDs of one session. The results themselves are stored by the session executor."""

    running: str | None = None
    _cached: OrderedDict[str, None] = field(default_factory=OrderedDict)
    _seen: set[bytes] = field(default_factory=set)

    def ask(self, op_id: str) -> Repeat:
        """Returns the status of a requested op. An op that is `NEW` becomes the running op."""
        if op_id == self.running:
            return Repeat.RUNNING
        if op_id in self._cached:
            return Repeat.KEPT
        fingerprint = blake2b(op_id.encode(), digest_size=16).digest()
        if fingerprint in self._seen:
            return Repeat.EXPIRED
        if self.running is not None:
            return Repeat.BUSY
        if len(self._seen) >= OPS_MAX:
            return Repeat.EXPIRED
        self._seen.add(fingerprint)
        self.running = op_id
        return Repeat.NEW

    def ended(self, op_id: str) -> list[str] | None:
        """Records that the running op has ended and that its result is cached.

        Returns:
            The IDs of the results to evict, or `None` if `op_id` is not the running op.
        """
        if op_id != self.running:
            return None
        self.running = None
        self._cached[op_id] = None
        return [self._cached.popitem(last=False)[0] for _ in range(max(0, len(self._cached) - RESULTS_CACHED))]
