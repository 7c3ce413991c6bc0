"""Duplicates in memory: when one job stands in for another, and what that does to its options.

The methods are named after the SQL functions that have the same rules.
"""

import json
from datetime import datetime
from typing import Any

from rota.model.ids import JobId
from rota.model.stored_options import OPTIONS
from rota.queue.job import Dedupe, Finish, JobRow, NewJob, OnDuplicate, Outcome, State
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.rows import REPLACING, MemoryRows, after
from rota.queue.new_job import values_of
from rota.queue.payloads.merging import merged
from rota.queue.payloads.note import merged_notes, parse_notes
from rota.queue.periodic import key_of
from rota.queue.steps import NEVER


class MemoryDuplicates:
    """Applies duplicates to the jobs that hold their keys."""

    def __init__(self, rows: MemoryRows, dependencies: MemoryDependencies) -> None:
        self._rows = rows
        self._dependencies = dependencies

    def can_stand_in(self, row: JobRow, job: NewJob, way: OnDuplicate, new_id: JobId) -> bool:
        """Returns whether a queued job meets the conditions of a duplicate of the queued scope."""
        values = values_of(job)
        if not self._dependencies.runs_after(row.id, job) or (way is not OnDuplicate.KEEP and row.kind != job.kind):
            return False
        if way is OnDuplicate.MERGE and row.limit_key not in (None, values.get("limit_key", row.limit_key)):
            return False
        return "order_key" not in values or (
            (row.order_key, row.kind) == (values["order_key"], job.kind) and not self._has_job_between(row, new_id)
        )

    def apply(self, row: JobRow, job: NewJob, dedupe: Dedupe, new_id: JobId, at: datetime) -> None:
        """Changes the job that stands in for a duplicate."""
        if row.state is not State.QUEUED:
            return
        if dedupe.twin is not OnDuplicate.KEEP:
            self._rows.note_key(row.id, dedupe, new_id)
            row = self._change(row, job, dedupe, at)
        elif row.id in self._rows.tenant_from and job.tenant not in (None, row.tenant):
            row = self._rows.write(row, tenant=None)
        has_deadline = row.expires_at or row.id in self._rows.expires_s
        if has_deadline and row.started_at is None and row.dedupe_key != key_of(row.kind):
            self._extend(row, job, at)

    def hand_over(self, row: JobRow, twin: JobRow, finish: Finish | None, at: datetime) -> None:
        """Makes a job that has just been requeued wait for its queued duplicate, if that does its work."""
        if self._takes_over(row, twin, finish):
            self._rows.stand_ins[row.id] = twin.id
            self._rows.write(self._rows.open[row.id], run_after=at, expires_at=None)
            self._dependencies.add(row.id, [twin.id])
            self._dependencies.hold(row.id)

    def ends_repetition(self, row: JobRow, finish: Finish) -> bool:
        """Returns whether a job that asks for another run is done instead, because its queued duplicate is that run."""
        if finish.outcome is not Outcome.AGAIN or (twin := self._rows.queued_duplicate(row)) is None:
            return False
        waiting = [row.id]
        for job_id in waiting:
            if self._rows.open[job_id].batch_id or self._dependencies.is_awaited(job_id):
                return False
            waiting += [first for first, duplicate in self._rows.stand_ins.items() if duplicate == job_id]
        return self._takes_over(row, twin, finish)

    def _takes_over(self, row: JobRow, twin: JobRow, finish: Finish | None) -> bool:
        own_way, own_id = self._rows.last_enqueues.get(row.id, (None, row.id))
        way, twin_id = self._rows.last_enqueues.get(twin.id, (own_way, twin.id))
        has_payload = finish is not None and finish.payload is not None
        if (
            OnDuplicate.MERGE in (way, own_way)
            or (has_payload and own_way not in REPLACING)
            or row.kind != twin.kind
            or self._dependencies.depends_on(twin.id, row.id)
        ):
            return False
        if finish is not None and finish.outcome is Outcome.AGAIN and not has_payload:
            return True
        if way is None and row.payload != twin.payload:
            return False
        shares_order = row.order_key is not None and row.order_key == twin.order_key
        if shares_order and (twin.id < row.id or self._has_job_between(row, twin.id)):
            return False
        if way in REPLACING:
            return twin_id > own_id
        may_not_run = twin.expires_at or twin.id in self._dependencies.held
        is_awaited = row.batch_id or self._dependencies.is_awaited(row.id)
        return (shares_order or row.order_key is None) and not (may_not_run or is_awaited)

    def _has_job_between(self, first: JobRow, last: JobId) -> bool:
        return any(
            row.order_key == first.order_key and first.id < row.id < last and row.id not in self._rows.turns
            for row in self._rows.in_order()
        )

    def _change(self, row: JobRow, job: NewJob, dedupe: Dedupe, at: datetime) -> JobRow:
        due, values = due_at(job, at), values_of(job)
        if dedupe.twin is OnDuplicate.DEBOUNCE:
            run_after = due if dedupe.window_s is None else min(due, after(row.created_at, dedupe.window_s))
        else:
            run_after = row.run_after if row.key_stage in ("order", "limit") else min(row.run_after, due)
        if "\n" not in (job.trace or ""):
            values.pop("trace", None)  # It has no metadata.
        newer: dict[str, Any] = {
            column.name: values.get(column.name)
            for option in OPTIONS
            if option.duplicate == "newer" and option.columns[0].name in values
            for column in option.columns
        }
        payload, notes = _merged(row, job) if dedupe.twin is OnDuplicate.MERGE else (job.payload, job._payload_notes)
        self._rows.received_notes.pop(row.id, None)
        return self._rows.write(
            row,
            payload=payload,
            _payload_notes=notes,
            run_after=self._dependencies.reschedule(row.id, run_after),
            priority=max(row.priority, job.priority or 0),
            tenant=job.tenant if job.tenant == row.tenant else None,
            tries=0,
            last_error=None,
            progress=row.progress if dedupe.twin is OnDuplicate.MERGE else self._rows.progress_for(row, payload),
            **newer,
        )

    def _extend(self, row: JobRow, job: NewJob, at: datetime) -> None:
        values, own_due = values_of(job), self._dependencies.run_after(row)
        start = at if own_due == NEVER else max(own_due, at)
        seconds = max(self._rows.expires_s.pop(row.id, 0.0), values.get("expires_s", 0.0))
        if (later := deadline(values, max(start, due_at(job, at)), at)) is not None:
            later = max(later, row.expires_at or later)
            if seconds and row.id in self._dependencies.held:
                seconds, later = max(seconds, (later - start).total_seconds()), None
            if seconds:
                self._rows.expires_s[row.id] = seconds
        self._rows.write(row, expires_at=later)


def _merged(row: JobRow, job: NewJob) -> tuple[str, str | None]:
    added = json.loads(job.payload)
    whole = merged(json.loads(row.payload or "{}"), added, parse_notes(job._payload_notes).merge_rules or {})
    return json.dumps(whole), merged_notes(row._payload_notes, job._payload_notes, added, whole)


def deadline(values: dict[str, Any], due: datetime, at: datetime) -> datetime | None:
    """Returns the deadline of a new job with these values that is due at this time."""
    start = at if due == NEVER else max(due, at)
    return after(start, values["expires_s"]) if "expires_s" in values else values.get("expires_at")


def due_at(job: NewJob, at: datetime) -> datetime:
    """Returns the start time that a new job asks for."""
    return after(at, job.delay_s or 0.0) if job.run_after is None else job.run_after
