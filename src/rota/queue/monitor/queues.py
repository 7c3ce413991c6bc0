"""The figures of each queue, for the console, `rota top` and the metrics. Field names are keys of their JSON."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

QUEUES_MAX: Final = 200
"""The most queues that are reported. Callers choose the names, so this bounds the labels of the metrics."""
RATE_SAMPLE_MAX: Final = 20_000
"""The most ended jobs that are read for the rates. If more have ended in a minute, the rates are extrapolated."""


@dataclass(frozen=True, slots=True)
class QueueSummary:
    """The jobs of one queue. Queued jobs are `due`, `waiting_for_key`, or `later`: scheduled, retrying or suspended.

    Waits count from when a job became due. `done` and `failed` are jobs per minute. `workers` counts the live worker
    processes that serve the queue, and is null for a tenant's user. `running` includes the jobs that are
    `prefetched`: they wait in a worker for a slot.
    """

    queue: str
    running: int
    due: int
    oldest_due_s: float | None
    waiting_for_key: int
    oldest_key_wait_s: float | None
    later: int
    done: int
    failed: int
    workers: int | None
    paused: bool
    prefetched: int = 0

    @property
    def started(self) -> int:
        """The running jobs without the prefetched ones."""
        return self.running - self.prefetched

    @property
    def oldest_wait_s(self) -> float | None:
        """The longer of the two waits."""
        longest_s = max(self.oldest_due_s or 0, self.oldest_key_wait_s or 0)
        return longest_s or None

    @property
    def lacks_worker(self) -> bool:
        """Whether jobs wait and no worker serves the queue."""
        return self.workers == 0 and self.due + self.waiting_for_key > 0


@dataclass(frozen=True, slots=True)
class QueueList:
    """Up to 200 of the `total` queues, by name. If there are many queued jobs, they were counted at `as_of`."""

    queues: Sequence[QueueSummary] = ()
    total: int = 0
    as_of: datetime | None = None
