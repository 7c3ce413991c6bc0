"""Builds the rows of `rota top`, one for each kind and one for each worker. Field names are keys of its JSON."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import Any, Final

from rota.queue.fleet.capacity_report import NO_FACTS, ServerFacts
from rota.queue.job import State
from rota.queue.monitor.health import Check
from rota.queue.monitor.overview import EndedCount, JobCount, counted_at
from rota.queue.monitor.queues import QueueSummary
from rota.queue.monitor.waits import WaitCounts

RATE_S: Final = 60.0
"""Rates cover the last minute: it is a familiar unit, and short enough for a live view."""


@dataclass(frozen=True, slots=True)
class ServerSummary:
    """A live worker process. `kinds` maps its kinds to their limits, and `running` to their slots in use.

    `chunk_sizes` has the most jobs in one slot, for its chunk tasks.
    """

    holder: str
    role: str
    kinds: Mapping[str, int]
    running: Mapping[str, int]
    draining: bool
    seen_ago_s: float
    facts: ServerFacts = NO_FACTS
    chunk_sizes: Mapping[str, int] = field(default_factory=dict)

    @property
    def capacity(self) -> int:
        """How many jobs it can run at once, over all kinds."""
        return self.facts.capacity(self.kinds)

    @property
    def room(self) -> dict[str, int]:
        """How many jobs of each kind it can run at once, if it runs no other kind."""
        return {kind: slots * self.chunk_sizes.get(kind, 1) for kind, slots in self.facts.reachable(self.kinds).items()}

    @property
    def concurrency_used(self) -> int:
        """How much of its concurrency is in use."""
        return self.facts.concurrency_used(self.running)

    def plain(self) -> dict[str, Any]:
        """Returns the row as JSON values."""
        return {
            "holder": self.holder,
            "role": self.role,
            "kinds": dict(self.kinds),
            "running": dict(self.running),
            "draining": self.draining,
            "seen_ago_s": self.seen_ago_s,
            "capacity": self.capacity,
            "concurrency": self.facts.concurrency or None,
            "concurrency_used": self.concurrency_used,
            "concurrency_kinds": list(self.facts.concurrency_kinds),
        }


@dataclass(frozen=True, slots=True)
class KindSummary:
    """The jobs of one kind.

    Attributes:
        running: Leased jobs.
        overdue: Leased jobs whose lease has expired.
        room: How many jobs of the kind the live workers can run at once, if they run no other kind.
        due: Queued jobs that are due.
        later: Queued jobs that are not due, including `retrying`, `suspended` and `waiting_for_key`.
        oldest_due_s: How long the oldest due job has waited.
        done: Jobs that succeeded in the last minute.
        failed: Jobs that failed in the last minute. Cancelled jobs count as neither done nor failed.
        taken: Whether a live worker runs the kind.
        retrying: Queued jobs that are in backoff after a failed try.
        suspended: Queued jobs that wait for a signal, a message, the end of a sleep or other jobs.
        waiting_for_key: Queued jobs that wait for their order key or key limit.
        prefetched: Leased jobs that wait in their worker for a slot.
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
    retrying: int = 0
    suspended: int = 0
    waiting_for_key: int = 0
    prefetched: int = 0

    @property
    def started(self) -> int:
        """The running jobs without the prefetched ones."""
        return self.running - self.prefetched


@dataclass(frozen=True, slots=True)
class Summary:
    """All rows of the view. The kinds with the most due jobs come first.

    `as_of` is the time at which the queued jobs of a long queue were counted, or None if all numbers are current.
    `waits` counts the later jobs that wait at a step or for other jobs. `checks` are those of `rota doctor` for
    silent workers and for limits.
    """

    kinds: Sequence[KindSummary]
    servers: Sequence[ServerSummary]
    as_of: datetime | None = None
    waits: WaitCounts = field(default_factory=WaitCounts)
    queues: Sequence[QueueSummary] = ()
    checks: Sequence[Check] = ()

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
        values: dict[str, Any] = {
            "running": self.running,
            "due": self.due,
            "kinds": [asdict(row) for row in self.kinds],
            "servers": [row.plain() for row in self.servers],
            "queues": [asdict(row) for row in self.queues],
        }
        if self.as_of is not None:
            values["as_of"] = self.as_of.isoformat()
        if self.waits.jobs:
            values["waiting_for"] = asdict(self.waits)
        return values


def summarize(counts: Sequence[JobCount], ended: Sequence[EndedCount], servers: Sequence[ServerSummary]) -> Summary:
    """Combines the job counts, the recently ended jobs and the live workers into one summary."""
    kinds = {entry.kind for entry in counts} | {entry.kind for entry in ended}
    for server in servers:
        kinds.update(server.kinds)
    open_counts = {(entry.kind, entry.state): entry for entry in counts}
    ended_counts = {(entry.kind, entry.state): entry.count for entry in ended}
    reachable = [server.room for server in servers if not server.draining]
    rows = []
    for kind in kinds:
        queued = open_counts.get((kind, State.QUEUED), JobCount(kind, State.QUEUED, 0))
        leased = open_counts.get((kind, State.LEASED), JobCount(kind, State.LEASED, 0))
        limits = [worker[kind] for worker in reachable if kind in worker]
        rows.append(
            KindSummary(
                kind,
                running=leased.count,
                overdue=leased.overdue,
                room=sum(limits),
                due=queued.due,
                later=queued.count - queued.due,
                oldest_due_s=queued.oldest_due_s,
                done=ended_counts.get((kind, State.DONE), 0),
                failed=ended_counts.get((kind, State.FAILED), 0),
                taken=bool(limits),
                retrying=queued.retrying,
                suspended=queued.suspended,
                waiting_for_key=queued.waiting_for_key,
                prefetched=leased.prefetched,
            )
        )
    rows.sort(key=lambda row: (-row.due, -row.retrying, -row.running, -row.done, row.kind))
    return Summary(rows, servers, counted_at(counts))
