"""Retention, logs and job lists."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import chain

from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.fleet.capacity_report import UNCLAIMED_MAX
from rota.queue.history.retention import SCAN_ROWS, Pruned, Rule
from rota.queue.history.tries import LOG_LINES_MAX, LogEntry, OverlapReport, StoredLogEntry
from rota.queue.job import JobFilter, JobRow, State
from rota.queue.memory.jobs import MemoryJobs
from rota.queue.memory.rows import EPOCH, after


class ReferenceJobs(MemoryJobs):
    """Adds the operations of housekeeping and of operators' tools."""

    # History

    def prune(
        self,
        rule: Rule,
        *,
        since: datetime | None = None,
        limit: int = 1000,
        look_at: int = SCAN_ROWS,
        now: datetime | None = None,
    ) -> Pruned:
        """Deletes at most `limit` ended jobs whose retention period under `rule` is over."""
        before = after(self._rows.time(now), -rule.keep_s)
        ends = (row.finished_at for row in self._rows.ended.values() if row.finished_at is not None)
        unseen = sorted(end for end in ends if (since or EPOCH) < end < before)[look_at:]
        before = unseen[0] if unseen else before
        blocked = {row.order_key for row in self._rows.open.values() if row.order_key and rule.failed}
        old = [
            row
            for row in self._rows.ended.values()
            if row.finished_at is not None and (since or EPOCH) <= row.finished_at < before
            if (row.state is State.FAILED) == rule.failed
            and (row.kind not in rule.others if rule.kinds is None else row.kind in rule.kinds)
            and not self._batches.keeps_jobs(row.batch_id)
            and not self._rows.find(self._dependencies.root_causes.get(row.id))
            and not (row.order_key in blocked and self._rows.blocks_key(row))
        ][:limit]
        for row in old:
            del self._rows.ended[row.id]
        for row in old:
            self._keep_facts(row)
            self._history.delete_job(row.id)
            self._steps.delete_job(row.id)
        return Pruned(len(old), before, more=bool(unseen))

    def _keep_facts(self, row: JobRow) -> None:
        """Keeps what others may still ask of a deleted job, like the SQL function `keep_facts_of_deleted_jobs`."""
        if row.id in self._rows.replace_keys:
            self._rows.deleted_versions[row.id] = row
        throttled, _ = self._enqueuer.throttled.get(row.dedupe_key, (None, None))
        if row.id in (self._rows.forever.get(row.dedupe_key), throttled):
            error = "The job has been deleted, together with its error"
            self._dependencies.key_outcomes[row.id] = replace(row, last_error=error)
        awaited = self._dependencies.cancelled_by(row.id)
        if row.state is State.FAILED:
            awaited += chain.from_iterable(self._steps.failed_joins(row.id).values())
        for job_id in filter(self._rows.find, awaited):
            self._dependencies.deleted_dependents.setdefault(job_id, {})[row.id] = row

    def stopped(
        self, stops: Iterable[OverlapReport], *, holder: Holder, now: datetime | None = None
    ) -> dict[Lease, float]:
        """Records when `holder` really stopped the runs whose leases it had lost, and returns the overlap of each."""
        return self._history.stopped(stops, holder=holder, at=self._rows.time(now), running=self._rows.open.values())

    def log(self, lines: Sequence[LogEntry], *, clock: float, now: datetime | None = None) -> None:
        """Stores the log records of handlers. Records of jobs that do not exist are dropped."""
        known = [
            entry for entry in lines if entry.lease.job_id in self._rows.open or entry.lease.job_id in self._rows.ended
        ]
        self._history.log(known, clock=clock, at=self._rows.time(now), has_steps=self._steps.has_had_steps)

    def logs(
        self, ids: Iterable[JobId], *, limit: int = LOG_LINES_MAX, events: Sequence[str] | None = None
    ) -> list[StoredLogEntry]:
        """Returns the last `limit` log records of each of these jobs."""
        wanted = sorted(set(ids))
        lines = [entry for _, entry in sorted(self._history.lines.items()) if events is None or entry.event in events]
        return [entry for job_id in wanted for entry in [entry for entry in lines if entry.job_id == job_id][-limit:]]

    # Reading jobs

    def page(
        self, wanted: JobFilter, *, limit: int, below: JobId | None = None, now: datetime | None = None
    ) -> list[JobRow]:
        """Returns one page of matching jobs, newest first. For the next page, pass its last id as `below`."""
        at = self._rows.time(now)
        found = [
            replace(row, now=at, payload=None, result=None, trace=None, execution_id=None)
            for row in (*self._rows.open.values(), *self._rows.ended.values())
            if (below is None or row.id < below) and _matches(row, wanted, at)
        ]
        return sorted(found, key=lambda row: row.id, reverse=True)[:limit]

    def forever_holder(self, key: str) -> JobId | None:
        """Returns the id of the job that was enqueued under a forever-scope key. That job may have been pruned."""
        return self._rows.forever.get(key)

    def unclaimed(self, job_id: JobId, *, kinds: Sequence[str], now: datetime | None = None) -> dict[str, int]:
        """Counts, by kind, the due and unclaimed jobs that are ahead of this job."""
        at, job = self._rows.time(now), self._rows.open.get(job_id)
        if job is None:
            return {}
        due = [
            row for row in self._rows.queued() if row.place == "worker" and row.kind in kinds and row.run_after <= at
        ]
        before = [
            row.kind
            for row in due
            if row.priority > job.priority
            or (
                job.state is State.QUEUED
                and row.priority == job.priority
                and (row.run_after, row.id) < (job.run_after, job.id)
            )
        ]
        return dict(Counter(before[:UNCLAIMED_MAX]))

    def unclaimed_above(self, priority: int, *, kinds: Sequence[str], now: datetime | None = None) -> int:
        """Counts the due and unclaimed jobs of these kinds with a higher priority."""
        at = self._rows.time(now)
        due = [
            row for row in self._rows.queued() if row.place == "worker" and row.kind in kinds and row.run_after <= at
        ]
        return min(UNCLAIMED_MAX, sum(row.priority > priority for row in due))


def _matches(row: JobRow, wanted: JobFilter, at: datetime) -> bool:
    return (
        (wanted.kinds is None or row.kind in wanted.kinds)
        and (wanted.states is None or row.state in wanted.states)
        and (wanted.tenant is None or row.tenant == wanted.tenant)
        and (wanted.older_s is None or row.created_at <= after(at, -wanted.older_s))
        and (wanted.newer_s is None or row.created_at >= after(at, -wanted.newer_s))
    )
