"""History in memory: the equivalent of the tables `tries`, `job_logs` and `retention`.

It has no access to the jobs. The other parts of the store call it when a run ends or a job is deleted.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.failures import Failure, fingerprint
from rota.queue.history import (
    LOG_LINES_KEPT,
    LOG_RUNS_KEPT,
    TRIES_KEPT,
    LogEntry,
    OverlapReport,
    StoredLogEntry,
    Try,
    TryEnd,
    overlap_s,
)
from rota.queue.job import JobRow, State
from rota.queue.retention import Keep


@dataclass(slots=True)
class History:
    """The stored tries, log records and retention rules."""

    tries: dict[Lease, Try] = field(default_factory=dict)
    lines: dict[tuple[Lease, int], StoredLogEntry] = field(default_factory=dict)
    keeps: dict[str, Keep] = field(default_factory=dict)

    def record_try(
        self, row: JobRow, *, ended: TryEnd, error: str | None, ended_at: datetime, failure: Failure | None = None
    ) -> None:
        """Records how the run of a leased job ended. A job whose start was refunded never ran, and gets no record."""
        assert row.leased_by is not None, f"{row.id} is nobody's"
        if row.started_at is None:
            return
        lease = Lease(row.id, row.lease_epoch)
        assert lease not in self.tries, f"{lease} ended twice"
        described = () if failure is None else (failure.error_class, fingerprint(row.kind, failure), failure.traceback)
        self.tries[lease] = Try(
            row.id, row.lease_epoch, row.leased_by, row.started_at, row.heartbeat_at, ended_at, None, ended, error, 0.0,
            *described,
        )  # fmt: skip

    def trim_tries(self, row: JobRow) -> None:
        """Deletes all but the last `TRIES_KEPT` runs of a job that is requeued."""
        for lease in [lease for lease in self.tries if lease.job_id == row.id]:
            if lease.epoch <= row.lease_epoch - TRIES_KEPT:
                del self.tries[lease]

    def delete_job(self, job_id: JobId) -> None:
        """Deletes the tries and log records of a job."""
        self.tries = {lease: one for lease, one in self.tries.items() if lease.job_id != job_id}
        self.lines = {key: entry for key, entry in self.lines.items() if key[0].job_id != job_id}

    def stopped(
        self, stops: Iterable[OverlapReport], *, holder: Holder, at: datetime, running: Iterable[JobRow]
    ) -> dict[Lease, float]:
        """Records when runs really stopped, and returns the overlap of each."""
        recorded = []
        for report in stops:
            one = self.tries.get(report.lease)
            if one is not None and one.holder == holder and one.stopped_at is None:
                self.tries[report.lease] = replace(one, stopped_at=at - timedelta(seconds=report.ago_s))
                recorded.append(report.lease)
        rows = list(running)
        return {lease: self.overlap_s(lease, at=at, running=rows) for lease in recorded}

    def overlap_s(self, lease: Lease, *, at: datetime, running: Iterable[JobRow]) -> float:
        """Returns how long this run overlapped with later runs by other holders."""
        one = self.tries[lease]
        later = [
            (other.started_at, other.stopped_at or other.ended_at)
            for other in self.tries.values()
            if other.job_id == one.job_id and other.epoch > one.epoch and other.holder != one.holder
        ]
        later += [
            (row.started_at, at)
            for row in running
            if row.id == one.job_id and row.state is State.LEASED and row.started_at is not None
            if row.lease_epoch > one.epoch and row.leased_by != one.holder
        ]
        return overlap_s(one.stopped_at, later)

    def tries_of(self, ids: Collection[JobId], *, at: datetime, running: Sequence[JobRow]) -> list[Try]:
        """Returns the tries of these jobs, by job and epoch."""
        return [
            replace(one, overlap_s=self.overlap_s(lease, at=at, running=running))
            for lease, one in sorted(self.tries.items())
            if lease.job_id in ids
        ]

    def log(self, lines: Iterable[LogEntry], *, clock: float, at: datetime, has_steps: Callable[[JobId], bool]) -> None:
        """Stores log records, and deletes the old ones of their jobs."""
        last: dict[JobId, int] = {}
        for entry in lines:
            lease, logged_at = entry.lease, at - timedelta(seconds=max(0.0, clock - entry.logged_at))
            kept = StoredLogEntry(
                lease.job_id, lease.epoch, entry.number, logged_at, entry.level, entry.event, entry.fields
            )  # fmt: skip
            self.lines.setdefault((lease, entry.number), kept)
            last[lease.job_id] = max(lease.epoch, last.get(lease.job_id, 0))
        for job_id, epoch in last.items():
            keys = sorted(key for key in self.lines if key[0].job_id == job_id)
            of_old_runs = [key for key in keys if key[0].epoch <= epoch - LOG_RUNS_KEPT]
            for key in keys[:-LOG_LINES_KEPT] if has_steps(job_id) else of_old_runs:
                del self.lines[key]

    def keep(self, rules: Iterable[Keep]) -> list[Keep]:
        """Stores an application's retention rules, and returns those of all applications."""
        for keep in rules:
            self.keeps.pop(keep.kind, None)
            if keep.keep_s is not None or keep.keep_failed_s is not None:
                self.keeps[keep.kind] = keep
        return [self.keeps[kind] for kind in sorted(self.keeps)]
