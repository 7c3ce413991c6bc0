"""Dependencies in memory: the jobs that a job waits for, in a join or because it was enqueued `after` them.

Each dependent has its own copy of the outcome of every job that it waits for or has spawned, so retention cannot take
the outcome away.
"""

from collections.abc import Iterable
from datetime import datetime
from itertools import compress, pairwise

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.arguments.metadata import shared_trace
from rota.queue.job import ENDED, JobRow, NewJob, OnDuplicate, State
from rota.queue.memory.placeholders import Placeholder, end_placeholder
from rota.queue.memory.rows import MemoryRows
from rota.queue.placeholders import stopped_waiting
from rota.queue.steps import NEVER, Dependency


class MemoryDependencies:
    """Keeps the copied outcomes, and holds back the jobs whose `after` is not complete.

    Attributes:
        held: For each job that is held back, the `run_after` that it gets when its `after` is complete.
        placeholders: The jobs through which batches wait for the holders of keys.
        root_causes: For each job that has ended with a dependency, the job whose failure began that.
        key_outcomes: The deleted jobs whose keys still give their ids to duplicates.
        deleted_dependents: For each job, the deleted jobs that had ended because of it.
    """

    def __init__(self, rows: MemoryRows) -> None:
        self._rows = rows
        self._copies: dict[JobId, dict[JobId, Dependency]] = {}
        self._ends: dict[JobId, dict[JobId, tuple[datetime, int]]] = {}
        """The time and the `Step.arrival` of the outcomes that each dependent has copied."""
        self._dependents: dict[JobId, set[JobId]] = {}
        self._after: dict[JobId, dict[JobId, bool]] = {}
        """The jobs of each `after`, and whether their failure cancels the dependent."""
        self.held: dict[JobId, datetime] = {}
        self.placeholders: dict[JobId, Placeholder] = {}
        self.root_causes: dict[JobId, JobId] = {}
        self.key_outcomes: dict[JobId, JobRow] = {}
        self.deleted_dependents: dict[JobId, dict[JobId, JobRow]] = {}

    # Copies of outcomes

    def unknown(self, dependent: JobId | None, jobs: Iterable[JobId]) -> JobId | None:
        """Returns the first of `jobs` that does not exist, and of whose outcome `dependent` has no copy."""
        copies = {} if dependent is None else self._copies.get(dependent, {})
        for job_id in jobs:
            if job_id not in copies and self.find(job_id) is None:
                return job_id
        return None

    def add(self, dependent: JobId, jobs: Iterable[JobId]) -> None:
        """Makes `dependent` receive the outcomes of `jobs`."""
        for job_id in jobs:
            row = self.find(job_id)
            if row is not None:
                self._copies.setdefault(dependent, {})[job_id] = self._outcome(row, dependent)
                self._dependents.setdefault(job_id, set()).add(dependent)
                if row.finished_at is not None:
                    self._ends.setdefault(dependent, {}).setdefault(job_id, (row.finished_at, 0))

    def find(self, job_id: JobId) -> JobRow | None:
        """Returns a job, or what its key has kept of it."""
        return self._rows.find(job_id) or self.key_outcomes.get(job_id)

    def dependents(self, job_id: JobId) -> list[JobId]:
        """Returns the jobs that receive the outcome of this one."""
        return sorted(self._dependents.get(job_id, ()))

    def outcomes(self, dependent: JobId, jobs: Iterable[JobId]) -> list[Dependency]:
        """Returns the copies that `dependent` has of the outcomes of `jobs`."""
        return [self._copies[dependent][job_id] for job_id in jobs]

    def last_end(self, dependent: JobId, jobs: Iterable[JobId]) -> tuple[datetime | None, int]:
        """Returns the time and the `Step.arrival` of the last outcome among `jobs`, which have all ended."""
        return max((self._ends[dependent][job_id] for job_id in jobs), default=(None, 0))

    def copy_outcome(self, row: JobRow) -> list[JobId]:
        """Updates the copies of a job that has ended or was retried, and returns its dependents."""
        dependents = self.dependents(row.id)
        for dependent in dependents:
            self._copies[dependent][row.id] = self._outcome(row, dependent)
            if row.finished_at is not None:
                self._ends.setdefault(dependent, {})[row.id] = row.finished_at, next(self._rows.arrivals)
        return dependents

    def delete_job(self, job_id: JobId) -> None:
        """Deletes the copies that a job has. The copies of its own outcome stay."""
        for other in self._copies.pop(job_id, ()):
            self._dependents.get(other, set()).discard(job_id)
        self._dependents.pop(job_id, None)
        self._ends.pop(job_id, None)
        self._after.pop(job_id, None)
        self.held.pop(job_id, None)
        self.placeholders.pop(job_id, None)
        self.root_causes.pop(job_id, None)
        self.deleted_dependents.pop(job_id, None)

    # Placeholders

    def hold_placeholder(self, job_id: JobId, holder: JobId, at: datetime) -> None:
        """Makes a new job of a batch end as the holder of its key does, instead of running."""
        self.placeholders[job_id] = Placeholder(holder)
        if self.find(holder) is None:
            error = f"Job {holder}, which holds its key, has been deleted, and its outcome is unknown"
            self._copies[job_id] = {holder: Dependency(holder, self._rows.open[job_id].kind, State.FAILED, error=error)}
        self._wait_for_holder(job_id)
        self.settle(job_id, at)

    def _wait_for_holder(self, job_id: JobId) -> None:
        holder = self._rows.stand_ins[job_id] = self.placeholders[job_id].holder
        self.add(job_id, [holder])
        self.hold(job_id)

    def fail_placeholder(self, job_id: JobId, cause: str, at: datetime) -> JobRow | None:
        """Fails a placeholder whose wait may never end, and returns it unless it has ended before."""
        row = self._rows.open.get(job_id)
        if row is None:
            return None
        error = stopped_waiting(self._copies[job_id][self.placeholders[job_id].holder], cause)
        self.placeholders[job_id].repeats_since = None
        due = self.held.pop(job_id)
        return self._rows.write(row, state=State.FAILED, last_error=error, run_after=due, finished_at=at)

    def _settle_placeholder(self, row: JobRow, at: datetime) -> JobRow | None:
        outcome = self._copies[row.id][self.placeholders[row.id].holder]
        if outcome.state is None:
            return None
        holder = self.find(outcome.id)
        tenant = None if holder is None else holder.tenant
        return end_placeholder(self._rows, row, outcome, tenant, due=self.held.pop(row.id), at=at)

    # `after`

    def after(self, job_id: JobId) -> list[Dependency]:
        """Returns the jobs of a job's `after` in order, or the duplicate that it waits for."""
        twin = self._rows.stand_ins.get(job_id)
        jobs = [twin] if twin else list(self._after.get(job_id, ()))
        return [structs.replace(one, result=None) for one in self.outcomes(job_id, jobs)]

    def cancelling(self, job_id: JobId) -> list[JobId]:
        """Returns the jobs of a job's `after` that have ended without success, and so cancel it."""
        jobs = [other for other, cancels in self._after.get(job_id, {}).items() if cancels]
        return [one.id for one in self.outcomes(job_id, jobs) if one.state not in (None, State.DONE)]

    def cancelled_by(self, job_id: JobId) -> list[JobId]:
        """Returns the jobs whose `cancelled_with` includes this one."""
        if job_id not in self._rows.dependents_deadlines:
            return []
        return [other for other, cancels in self._after[job_id].items() if cancels]

    def cancelled_with(self, job_id: JobId) -> list[JobId]:
        """Returns the jobs that Rota has cancelled because they were to run after this one."""
        others = sorted(self._dependents.get(job_id, ()))
        cancelled = [other for other in others if other in self._rows.dependents_deadlines]
        return [other for other in cancelled if self._after[other].get(job_id)]

    def would_end_with(self, job_id: JobId) -> list[JobRow]:
        """Returns the open jobs that are cancelled if this one is: those that run after it, and its duplicates."""
        waiting = [other for other in self.dependents(job_id) if other in self.held and other in self._rows.open]
        duplicates = self.placeholders.keys() | self._rows.stand_ins.keys()
        return [self._rows.open[other] for other in waiting if other in duplicates or self._after[other].get(job_id)]

    def is_awaited(self, job_id: JobId) -> bool:
        """Returns whether another job has spawned this one, joins it or runs after it."""
        return any(job_id != self._rows.stand_ins.get(other) for other in self._dependents.get(job_id, ()))

    def depends_on(self, dependent: JobId, job_id: JobId) -> bool:
        """Returns whether one job depends on another, directly or through further dependencies and order keys."""
        # The sort is stable, so the jobs of each key stay in the order of their turns.
        ordered = sorted(self._rows.in_order(), key=lambda row: row.order_key or "")
        next_in_order = {one.id: other.id for one, other in pairwise(ordered) if one.order_key == other.order_key}
        seen: set[JobId] = set()
        unseen = list(self._dependents.get(job_id, ()))
        while unseen:
            waiting = unseen.pop()
            if waiting in seen or waiting not in self._rows.open:
                continue
            seen.add(waiting)
            unseen += self._dependents.get(waiting, ())
            unseen += self._rows.serial_followers(waiting)
            if waiting in next_in_order:
                unseen.append(next_in_order[waiting])
        return dependent in seen

    def runs_after(self, job_id: JobId, job: NewJob) -> bool:
        """Returns whether a job starts only once the `after` of the new `job` allows it."""
        own_after = self._after.get(job_id, {})
        needs_success = not job.runs_after_failure
        for other in job.after:
            if own_after.get(other) == needs_success:
                continue  # It waits for that job in the same way.
            ended = self._rows.ended.get(other)
            if ended is None or (needs_success and ended.state is not State.DONE):
                return False
        return True

    def hold_new(self, job_id: JobId, job: NewJob, at: datetime) -> None:
        """Holds back a new job until the jobs of its `after` have ended, or cancels it if one has already failed."""
        self._after[job_id] = dict.fromkeys(job.after, not job.runs_after_failure)
        self.add(job_id, self._after[job_id])
        self.hold(job_id)
        self.settle(job_id, at)

    def hold(self, job_id: JobId) -> None:
        """Holds back a queued job."""
        row = self._rows.open[job_id]
        self.held[job_id] = row.run_after
        # A deadline that was given as a duration counts only from the time at which the job may start.
        expires_at = None if job_id in self._rows.expires_s else row.expires_at
        self._rows.write(row, run_after=NEVER, expires_at=expires_at)

    def settle(self, job_id: JobId, at: datetime) -> JobRow | None:
        """Lets a held job start if its `after` is complete. Returns it if it ends instead."""
        row = self._rows.open.get(job_id)
        if row is None or job_id not in self.held:
            return None
        if job_id in self.placeholders:
            return self._settle_placeholder(row, at)
        if job_id in self._rows.stand_ins:
            twin = self._rows.ended.get(self._rows.stand_ins[job_id])
            if twin is None:
                return None
            return self._end_with_duplicate(row, twin, at)
        outcomes = self.after(job_id)
        cancelling = compress(outcomes, self._after[job_id].values())
        failed = next((one for one in cancelling if one.state not in (None, State.DONE)), None)
        if failed is not None:
            reason = f"It was to run after {failed.label}, which ended as {failed.state}"
            self._rows.dependents_deadlines[job_id] = row.expires_at, self._rows.expires_s.get(job_id)
            self.root_causes[job_id] = self.root_causes.get(failed.id, failed.id)
            own_time = self.held[job_id]
            return self._rows.write(row, state=State.CANCELLED, finished_at=at, last_error=reason, run_after=own_time)
        if all(one.state is not None for one in outcomes):
            start = max(at, self.held.pop(job_id))
            self._rows.write(row, run_after=start, expires_at=self._rows.deadline_from(row, start))
            self._rows.wake([row.kind], at)
        return None

    def _end_with_duplicate(self, row: JobRow, twin: JobRow, at: datetime) -> JobRow:
        """Ends a job with the outcome of the duplicate that has done its work."""
        if twin.state is State.DONE:
            error = row.last_error
        elif twin.tenant in (None, row.tenant):
            error = twin.last_error
        else:
            error = f"Its duplicate, a job of another tenant, ended as {twin.state}"
        way, _ = self._rows.last_enqueues.get(row.id, (None, row.id))
        keeps_payload = twin.state is State.DONE or way is OnDuplicate.KEEP
        newest = row if keeps_payload else twin
        tenant = row.tenant if row.tenant == twin.tenant else None
        return self._rows.write(
            row,
            state=twin.state,
            result=twin.result,
            _result_notes=twin._result_notes,
            last_error=error,
            progress=self._rows.progress_for(row, newest.payload),
            payload=newest.payload,
            _payload_notes=newest._payload_notes,
            tenant=tenant,
            trace=row.trace if tenant == row.tenant else shared_trace(row.trace, twin.trace),
            dedupe_key=twin.dedupe_key,
            dedupe_scope=twin.dedupe_scope,
            run_after=self.held.pop(row.id),
            started_at=twin.started_at or row.started_at,
            finished_at=at,
        )

    def job_retried(self, row: JobRow) -> None:
        """Reopens the copies of a retried job's outcome. If it has never started, its `after` applies again."""
        self.copy_outcome(row)
        self.held.pop(row.id, None)
        self.root_causes.pop(row.id, None)
        if row.id in self.placeholders:
            self._wait_for_holder(row.id)
        elif row.id in self._after and row.lease_epoch == 0:
            self.hold(row.id)

    def run_after(self, row: JobRow) -> datetime:
        """Returns a queued job's own due time, which for a held job is not that of its row."""
        return self.held.get(row.id, row.run_after)

    def reschedule(self, job_id: JobId, run_after: datetime) -> datetime:
        """Changes a queued job's own due time, and returns the `run_after` for its row."""
        if job_id not in self.held:
            return run_after
        self.held[job_id] = run_after
        return NEVER

    def _outcome(self, row: JobRow, dependent: JobId) -> Dependency:
        waiting = self._rows.find(dependent)
        own_tenant = None if waiting is None else waiting.tenant
        other_tenant = row.tenant not in (None, own_tenant)
        if row.state not in ENDED:
            return Dependency(row.id, row.kind, other_tenant=other_tenant)
        error = None if row.state is State.DONE else row.last_error
        return Dependency(row.id, row.kind, row.state, row.result, error, other_tenant, row._result_notes)
