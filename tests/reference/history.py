"""The tables `job_logs` and `retention`, and the reports of runs that outlived their leases."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.history.tries import (
    LOG_LINES_KEPT,
    LOG_RUNS_KEPT,
    LogEntry,
    OverlapReport,
    StoredLogEntry,
)
from rota.queue.job import JobRow
from rota.queue.memory.history import History


@dataclass(slots=True)
class ReferenceHistory(History):
    """Adds log records to the stored tries."""

    lines: dict[tuple[Lease, int], StoredLogEntry] = field(default_factory=dict)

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

    def log(self, lines: Iterable[LogEntry], *, clock: float, at: datetime, has_steps: Callable[[JobId], bool]) -> None:
        """Stores log records, and deletes the old ones of their jobs."""
        last: dict[JobId, int] = {}
        for entry in lines:
            lease, logged_at = entry.lease, at - timedelta(seconds=max(0.0, clock - entry.logged_at))
            kept = StoredLogEntry(
                lease.job_id, lease.epoch, entry.number, logged_at, entry.level, entry.event, entry.fields
            )
            self.lines.setdefault((lease, entry.number), kept)
            last[lease.job_id] = max(lease.epoch, last.get(lease.job_id, 0))
        for job_id, epoch in last.items():
            keys = sorted(key for key in self.lines if key[0].job_id == job_id)
            of_old_runs = [key for key in keys if key[0].epoch <= epoch - LOG_RUNS_KEPT]
            for key in keys[:-LOG_LINES_KEPT] if has_steps(job_id) else of_old_runs:
                del self.lines[key]
