"""History in memory: the equivalent of the table `tries`.

It has no access to the jobs. The other parts of the store call it when a run ends.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.failures import Failure, fingerprint
from rota.queue.history.tries import TRIES_KEPT, Try, TryEnd, overlap_s
from rota.queue.job import JobRow, State


@dataclass(slots=True)
class History:
    """The stored tries."""

    tries: dict[Lease, Try] = field(default_factory=dict)

    def record_try(
        self, row: JobRow, *, ended: TryEnd, error: str | None, ended_at: datetime, failure: Failure | None = None
    ) -> None:
        """Records how the run of a leased job ended. A job whose start was refunded never ran, and gets no record."""
        assert row.leased_by is not None, f"{row.id} is nobody's"
        if row.started_at is None:
            return
        lease = Lease(row.id, row.lease_epoch)
        assert lease not in self.tries, f"{lease} ended twice"
        record = Try(
            job_id=row.id,
            epoch=row.lease_epoch,
            holder=row.leased_by,
            started_at=row.started_at,
            progress_at=row.heartbeat_at,
            ended_at=ended_at,
            stopped_at=None,
            ended=ended,
            error=error,
            overlap_s=0.0,
        )
        if failure is not None:
            record = replace(
                record,
                error_class=failure.error_class,
                fingerprint=fingerprint(row.kind, failure),
                traceback=failure.traceback,
            )
        self.tries[lease] = record

    def trim_tries(self, row: JobRow) -> None:
        """Deletes all but the last `TRIES_KEPT` runs of a job that is requeued."""
        for lease in list(self.tries):
            if lease.job_id == row.id and lease.epoch <= row.lease_epoch - TRIES_KEPT:
                del self.tries[lease]

    def overlap_s(self, lease: Lease, *, at: datetime, running: Iterable[JobRow]) -> float:
        """Returns how long this run overlapped with later runs by other holders."""
        one = self.tries[lease]
        later_runs = []
        for other in self.tries.values():
            if other.job_id == one.job_id and other.epoch > one.epoch and other.holder != one.holder:
                later_runs.append((other.started_at, other.stopped_at or other.ended_at))
        for row in running:
            if row.id != one.job_id or row.state is not State.LEASED or row.started_at is None:
                continue
            if row.lease_epoch > one.epoch and row.leased_by != one.holder:
                later_runs.append((row.started_at, at))
        return overlap_s(one.stopped_at, later_runs)

    def tries_of(self, ids: Collection[JobId], *, at: datetime, running: Sequence[JobRow]) -> list[Try]:
        """Returns the tries of these jobs, by job and epoch."""
        return [
            replace(one, overlap_s=self.overlap_s(lease, at=at, running=running))
            for lease, one in sorted(self.tries.items())
            if lease.job_id in ids
        ]
