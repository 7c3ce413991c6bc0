"""Enqueueing in memory: the equivalent of the SQL function `rota.add_jobs`, with its validation and unique keys."""

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import Any

from msgspec import structs

from rota.errors import EnqueueError
from rota.model.ids import JobId
from rota.model.stored_options import COLUMNS, TIMEOUT_S_MAX, TIMEOUT_S_MIN
from rota.queue.arguments.validation import DELAY_S_MAX
from rota.queue.job import Dedupe, Enqueued, FoundJob, JobRow, NewJob, OnDuplicate, Scope, State
from rota.queue.key_sharing import KeyInUse, KeyUser, key_in_use
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.duplicates import MemoryDuplicates, after_duplicate, deadline, due_at
from rota.queue.memory.placeholders import placeholder_for
from rota.queue.memory.rows import LastRun, MemoryRows, after
from rota.queue.new_job import values_of


class MemoryEnqueue:
    """Adds jobs, and keeps the windows of throttle keys."""

    def __init__(self, rows: MemoryRows, dependencies: MemoryDependencies) -> None:
        self._dependencies = dependencies
        self._rows = rows
        self.duplicates = MemoryDuplicates(rows, dependencies)
        self.throttled: dict[str, tuple[JobId, datetime]] = {}
        self.key_owners: dict[tuple[Scope, str], KeyUser] = {}
        """The job that each forever or throttle key was last given to, as it was enqueued."""
        self.on_added: Callable[[JobId, datetime], None] = lambda _job_id, _at: None
        """Called with each new job, except that of an `on_failure`."""
        self.on_replacing: Callable[[JobId, datetime], None] = lambda _job_id, _at: None
        """Called with the job that holds a replace key with `cancel_running` after an enqueue."""

    def enqueue(self, job: NewJob, *, now: datetime | None = None) -> Enqueued:
        """Adds one job. Raises `EnqueueError` if the database would reject it."""
        return self.enqueue_many([job], now=now)[0]

    def enqueue_many(self, jobs: Sequence[NewJob], *, now: datetime | None = None) -> list[Enqueued]:
        """Adds jobs atomically, and returns one result for each, in the order of `jobs`."""
        at = self._rows.time(now)
        added = self._add_all(jobs, at)
        for job, result in zip(jobs, added, strict=True):
            if job.dedupe is not None and job.dedupe.cancel_running:
                self.on_replacing(result.id, at)
            if result.created:
                self.on_added(result.id, at)
        return added

    def _add_all(self, jobs: Sequence[NewJob], at: datetime) -> list[Enqueued]:
        self.validate(jobs, at)
        ids = self._rows.new_ids(len(jobs), at)
        added = [self._add(job, job_id, at) for job, job_id in zip(jobs, ids, strict=True)]
        for job, job_id, result in zip(jobs, ids, added, strict=True):
            if job.batch_id is not None and not result.created:
                self._insert(placeholder_for(job), job_id, at)
                self._dependencies.hold_placeholder(job_id, result.id, at)
        self._rows.wake([job.kind for job in jobs if due_at(job, at) <= at and not job.after], at)
        return added

    def enqueue_on_failure(self, job: NewJob, failed: JobRow, at: datetime) -> None:
        """Adds the `on_failure` job of a job, whose tenant has the same origin."""
        (added,) = self._add_all([structs.replace(job, _tenant_from=self._rows.tenant_from.get(failed.id))], at)
        run = self._rows.last_runs.get(failed.id, LastRun())
        self._rows.last_runs[failed.id] = LastRun(run.failed_step, (*run.undo_jobs, added.id))

    def validate(self, jobs: Sequence[NewJob], at: datetime, *, ending: JobId | None = None) -> None:
        """Raises `EnqueueError` or `PayloadError` if the database would reject a job, once `ending` has ended."""
        for number, job in enumerate(jobs, 1):
            error = _validation_error(job) or self._after_error(job)
            if error is not None:
                raise KeyInUse(f"rota: job {number} of this enqueue {error}")
        self._check_tenants(jobs, at, ending)
        self.duplicates.check_merged(jobs)

    def _check_tenants(self, jobs: Sequence[NewJob], at: datetime, ending: JobId | None) -> None:
        users: dict[tuple[Scope, str], KeyUser | None] = {}  # Each is the key's job after the earlier ones of `jobs`.
        for number, job in enumerate(jobs, 1):
            if job.dedupe is None:
                continue
            key, new = (job.dedupe.scope, job.dedupe.key), KeyUser.of(job)
            user = users.get(key) or self._user_of(job.dedupe, at, ending) or new
            if not user.can_share(new):
                error = key_in_use(job.dedupe.key, job.tenant)
                raise EnqueueError(f"rota: job {number} of this enqueue {error}")
            users[key] = after_duplicate(user, job) if user is not new else new

    def _user_of(self, dedupe: Dedupe, at: datetime, ending: JobId | None) -> KeyUser | None:
        """Returns the job that holds a key, or else one that a new job with the key would have to wait for."""
        holder = self.key_holder(dedupe, at)
        if dedupe.scope in (Scope.FOREVER, Scope.THROTTLE):
            return None if holder is None else self.key_owners[dedupe.scope, dedupe.key]
        if holder is not None:
            return None if holder == ending else self._rows.key_user(self._rows.open[holder])
        line = self._rows.of_serial_key(f"{dedupe.scope}:{dedupe.key}")
        return self._rows.key_user(line[-1]) if line else None

    def _after_error(self, job: NewJob) -> str | None:
        unknown = self._dependencies.unknown(None, job.after)
        if unknown is None:
            return None
        return f"is to run after the job {unknown}, which does not exist in this database"

    def _add(self, job: NewJob, job_id: JobId, at: datetime) -> Enqueued:
        if job.run_after is not None:
            self._rows.on_run_after(job.run_after)
        if job.dedupe is not None:
            holder_id = self.key_holder(job.dedupe, at)
            if holder_id is not None:
                holder = self._rows.open.get(holder_id)
                if holder is None:
                    return Enqueued(holder_id, created=False)  # Some keys outlive their job.
                way = job.dedupe.twin
                if job.dedupe.scope is Scope.QUEUED and not self.duplicates.can_stand_in(holder, job, way, job_id):
                    # The holder cannot do the work of the new job, which gets the key instead.
                    self._rows.write(holder, dedupe_key=None, dedupe_scope=None)
                elif not self.duplicates.leaves_open_key(holder):
                    self.duplicates.apply(holder, job, job.dedupe, job_id, at)
                    return Enqueued(holder_id, created=False)
            self._store_key(job_id, job.dedupe, at)
            if job.dedupe.scope in (Scope.FOREVER, Scope.THROTTLE):
                self.key_owners[job.dedupe.scope, job.dedupe.key] = KeyUser.of(job)
        self._insert(job, job_id, at)
        if job._tenant_from is not None:
            self._rows.tenant_from[job_id] = job._tenant_from
        if job.after:
            self._dependencies.hold_new(job_id, job, at)
        return Enqueued(job_id, created=True)

    def _store_key(self, job_id: JobId, dedupe: Dedupe, at: datetime) -> None:
        self._rows.note_key(job_id, dedupe, job_id)
        serial_key = f"{dedupe.scope}:{dedupe.key}"
        if dedupe.scope is Scope.QUEUED or (dedupe.scope is Scope.OPEN and self._rows.of_serial_key(serial_key)):
            self._rows.set_serial_key(job_id, serial_key)
        elif dedupe.scope is Scope.FOREVER:
            self._rows.forever[dedupe.key] = job_id
        elif dedupe.scope is Scope.THROTTLE:
            self.throttled[dedupe.key] = (job_id, after(at, dedupe.window_s or 0.0))

    def _insert(self, job: NewJob, job_id: JobId, at: datetime) -> None:
        values = values_of(job)
        due = due_at(job, at)
        values["priority"] = job.priority or 0
        values["dedupe_scope"] = None if job.dedupe is None else job.dedupe.scope
        values["run_after"] = due
        values["expires_at"] = deadline(values, due, at)
        columns: dict[str, Any] = {column.name: values.get(column.name) for column in COLUMNS}
        self._rows.open[job_id] = JobRow(
            id=job_id,
            kind=job.kind,
            state=State.QUEUED,
            place="worker",
            tries=0,
            created_at=at,
            started_at=None,
            finished_at=None,
            heartbeat_at=None,
            lease_until=None,
            lease_epoch=0,
            leased_by=None,
            last_error=None,
            progress=None,
            cancel_asked_at=None,
            now=at,
            payload=job.payload,
            _payload_notes=job._payload_notes,
            batch_id=job.batch_id,
            **columns,
        )
        if "expires_s" in values:
            self._rows.expires_s[job_id] = values["expires_s"]

    def find(self, key: Dedupe, *, now: datetime | None = None) -> FoundJob | None:
        """Returns the job that holds a key, which an enqueue with that key would return."""
        job_id = self.key_holder(key, self._rows.time(now))
        if job_id is None:
            return None
        return FoundJob(job_id, (self._rows.open.get(job_id) or self.key_owners[key.scope, key.key]).tenant)

    def key_holder(self, dedupe: Dedupe, at: datetime) -> JobId | None:
        """Returns the job that currently holds this key in its scope, if any."""
        if dedupe.scope is Scope.FOREVER:
            return self._rows.forever.get(dedupe.key)
        if dedupe.scope is Scope.THROTTLE:
            job_id, until = self.throttled.get(dedupe.key, (None, at))
            return job_id if until > at else None
        rows = self._rows.open.values() if dedupe.scope is Scope.OPEN else self._rows.queued()
        for row in rows:
            if row.dedupe_key == dedupe.key and row.dedupe_scope == dedupe.scope:
                return row.id
        return None


def _validation_error(job: NewJob) -> str | None:
    """Returns the database's error text for an invalid job, or None for a valid one."""
    if not 1 <= len(job.kind) <= 200:
        return "has no usable kind: give a name of 1 to 200 characters"
    if job.max_tries is not None and not 1 <= job.max_tries <= 1000:
        return "has a max_tries outside 1 to 1000"
    if job.delay_s is not None and not 0 <= job.delay_s <= DELAY_S_MAX:
        return "has a delay_s outside 0 to 3155760000 (a hundred years)"
    if job.timeout_s is not None and not TIMEOUT_S_MIN <= job.timeout_s <= TIMEOUT_S_MAX:
        return "has a timeout_s outside 0.001 to 31536000 (a year)"
    if job.dedupe is not None:
        return _key_error(job.dedupe)
    return None


def _key_error(dedupe: Dedupe) -> str | None:
    if not 1 <= len(dedupe.key) <= 500:
        return "needs a dedupe_key of 1 to 500 characters together with a dedupe_scope"
    if dedupe.window_s is None and dedupe.scope is Scope.THROTTLE:
        return "needs a dedupe_window_s: throttle adds at most one job in so many seconds"
    if dedupe.window_s is not None and dedupe.word not in (Scope.THROTTLE, OnDuplicate.DEBOUNCE):
        return "has a dedupe_window_s, which only throttle and debounce know"
    if dedupe.window_s is not None and not 0 < dedupe.window_s <= DELAY_S_MAX:
        return "has a dedupe_window_s outside 0 to 3155760000 (a hundred years)"
    return None
