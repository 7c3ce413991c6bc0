"""Decides when `rota worker --burst` has finished. Pure."""

from collections.abc import Container, Mapping
from typing import Final

from msgspec import Struct

RATE_WINDOW_S_MAX: Final = 60.0
"""The longest window of a rate limit that a burst waits for."""
BACKOFFS_MAX: Final = 3
"""How many backoffs of a webhook target a burst waits for, within the same time. By default they take seven seconds."""
STALL_S: Final = 90.0
"""How long a burst waits for a due job that does not start, as without its exec server, or for its database."""


class Backlog(Struct, frozen=True):
    """The open jobs of one kind in the worker's queues.

    Attributes:
        running: The jobs that have a lease, on any worker. That includes a dead one, and an unwritten completion.
        due: The queued jobs whose time has come.
        ready: Those of them that no key, paused tenant or queue, or failing webhook target holds back for long.
    """

    running: int = 0
    due: int = 0
    ready: int = 0


class Burst:
    """Follows the snapshots of the queue that a burst worker takes while it runs no job."""

    def __init__(self) -> None:
        self._last: object = None
        self._changed_at = 0.0
        self._was_empty = False

    def has_ended(
        self, kinds: Mapping[str, Backlog], *, blocked: Container[str], has_housekeeping: bool, now: float
    ) -> bool:
        """Records a snapshot. `blocked` are the kinds that are paused, turned off, or at a rate limit for long."""
        own = {name: backlog for name, backlog in kinds.items() if name not in blocked}
        is_running = any(backlog.running for backlog in own.values())
        is_empty = not (is_running or has_housekeeping or any(backlog.ready for backlog in own.values()))
        if is_running or own != self._last:
            self._last, self._changed_at = own, now
        # The follow-up of a batch is enqueued after its last job has ended, so one empty snapshot is not enough.
        was_empty, self._was_empty = self._was_empty, is_empty
        return (is_empty and was_empty) or now - self._changed_at >= STALL_S
