"""Remembers the ops of a session, so that a repeated op returns its result and does not run twice."""

from collections import OrderedDict
from dataclasses import dataclass, field
from enum import Enum
from hashlib import blake2b
from typing import Final

ANSWERS_KEPT: Final = 256


OPS_MAX: Final = 100_000
"""Ops of one session: about seven a second for as long as a session may last. A fingerprint of each is kept, so that
one that has aged out is known; past that number none is taken, and the engine opens another session."""


class Repeat(Enum):
    """What a runner knows of an op that it is asked for."""

    NEW = "new"
    """Never asked: carry it out."""
    RUNNING = "running"
    """Its answer will be sent."""
    KEPT = "kept"
    """Send what was kept."""
    EXPIRED = "expired"
    """It was done, and its answer has aged out: `op_expired`."""
    BUSY = "busy"
    """Another one is in flight: `op_in_flight`."""


@dataclass(slots=True)
class OpLog:
    """The ops of one session, at the runner. Who holds it keeps the answers themselves."""

    running: str | None = None
    _kept: OrderedDict[str, None] = field(default_factory=OrderedDict)
    _seen: set[bytes] = field(default_factory=set)

    def ask(self, op_id: str) -> Repeat:
        """What to do with this op; after `NEW` it is the one that runs."""
        if op_id == self.running:
            return Repeat.RUNNING
        if op_id in self._kept:
            return Repeat.KEPT
        mark = blake2b(op_id.encode(), digest_size=16).digest()
        if mark in self._seen:
            return Repeat.EXPIRED
        if self.running is not None:
            return Repeat.BUSY
        if len(self._seen) >= OPS_MAX:
            return Repeat.EXPIRED
        self._seen.add(mark)
        self.running = op_id
        return Repeat.NEW

    def ended(self, op_id: str) -> list[str] | None:
        """The op that ran has ended, and its answer is kept.

        Returns: the ids whose answers have aged out by it; None if this op does not run.
        """
        if op_id != self.running:
            return None
        self.running = None
        self._kept[op_id] = None
        return [self._kept.popitem(last=False)[0] for _ in range(max(0, len(self._kept) - ANSWERS_KEPT))]
