"""The interface between a worker and a kind that Rota itself provides: the webhook deliveries.

The kind is dormant until a poll finds one of its jobs. Until then the worker does not register, claim or import it, so
a program that sends no webhooks pays only for one probe of an empty index in each poll.
"""

from collections.abc import Awaitable, Callable
from typing import Protocol

from rota.io.backoff import Backoff
from rota.io.postgres.database import Database
from rota.model.ids import Holder
from rota.queue.job import ClaimedJob
from rota.worker.handlers.handler import Handler

KeepS = Callable[[], Awaitable[float | None]]
"""Returns the stored retention of the kind's own rows, or None if they may not be deleted yet."""


class BuiltIn(Protocol):
    """A kind that decides itself which of its jobs to claim. The worker runs and completes them like any other."""

    @property
    def limit(self) -> int:
        """The concurrency limit that the worker registers for it."""
        ...

    def start(self, database: Database, *, holder: Holder, wake: Callable[[], None]) -> Awaitable[Handler]:
        """Loads the kind and returns its handler. The kind calls `wake` when the worker should call `claim` again."""
        ...

    def claim(self, free: int) -> Awaitable[list[ClaimedJob]]:
        """Claims at most `free` jobs."""
        ...

    def maintain(self, database: Database, keep_s: KeepS, backoff: Backoff) -> Awaitable[None]:
        """Does the kind's housekeeping until cancelled. It also runs while the kind is dormant."""
        ...

    def prune(self, database: Database, keep_s: KeepS, is_late: Callable[[], bool]) -> Awaitable[None]:
        """Runs one round of that housekeeping."""
        ...

    def failing_targets(self, database: Database, *, backoffs_max: int, wait_s_max: float) -> Awaitable[list[str]]:
        """Returns the targets that are backing off beyond one of these limits."""
        ...

    def stop(self) -> Awaitable[None]:
        """Writes what is left and releases the kind's resources, if it has started."""
        ...
