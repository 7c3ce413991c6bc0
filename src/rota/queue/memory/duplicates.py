"""Duplicates in memory: when one job stands in for another, and what that does to its options.

The methods are named after the SQL functions that have the same rules.
"""

import json
from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final
from uuid import MAX

from msgspec import structs

from rota.errors import PayloadError
from rota.model.ids import JobId
from rota.model.stored_options import OPTIONS
from rota.queue.arguments.metadata import shared_trace
from rota.queue.job import Dedupe, Finish, JobRow, NewJob, OnDuplicate, Outcome, Scope, State
from rota.queue.key_sharing import KeyUser, is_one_task
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.rows import REPLACING, MemoryRows, after
from rota.queue.new_job import values_of
from rota.queue.payloads.codec import PAYLOAD_BYTES_MAX, check_size
from rota.queue.payloads.merging import MERGE_TOO_LARGE, can_merge, merge_rules, merged
from rota.queue.payloads.note import merged_notes
from rota.queue.periodic import key_of
from rota.queue.steps import NEVER

HANDOVERS_MAX: Final = 100
"""The most jobs that wait in a row for the duplicates which have taken over after `rota.Again`."""
REPLACED: Final = (
    f"A duplicate continues its work. {HANDOVERS_MAX} jobs in a row have left theirs to the next one after rota.Again"
)


class MemoryDuplicates:
    """Applies duplicates to the jobs that hold their keys."""

    def __init__(self, rows: MemoryRows, dependencies: MemoryDependencies) -> None:
        self._rows = rows
        self._dependencies = dependencies

    def can_stand_in(self, row: JobRow, job: NewJob, way: OnDuplicate, new_id: JobId) -> bool:
        """Returns whether a queued job meets the conditions of a duplicate of the queued scope."""
        values = values_of(job)
        if not self._dependencies.runs_after(row.id, job):
            return False
        if way is not OnDuplicate.KEEP and row.kind != job.kind and not _can_rename(row, job, way):
            return False
        new_limit_key = values.get("limit_key", row.limit_key)
        if way is OnDuplicate.MERGE and row.limit_key not in (None, new_limit_key):
            return False
        if way is OnDuplicate.MERGE and not _can_merge(row, job):
            return False
        if "order_key" not in values:
            return True
        if row.order_key != values["order_key"] or row.kind != job.kind:
            return False
        return not self._has_job_between(row, new_id)

    def leaves_open_key(self, row: JobRow) -> bool:
        """Takes its open key from a job that was cancelled and has not stopped yet. Returns whether it did."""
        is_cancelled = row.cancel_asked_at is not None or row.compensation_asked_at is not None
        if row.dedupe_scope is not Scope.OPEN or not is_cancelled or row.dedupe_key == key_of(row.kind):
            return False
        self._rows.set_serial_key(row.id, f"{Scope.OPEN}:{row.dedupe_key}")
        self._rows.serial_turns[row.id] = True
        self._rows.write(row, dedupe_key=None, dedupe_scope=None)
        return True

    def check_merged(self, jobs: Sequence[NewJob]) -> None:
        """Raises `PayloadError` if a merge would make a payload too large. It changes no job."""
        keys = {job.dedupe.key for job in jobs if job.dedupe and job.dedupe.twin is OnDuplicate.MERGE}
        if not keys:
            return
        rows = {row.dedupe_key: row for row in self._rows.queued() if row.dedupe_scope is Scope.QUEUED}
        holders: dict[str, NewJob] = {}  # Each has the payload that its key's job will have by then.
        for number, job in enumerate(jobs, 1):
            if job.dedupe is None or job.dedupe.scope is not Scope.QUEUED or job.dedupe.key not in keys:
                continue
            key, way = job.dedupe.key, job.dedupe.twin
            row = rows.pop(key, None)
            if row is not None and self.can_stand_in(row, job, way, JobId(MAX)):
                holders[key] = NewJob(row.kind, row.payload or "{}", _payload_notes=row._payload_notes)
            holder = holders.get(key)
            if holder is not None and way is OnDuplicate.KEEP:
                continue
            holders[key] = job
            if holder is None or way is not OnDuplicate.MERGE:
                continue
            if holder.kind == job.kind and _can_merge(holder, job):
                payload, notes = _merged(holder, job)
                holders[key] = structs.replace(holder, payload=payload, _payload_notes=notes)
                try:
                    check_size(payload, what="payload", stored_max=PAYLOAD_BYTES_MAX)
                except PayloadError:
                    raise PayloadError(f"rota: job {number} of this enqueue {MERGE_TOO_LARGE}") from None

    def apply(self, row: JobRow, job: NewJob, dedupe: Dedupe, new_id: JobId, at: datetime) -> None:
        """Changes the job that stands in for a duplicate."""
        if row.state is not State.QUEUED:
            return
        if dedupe.twin is not OnDuplicate.KEEP:
            self._rows.note_key(row.id, dedupe, new_id)
            row = self._change(row, job, dedupe, at)
        else:
            if row.id in self._rows.tenant_from and job.tenant not in (None, row.tenant):
                row = self._rows.write(row, tenant=None, trace=shared_trace(row.trace, job.trace))
            if row.dedupe_key != key_of(row.kind):
                row = self._rows.write(row, priority=max(row.priority, job.priority or 0))
        has_deadline = row.expires_at or row.id in self._rows.expires_s
        if has_deadline and row.started_at is None and row.dedupe_key != key_of(row.kind):
            self._extend(row, job, at)

    def hand_over(self, row: JobRow, twin: JobRow, finish: Finish | None, at: datetime) -> None:
        """Makes a job that has just been requeued wait for its queued duplicate, if that does its work."""
        if self._takes_over(row, twin, finish):
            self._rows.stand_ins[row.id] = twin.id
            self._rows.serial_turns[row.id] = False
            self._rows.write(self._rows.open[row.id], run_after=at, expires_at=None)
            self._dependencies.add(row.id, [twin.id])
            self._dependencies.hold(row.id)

    def ends_repetition(self, row: JobRow, finish: Finish) -> bool:
        """Returns whether a job that asks for another run is cancelled, instead of waiting for its duplicate."""
        if finish.outcome is not Outcome.AGAIN:
            return False
        twin = self._rows.queued_duplicate(row, again=True)
        if twin is None:
            return False
        waiting = [row.id]
        for job_id in waiting:  # The list grows by the jobs that have left their work to one in it.
            if self._rows.open[job_id].batch_id or self._dependencies.is_awaited(job_id):
                return False
            waiting += [first for first, duplicate in self._rows.stand_ins.items() if duplicate == job_id]
        return len(waiting) >= HANDOVERS_MAX and self._takes_over(row, twin, finish)

    def _takes_over(self, row: JobRow, twin: JobRow, finish: Finish | None) -> bool:
        """Returns whether the queued duplicate `twin` does the work of a job that is being requeued."""
        own_way, own_id = self._rows.last_enqueues.get(row.id, (None, row.id))
        way, twin_id = self._rows.last_enqueues.get(twin.id, (own_way, twin.id))
        has_new_payload = finish is not None and finish.payload is not None
        repeats = finish is not None and finish.outcome is Outcome.AGAIN

        if OnDuplicate.MERGE in (way, own_way) or row.kind != twin.kind:
            return False
        if not self._rows.key_user(row).can_share(self._rows.key_user(twin)):
            return False
        if has_new_payload and own_way not in REPLACING:
            return False
        if self._dependencies.depends_on(twin.id, row.id):
            return False  # They would wait for each other.
        if repeats and not has_new_payload:
            return True
        if way is None and row.payload != twin.payload:
            return False
        shares_order = row.order_key is not None and row.order_key == twin.order_key
        if shares_order and (twin.id < row.id or self._has_job_between(row, twin.id)):
            return False
        if way in REPLACING:
            return twin_id > own_id
        if row.order_key is not None and not shares_order:
            return False
        may_not_run = twin.expires_at or twin.id in self._dependencies.held
        is_awaited = row.batch_id or self._dependencies.is_awaited(row.id)
        return not (may_not_run or is_awaited)

    def _has_job_between(self, first: JobRow, last: JobId) -> bool:
        """Returns whether a job that was enqueued between these two still waits for the order key of the first."""
        return any(
            row.order_key == first.order_key and first.id < row.id < last and row.id not in self._rows.turns
            for row in self._rows.in_order()
        )

    def _change(self, row: JobRow, job: NewJob, dedupe: Dedupe, at: datetime) -> JobRow:
        """Replaces, debounces or merges: gives a queued job the payload and the options of its duplicate."""
        run_after = _changed_run_after(row, dedupe, due_at(job, at))
        newer_columns = _newer_columns(job)
        if dedupe.twin is OnDuplicate.MERGE:
            payload, notes = _merged(row, job)
        else:
            payload = job.payload
            notes = job._payload_notes
        progress = self._rows.progress_for(row, payload, is_merged=dedupe.twin is OnDuplicate.MERGE)
        tenant = job.tenant if job.tenant == row.tenant else None
        if job.tenant != tenant:
            newer_columns.pop("trace", None)
        if row.tenant != tenant:
            newer_columns.setdefault("trace", shared_trace(row.trace, job.trace))
        self._rows.received_notes.pop(row.id, None)
        return self._rows.write(
            row,
            kind=job.kind,
            payload=payload,
            _payload_notes=notes,
            run_after=self._dependencies.reschedule(row.id, run_after),
            priority=max(row.priority, job.priority or 0),
            tenant=tenant,
            tries=0,
            last_error=None,
            progress=progress,
            **newer_columns,
        )

    def _extend(self, row: JobRow, job: NewJob, at: datetime) -> None:
        """Gives a job the later of its own deadline and its duplicate's, or none if the duplicate has none."""
        values = values_of(job)
        start = _earliest_start(self._dependencies.run_after(row), at)
        own_s = self._rows.expires_s.pop(row.id, 0.0)
        expires_s = max(own_s, values.get("expires_s", 0.0))
        expires_at = deadline(values, max(start, due_at(job, at)), at)
        if expires_at is None:
            self._rows.write(row, expires_at=None)
            return
        if row.expires_at is not None:
            expires_at = max(expires_at, row.expires_at)
        if expires_s and row.id in self._dependencies.held:
            # The start of a held job is not known yet, so its deadline stays a duration.
            expires_s = max(expires_s, (expires_at - start).total_seconds())
            expires_at = None
        if expires_s:
            self._rows.expires_s[row.id] = expires_s
        self._rows.write(row, expires_at=expires_at)


def after_duplicate(holder: KeyUser, job: NewJob) -> KeyUser:
    """Returns the job that has a key after a duplicate which may share it, without changing a row."""
    assert job.dedupe is not None
    way = job.dedupe.twin
    if job.dedupe.scope in (Scope.FOREVER, Scope.THROTTLE) or (way is OnDuplicate.KEEP and job.tenant is None):
        return holder
    if holder.tenant != job.tenant:
        holder = holder._replace(tenant=None)
    if way is OnDuplicate.KEEP:
        return holder
    if way is OnDuplicate.MERGE and holder.kind == job.kind:
        return holder._replace(payload=_merged(NewJob(holder.kind, holder.payload), job)[0])
    return holder._replace(kind=job.kind, payload=job.payload)


def _changed_run_after(row: JobRow, dedupe: Dedupe, due: datetime) -> datetime:
    """Returns the due time of a job that a duplicate changes. `due` is the duplicate's."""
    if dedupe.twin is OnDuplicate.DEBOUNCE:
        if dedupe.window_s is None:
            return due
        return min(due, after(row.created_at, dedupe.window_s))
    if row.key_stage not in (None, "admitted"):
        return row.run_after  # It stays parked.
    return min(row.run_after, due)


def _newer_columns(job: NewJob) -> dict[str, Any]:
    """Returns the columns of the options that a duplicate has set, and in which the newer job wins."""
    values = values_of(job)
    has_metadata = "\n" in (job.trace or "")
    if not has_metadata:
        values.pop("trace", None)
    columns = {}
    for option in OPTIONS:
        if option.duplicate == "newer" and option.columns[0].name in values:
            for column in option.columns:
                columns[column.name] = values.get(column.name)
    return columns


def _can_rename(row: JobRow, job: NewJob, way: OnDuplicate) -> bool:
    """Returns whether a duplicate replaces a job that has another name of its task, like the SQL function."""
    if way is OnDuplicate.MERGE or row.order_key is not None or row.limit_key is not None:
        return False
    return any(is_one_task(row.kind, job.kind, one._payload_notes) for one in (row, job))


def _can_merge(row: JobRow | NewJob, job: NewJob) -> bool:
    return can_merge(json.loads(row.payload or "{}"), row._payload_notes, json.loads(job.payload), job._payload_notes)


def _merged(row: JobRow | NewJob, job: NewJob) -> tuple[str, str | None]:
    """Returns the merged payload and its notes."""
    added = json.loads(job.payload)
    rules = merge_rules(job._payload_notes, added)
    whole = merged(json.loads(row.payload or "{}"), added, rules)
    text = json.dumps(whole, ensure_ascii=False, separators=(",", ":"))
    return text, merged_notes(row._payload_notes, job._payload_notes, added, whole, rules)


def deadline(values: dict[str, Any], due: datetime, at: datetime) -> datetime | None:
    """Returns the deadline of a new job with these values that is due at this time."""
    if "expires_s" in values:
        return after(_earliest_start(due, at), values["expires_s"])
    return values.get("expires_at")


def _earliest_start(due: datetime, at: datetime) -> datetime:
    """Returns the time from which a deadline counts."""
    if due == NEVER:
        return at
    return max(due, at)


def due_at(job: NewJob, at: datetime) -> datetime:
    """Returns the start time that a new job asks for."""
    if job.run_after is not None:
        return job.run_after
    return after(at, job.delay_s or 0.0)
