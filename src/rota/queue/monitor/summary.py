"""Builds the rows of `rota top`, one for each kind and one for each worker. Field names are keys of its JSON."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import Any, Final

from rota.queue.job import State
from rota.queue.monitor.overview import EndedCount, JobCount, counted_at
from rota.queue.monitor.waits import WaitCounts

RATE_S: Final = 60.0
"""Rates cover the last minute: it is a familiar unit, and short enough for a live view."""


@dataclass(frozen=True, slots=True)
class ServerSummary:
    """A live worker process. `kinds` maps its kinds to their limits, and `running` to their running jobs."""

    holder: str
    role: str
    kinds: Mapping[str, int]
    running: Mapping[str, int]
    draining: bool
    seen_ago_s: float


@dataclass(frozen=True, slots=True)
class KindSummary:
    """The jobs of one kind.

    Attributes:
        running: Leased jobs.
        overdue: Leased jobs whose lease has expired.
        room: The sum of the kind's concurrency limits on all live workers.
        due: Queued jobs that are due.
        later: Queued jobs that are scheduled for later, or wait at a step or for other jobs.
        oldest_due_s: How long the oldest due job has waited.
        done: Jobs that succeeded in the last minute.
        failed: Jobs that failed in the last minute. Cancelled jobs count as neither done nor failed.
        taken: Whether a live worker runs the kind.
    """

    kind: str
    running: int
    overdue: int
    room: int
    due: int
    later: int
    oldest_due_s: float | None
    done: int
    failed: int
    taken: bool


@dataclass(frozen=True, slots=True)
class Summary:
    """All rows of the view. The kinds with the most due jobs come first.

    `as_of` is the time at which the queued jobs of a long queue were counted, or None if all numbers are current.
    `waits` counts the later jobs that wait at a step or for other jobs.
    """

    kinds: Sequence[KindSummary]
    servers: Sequence[ServerSummary]
    as_of: datetime | None = None
    waits: WaitCounts = field(default_factory=WaitCounts)

    @property
    def running(self) -> int:
        """The number of running jobs of all kinds."""
        return sum(row.running for row in self.kinds)

    @property
    def due(self) -> int:
        """The number of due jobs of all kinds that are still queued."""
        return sum(row.due for row in self.kinds)

    def plain(self) -> dict[str, Any]:
        """Returns the summary as JSON values. Rates are per minute."""
        return {
            "running": self.running, "due": self.due, "kinds": [asdict(row) for row in self.kinds],
            "servers": [asdict(row) for row in self.servers],
            **({} if self.as_of is None else {"as_of": self.as_of.isoformat()}),
            **({"waiting_for": asdict(self.waits)} if self.waits.jobs else {}),
        }  # fmt: skip


def summarize(counts: Sequence[JobCount], ended: Sequence[EndedCount], servers: Sequence[ServerSummary]) -> Summary:
    """Combines the job counts, the recently ended jobs and the live workers into one summary."""
    kinds = {entry.kind for entry in counts} | {entry.kind for entry in ended}
    kinds |= {kind for server in servers for kind in server.kinds}
    open_counts = {(entry.kind, entry.state): entry for entry in counts}
    ended_counts = {(entry.kind, entry.state): entry.count for entry in ended}
    rows = []
    for kind in kinds:
        queued, leased = open_counts.get((kind, State.QUEUED)), open_counts.get((kind, State.LEASED))
        workers = [server for server in servers if kind in server.kinds and not server.draining]
        rows.append(
            KindSummary(
                kind,
                running=leased.count if leased else 0,
                overdue=leased.overdue if leased else 0,
                room=sum(server.kinds[kind] for server in workers),
                due=queued.due if queued else 0,
                later=queued.count - queued.due if queued else 0,
                oldest_due_s=queued.oldest_due_s if queued else None,
                done=ended_counts.get((kind, State.DONE), 0),
                failed=ended_counts.get((kind, State.FAILED), 0),
                taken=bool(workers),
            )
        )
    rows.sort(key=lambda row: (-row.due, -row.running, -row.done, row.kind))
    return Summary(rows, servers, counted_at(counts))
