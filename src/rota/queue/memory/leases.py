"""Leases in memory: claiming, renewing, completing and releasing jobs.

Only a claim increments a job's epoch, and a write with any other epoch than the current one is ignored (fencing).
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta
from itertools import chain
from math import inf
from typing import Any, Final

from msgspec import structs

from rota.errors import RotaError
from rota.model.ids import Holder, JobId
from rota.model.lease import Lease, Renewal
from rota.queue import unknown_arguments
from rota.queue.claims.claim_cursor import MARGIN_S, ClaimCursor
from rota.queue.crashes import INTERRUPTED, NOT_REPEATED, CrashRecord
from rota.queue.failures import Failure
from rota.queue.history.tries import EndReason, TryEnd
from rota.queue.job import (
    ChunkClaim,
    ClaimedJob,
    ClaimRequest,
    Finish,
    JobRow,
    Outcome,
    Release,
    Scope,
    State,
    as_cancelled,
    as_chunk,
    as_first_try,
    failure_to_store,
)
from rota.queue.limits import Rate
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.conditions import may_start
from rota.queue.memory.duplicates import REPLACED
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.failures import MemoryFailures
from rota.queue.memory.fleet import MemoryFleet
from rota.queue.memory.history import History
from rota.queue.memory.limits import Starts, by_turns
from rota.queue.memory.rows import LastRun, MemoryRows, after
from rota.queue.memory.serial_keys import key_cycle
from rota.queue.memory.steps import MemorySteps
from rota.queue.payloads.codec import encode
from rota.queue.payloads.noted import notes_of, with_its_notes
from rota.queue.progress import are_ended, step_of, steps_before
lazy from rota.queue.memory.chunks import in_turns, ripe_chunks

PREFETCH_MARK: Final = timedelta(microseconds=1)
"""How far the heartbeat of a prefetched job precedes its claim, until its lease is first renewed."""
_REQUEUEING: Final = (Outcome.RETRY, Outcome.AGAIN)


class MemoryLeases:
    """The operations that a worker performs on jobs.

    Attributes:
        runs_until: For a cancelled job whose worker did not respond, the time until which it may still be running.
        failures: Enqueues `on_failure` jobs.
    """

    def __init__(
        self,
        rows: MemoryRows,
        enqueuer: MemoryEnqueue,
        batches: MemoryBatches,
        fleet: MemoryFleet,
        history: History,
        *,
        steps: MemorySteps,
    ) -> None:
        self._steps = steps
        self._rows = rows
        self._enqueuer = enqueuer
        self._batches = batches
        self._fleet = fleet
        self._history = history
        self._starts = Starts()
        self.failures = MemoryFailures(enqueuer)
        self.runs_until: dict[JobId, datetime] = {}

    def claim(
        self,
        asks: Sequence[ClaimRequest],
        *,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        now: datetime | None = None,
    ) -> list[ClaimedJob]:
        """Leases due jobs in queue order, skipping those before a cursor. `asks` names each kind at most once."""
        at = self._rows.time(now)
        claimed = []
        for request in asks:
            due = [row for row in self._due(request, at) if not is_before(row, marks, at)]
            claimed += [self._lease(row, request, holder, at) for row in due[: request.free]]
            for row in due[request.free : request.free + request.prefetch]:
                if _needs_slot(row, request):
                    break
                claimed.append(self._lease(row, request, holder, at))
                self._rows.write(self._rows.open[row.id], heartbeat_at=at - PREFETCH_MARK)
        return sorted(claimed, key=lambda job: job.order)

    def claim_turns(
        self,
        asks: Sequence[ClaimRequest],
        *,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        now: datetime | None = None,
    ) -> list[ClaimedJob]:
        """Like `claim`, for kinds with a fleet limit, a tenant limit, a rate limit or round-robin among tenants."""
        at = self._rows.time(now)
        claimed = []
        for request in asks:
            chosen = self._within_limits(request, marks, at)
            jobs = [self._lease(row, request, holder, at) for row in chosen]
            if request.limits.limits_concurrency:
                self._rows.counted.update(job.id for job in jobs)
            if request.limits.rate is not None:
                self._starts.add(request.kind, request.limits.rate, at, len(jobs))
            claimed += jobs
        return sorted(claimed, key=lambda job: job.order)

    def claim_chunks(
        self, request: ClaimRequest, *, holder: Holder, marks: Sequence[ClaimCursor] = (), now: datetime | None = None
    ) -> ChunkClaim:
        """Like `claim_turns`, for one chunk task. It ignores the cursors, which only save time."""
        assert request.chunking is not None, f"{request.kind} is not a chunk task"
        at = self._rows.time(now)
        limits = request.limits
        due = self._due(structs.replace(request, lowest=None), at)
        chunks, ripens_at = ripe_chunks(due, request.chunking, chunk_max=self._rows.chunk_max, at=at)
        if request.lowest is not None:
            chunks = [rows for rows in chunks if rows[0].priority >= request.lowest]
        live = self._live(request.kind, at)
        if limits.by_turns:
            tenants = Counter(row.tenant or "" for row in live)
            chunks = in_turns(chunks, after=request.after, tenant_limit=limits.tenant, live=tenants)

        claimed = []
        for number, rows in enumerate(chunks[: self._capacity(request, live, at) + request.prefetch]):
            is_prefetched = number >= request.free
            if is_prefetched and (len(rows) < request.chunking.size or any(_needs_slot(row, request) for row in rows)):
                break
            jobs = [self._lease(row, request, holder, at) for row in rows]
            for job in jobs if is_prefetched else ():
                self._rows.write(self._rows.open[job.id], heartbeat_at=at - PREFETCH_MARK)
            leases = tuple(job.lease for job in jobs)
            self._rows.chunks.update({job.id: leases for job in jobs})
            if limits.limits_concurrency:
                self._rows.counted.update(job.id for job in jobs)
            claimed.append(as_chunk(jobs))
        if limits.rate is not None:
            self._starts.add(request.kind, limits.rate, at, len(claimed))
        ripens_in_s = None if ripens_at is None else (ripens_at - at).total_seconds()
        return ChunkClaim(sorted(claimed, key=lambda job: job.order), ripens_in_s)

    def take_start(self, kind: str, rate: Rate, *, now: datetime | None = None) -> bool:
        """Counts one more call of a chunk task against its rate limit. Returns False if that has no room."""
        at = self._rows.time(now)
        if self._starts.capacity(kind, rate, at) <= 0:
            return False
        self._starts.add(kind, rate, at, 1)
        return True

    def _capacity(self, request: ClaimRequest, live: Sequence[JobRow], at: datetime) -> int:
        """Returns how many calls may start, by the free slots and the kind's fleet and rate limits."""
        limits = request.limits
        capacity = request.free
        if limits.fleet is not None:
            capacity = min(capacity, limits.fleet - len(live))
        if limits.rate is not None:
            capacity = min(capacity, self._starts.capacity(request.kind, limits.rate, at))
        return max(capacity, 0)

    def _within_limits(self, request: ClaimRequest, marks: Sequence[ClaimCursor], at: datetime) -> list[JobRow]:
        """Chooses the due jobs that the limits of their kind allow to start."""
        limits = request.limits
        live = self._live(request.kind, at)
        capacity = self._capacity(request, live, at)
        due = [row for row in self._due(request, at) if not is_before(row, marks, at, by_turns=limits.by_turns)]
        if limits.by_turns:
            tenants = Counter(row.tenant or "" for row in live)
            exempt = self._awaited(live, limits.tenant) | {row.id for row in due if self._fleet.passes_pause(row)}
            due = by_turns(
                due, capacity=capacity, after=request.after, tenant_limit=limits.tenant, live=tenants, exempt=exempt
            )
        return due[:capacity]

    def record_start(self, lease: Lease, *, once: bool = False, solo: bool = False) -> bool:
        """Records that a handler is about to be called, and returns whether it may be."""
        row = self._rows.leased(lease)
        if row is None or row.started_at is None:
            return False
        record = self._rows.crashes[row.id]
        if record.once_epoch not in (None, lease.epoch):
            return False  # An earlier run has used its only start.
        record.once_epoch = lease.epoch if once else None
        record.solo_epoch = lease.epoch if solo else None
        if once:
            self._rows.write(row, tries=1 + record.redeliveries, max_tries=1 + record.redeliveries)
        return True

    def unstart(self, leases: Iterable[Lease], *, per_s: float) -> list[JobId]:
        """Refunds the rate limit for jobs that were claimed but never started, once each, and returns their ids.

        The start of a chunk is refunded with the last of its jobs, if all of them are given.
        """
        refunded: list[JobId] = []
        for lease in sorted(leases):
            row = self._rows.leased(lease)
            if row is not None and row.started_at is not None:
                others = {one.job_id for one in self._rows.chunks.get(row.id, ())} - {row.id}
                if per_s and others.issubset(refunded):
                    self._starts.refund(row.kind, Rate(1, per_s), row.started_at)
                self._rows.write(row, started_at=None)
                self._rows.crashes[row.id].once_epoch = None
                refunded.append(row.id)
        return refunded

    def renew(self, renewals: Iterable[Renewal], *, now: datetime | None = None) -> dict[JobId, bool]:
        """Extends leases. Returns, for each lease that is still valid, whether cancellation of its job was
        requested.
        """
        at = self._rows.time(now)
        renewed = {}
        for renewal in renewals:
            row = self._rows.leased(renewal.lease)
            if row is not None and row.lease_until is not None and row.lease_until > at:
                reported = None if self._lacks_steps(row, steps_before(renewal.progress)) else renewal.progress
                progress = row.progress if reported is None else encode(reported)
                self._rows.note_progress(row.id, step_of(reported))
                self._rows.write(row, lease_until=after(at, renewal.lease_s), heartbeat_at=at, progress=progress)
                renewed[row.id] = row.cancel_asked_at is not None
        return renewed

    def _lacks_steps(self, row: JobRow, bitmap: bytes | None) -> bool:
        return bitmap is not None and not are_ended(bitmap, self._steps.load(row.id).steps)

    def _with_valid_progress[W: (Finish, Release)](self, row: JobRow, write: W) -> W:
        """Removes progress that has followed a lost step."""
        if self._lacks_steps(row, write.progress_after):
            return structs.replace(write, progress=None, progress_step=None)
        return write

    def finish(self, finishes: Iterable[Finish], *, now: datetime | None = None) -> dict[JobId, State]:
        """Records the outcomes of tries and returns the new states. A job is omitted if its lease was not valid."""
        at = self._rows.time(now)
        written = {}
        for finish in sorted(finishes, key=lambda finish: finish.lease):
            row = self._rows.leased(finish.lease)
            if row is not None:
                written[row.id] = self._finish_one(row, self._with_valid_progress(row, finish), at)
        return written

    def _finish_one(self, row: JobRow, requested: Finish, at: datetime) -> State:
        finish = requested
        if requested.follow_ups and row.cancel_asked_at is not None:
            finish = as_cancelled(requested)
        self._enqueuer.validate(finish.follow_ups, at, ending=None if finish.outcome in _REQUEUEING else row.id)
        self._rows.note_progress(row.id, finish.progress_step)
        finish, row = self._after_progress(finish, row)
        row = self._after_redelivery(finish, row)

        next_runs = []
        if finish.outcome in _REQUEUEING:
            if self._fail_if_started_once(row, finish.progress, at):
                return State.FAILED
            state = self._state_after_requeue(row)
            if self._enqueuer.duplicates.ends_repetition(row, finish):
                state = State.CANCELLED
                finish = structs.replace(finish, error=REPLACED)
        else:
            state = State(finish.outcome)
            if requested.follows is not None:
                next_runs = self._fleet.runs_after(requested.follows, ends=row.id, at=at)

        failure = failure_to_store(finish)
        self._record_finished_try(row, finish, failure, at)
        if state is State.QUEUED:
            self._requeue_finished(row, finish, at)
        else:
            self._end_finished(row, finish, state, at)

        if state is State.FAILED and failure is not None:
            self.failures.job_failed(row, failure, error=_coalesce(finish.error, row.last_error), at=at)
        for put in next_runs:
            self._fleet.put_pass(put, now=at)
        if finish.follow_ups and finish.outcome in (Outcome.DONE, Outcome.AGAIN):
            self._enqueuer.enqueue_many(finish.follow_ups, now=at)
        return state

    def _record_finished_try(self, row: JobRow, finish: Finish, failure: Failure | None, at: datetime) -> None:
        """Adds a try to the history, unless it asks for another run or the job has succeeded in its first run."""
        succeeded_at_once = finish.outcome is Outcome.DONE and row.lease_epoch <= 1
        if finish.outcome is not Outcome.AGAIN and not succeeded_at_once:
            how = finish.how or TryEnd(finish.outcome)
            self._history.record_try(row, ended=how, error=finish.error, ended_at=at, failure=failure)
        if finish.outcome in _REQUEUEING:
            self._history.trim_tries(row)

    def _requeue_finished(self, row: JobRow, finish: Finish, at: datetime) -> None:
        """Requeues a job for a retry, or for another run, which starts without steps, tries and error."""
        again = finish.outcome is Outcome.AGAIN
        progress = _coalesce(finish.progress, row.progress)
        if again:
            self._batches.holder_repeats(row, at)
            self._steps.clear_for_again(row.id)
            self._rows.again_progress[row.id] = progress
            self._rows.crashes.pop(row.id, None)
            self._rows.chunk_max.pop(row.id, None)
            tries = 0
            error = None
        else:
            tries = row.tries
            error = _coalesce(finish.error, row.last_error)
        notes = notes_of(finish.payload) if finish.payload else row._payload_notes
        self._requeue(
            row,
            at,
            finish,
            again=again,
            run_after=after(at, finish.wait_s),
            last_error=error,
            progress=progress,
            tries=tries,
            queue=finish.queue or row.queue,
            payload=str(finish.payload or row.payload),
            _payload_notes=notes,
        )

    def _end_finished(self, row: JobRow, finish: Finish, state: State, at: datetime) -> None:
        # A job that has asked to be requeued also ends here, if it was cancelled or a duplicate is its next run.
        returned = None if finish.outcome in _REQUEUEING else finish.result
        result, notes = with_its_notes(returned)
        error = _coalesce(finish.error, row.last_error)
        progress = _coalesce(finish.progress, row.progress)
        self._rows.last_runs[row.id] = LastRun(finish.failed_step, finish.undo_jobs)
        self._batches.end_job(row, state, at, last_error=error, progress=progress, result=result, _result_notes=notes)

    def release(self, releases: Iterable[Release], *, now: datetime | None = None) -> dict[JobId, State]:
        """Requeues jobs without counting their tries. The result is that of `finish`."""
        at = self._rows.time(now)
        ordered = sorted(releases, key=lambda release: release.lease)
        ordered, over = unknown_arguments.after_waiting(ordered, self._time_unknown(ordered, at))
        written = self.finish(over, now=at)
        for per_s in {one.unstart_s for one in ordered if one.unstart_s is not None}:
            self.unstart([one.lease for one in ordered if one.unstart_s == per_s], per_s=per_s)
        for release in ordered:
            row = self._rows.leased(release.lease)
            if row is not None:
                written[row.id] = self._release_one(row, self._with_valid_progress(row, release), at)
        return written

    def _time_unknown(self, releases: Sequence[Release], at: datetime) -> dict[JobId, float]:
        """Returns how long each job with an unknown argument has waited for a worker that knows it."""
        return {
            one.lease.job_id: (at - self._rows.unknown_since.setdefault(one.lease.job_id, at)).total_seconds()
            for one in releases
            if one.end_reason is EndReason.UNKNOWN_ARGUMENT and self._rows.leased(one.lease) is not None
        }

    def _release_one(self, row: JobRow, release: Release, at: datetime) -> State:
        self._rows.note_progress(row.id, release.progress_step)
        if self._fail_if_started_once(row, release.progress, at):
            return State.FAILED
        if self._steps.has_progressed(release.lease):
            row = self._reset_counts(row)
        if release.how in (TryEnd.SNOOZED, TryEnd.YIELDED, TryEnd.SUSPENDED):
            self._rows.crashes.pop(row.id, None)

        state = self._state_after_requeue(row)
        tries = max(row.tries - 1, 0)
        error = _coalesce(release.reason, row.last_error)
        progress = _coalesce(release.progress, row.progress)
        how = release.how or TryEnd.GIVEN_BACK
        self._history.record_try(row, ended=how, error=release.reason, ended_at=at, failure=release.failure)
        self._history.trim_tries(row)
        if state is not State.QUEUED:
            self._batches.end_job(row, state, at, tries=tries, last_error=error, progress=progress)
            return state

        if release.chunk_max is not None:
            self._rows.chunk_max[row.id] = release.chunk_max
        # It is due after its delay or when one of its steps can continue, whichever comes first.
        due_times = []
        if release.wait_s is not None:
            due_times.append(after(at, release.wait_s))
        if release.waits_for:
            due_times.append(self._steps.suspend(row.id, release.waits_for, at))
        run_after = min(due_times, default=row.run_after)
        self._requeue(row, at, run_after=run_after, tries=tries, last_error=error, progress=progress)
        if release.waits_for:
            self._batches.break_cycles(row.id, at)
        return state

    def await_result(self, running: JobId, awaited: JobId, *, has_timeout: bool = False) -> None:
        """Records that a running job waits for the result of another, so that their tenant's limit cannot deadlock.

        Raises:
            RotaError: The wait could never end, because of a unique key.
        """
        cycle = key_cycle(self._rows, running, [awaited], self._steps.awaited_by, self._rows.clock())
        if cycle is not None and not has_timeout:
            raise RotaError(f"Cannot wait for the result of job {awaited}: {cycle}.")
        if awaited in self._rows.tenant_from or (running in self._rows.serial_keys and not has_timeout):
            self._rows.awaited_results[running].add(awaited)

    def is_stalled(self, row: JobRow, at: datetime) -> bool:
        """Returns whether no worker can start a job now, like the SQL function `stalled_labels`."""
        limits = self._fleet.limits_for(row)
        if limits is None:
            return True
        live = self._live(row.kind, at)
        if len(live) >= limits.get("fleet", inf):
            return True
        of_tenant = sum(other.tenant == row.tenant for other in live)
        if row.tenant and of_tenant >= limits.get("tenant", inf):
            return True
        if "rate_s" not in limits:
            return False
        rate = Rate(limits["rate_count"], limits["rate_s"])
        return self._starts.capacity(row.kind, rate, at) <= 0

    def _awaited(self, live: Sequence[JobRow], tenant_limit: int | None) -> set[JobId]:
        """Returns one awaited job of each tenant whose running jobs fill its limit and all wait for results."""
        if tenant_limit is None:
            return set()
        by_tenant: dict[str | None, list[JobRow]] = {}
        for row in live:
            by_tenant.setdefault(row.tenant, []).append(row)
        chosen = set()
        for running in by_tenant.values():
            awaited = [self._awaited_by(row) for row in running]
            if len(running) >= tenant_limit and all(awaited):
                # A queued job comes before a running one.
                first = min(chain.from_iterable(awaited), key=lambda job: (job.state is State.LEASED, job.run_after))
                chosen.add(first.id)
        return chosen

    def _awaited_by(self, row: JobRow) -> list[JobRow]:
        """Returns the open jobs of its own kind and tenant whose results a job has waited for."""
        awaited = []
        for job_id in self._rows.awaited_results.get(row.id, ()):
            job = self._rows.open.get(job_id)
            if (
                job is not None
                and job_id in self._rows.tenant_from
                and job.kind == row.kind
                and job.tenant == row.tenant
            ):
                awaited.append(job)
        return awaited

    def _due(self, request: ClaimRequest, at: datetime) -> list[JobRow]:
        """Returns the jobs that a claim may take, in queue order."""
        of_kind = [row for row in self._fleet.unpaused(at) if row.kind == request.kind]
        due = [row for row in of_kind if row.run_after <= at and may_start(self._rows, row, at)]
        if request.lowest is not None:
            due = [row for row in due if row.priority >= request.lowest]
        # Two jobs of one serial key may be free to start, but the first claim takes the turn.
        first: dict[str | JobId, JobRow] = {}
        for row in sorted(due, key=_queue_order):
            first.setdefault(self._rows.serial_keys.get(row.id, row.id), row)
        return list(first.values())

    def _lease(self, row: JobRow, request: ClaimRequest, holder: Holder, at: datetime) -> ClaimedJob:
        self._steps.resume(row.id)
        self._rows.counted.discard(row.id)
        leased = self._rows.write(
            row,
            state=State.LEASED,
            leased_by=holder,
            lease_epoch=row.lease_epoch + 1,
            lease_until=after(at, request.lease_s),
            heartbeat_at=at,
            started_at=at,
            tries=row.tries + 1,
            max_tries=_max_tries(row, request),
        )
        job = _claimed(
            leased, self._rows.crashes[row.id], self._fleet.pausing_job(row), has_steps=self._steps.has_steps(row.id)
        )
        return structs.replace(job, _payload_notes=self._rows.received_notes.get(row.id, row._payload_notes))

    def _after_progress(self, finish: Finish, row: JobRow) -> tuple[Finish, JobRow]:
        """Turns an interrupted try that has finished a step into the job's first."""
        if finish.first_try_wait_s is None or not self._steps.has_progressed(finish.lease):
            return finish, row
        return as_first_try(finish), self._reset_counts(row)

    def _reset_counts(self, row: JobRow) -> JobRow:
        """Makes the run of a leased job its first try, and forgets its crashes."""
        record = self._rows.crashes[row.id]
        record.crashes = 0
        record.solo_crashes = 0
        return self._rows.write(row, tries=min(row.tries, 1))

    def _counted(self) -> list[JobRow]:
        """Returns the running jobs that count towards a fleet or tenant limit."""
        rows = [self._rows.open[job_id] for job_id in self._rows.counted if job_id in self._rows.open]
        return [row for row in rows if row.state is State.LEASED]

    def _live(self, kind: str, at: datetime) -> list[JobRow]:
        """Returns the counted jobs of a kind whose leases have not expired, but only one of each chunk."""
        rows = [row for row in self._counted() if row.kind == kind and lease_end(row) > at]
        return list({self._rows.chunks.get(row.id, row.id): row for row in rows}.values())

    def _after_redelivery(self, finish: Finish, row: JobRow) -> JobRow:
        """Adds a try and allows another start, if the completion is a retry with a new payload."""
        if finish.outcome is not Outcome.RETRY or finish.payload is None or row.cancel_asked_at is not None:
            return row
        record = self._rows.crashes[row.id]
        record.once_epoch = None
        record.redeliveries += 1
        return self._rows.write(row, max_tries=(row.max_tries or 1) + 1)

    def _fail_if_started_once(self, row: JobRow, progress: str | None, at: datetime) -> bool:
        """Fails a job that is about to be requeued although it must not start again. Returns whether it did."""
        if self._rows.crashes[row.id].once_epoch is None or row.cancel_asked_at is not None:
            return False
        self._history.record_try(row, ended=TryEnd.STOPPED, error=NOT_REPEATED, ended_at=at, failure=INTERRUPTED)
        progress = _coalesce(progress, row.progress)
        self._batches.end_job(row, State.FAILED, at, last_error=NOT_REPEATED, progress=progress)
        self.failures.job_failed(row, INTERRUPTED, error=NOT_REPEATED, at=at)
        return True

    def _state_after_requeue(self, row: JobRow) -> State:
        return State.QUEUED if row.cancel_asked_at is None else State.CANCELLED

    def _requeue(self, row: JobRow, at: datetime, finish: Finish | None = None, **changes: Any) -> None:
        """Requeues a leased job. If a queued duplicate does its work, it waits for that."""
        twin = self._rows.queued_duplicate(row, again=changes.get("again", False))
        self._rows.chunks.pop(row.id, None)
        self._rows.requeue(row, at, **changes)
        if twin:
            self._enqueuer.duplicates.hand_over(row, twin, finish, at)


def _claimed(row: JobRow, record: CrashRecord, pausing_job: JobId | None, *, has_steps: bool) -> ClaimedJob:
    assert row.payload is not None and row.max_tries is not None, f"{row.id} is claimed incomplete"
    return ClaimedJob(
        lease=Lease(row.id, row.lease_epoch),
        kind=row.kind,
        tenant=row.tenant,
        payload=row.payload,
        priority=row.priority,
        tries=row.tries,
        max_tries=row.max_tries,
        run_after_unix=row.run_after.timestamp(),
        created_at_unix=row.created_at.timestamp(),
        dedupe_scope=row.dedupe_scope,
        progress=row.progress,
        trace=row.trace,
        timeout_s=row.timeout_s,
        crashes=record.crashes or None,
        solo_crashes=record.solo_crashes or None,
        _has_steps=has_steps or None,
        _key_stage=row.key_stage,
        _pausing_job=pausing_job,
        _queue=row.queue,
        _has_deadline=row.expires_at is not None,
    )


def is_before(row: JobRow, marks: Sequence[ClaimCursor], at: datetime, *, by_turns: bool = False) -> bool:
    """Returns whether the job is before the cursor of its kind and priority, so that a claim skips it."""
    tenant = (row.tenant or "") if by_turns else ""
    for cursor in marks:
        if (cursor.kind, cursor.priority, cursor.tenant) == (row.kind, row.priority, tenant):
            begin = after(at, -MARGIN_S - (cursor.age_s or 0.0))
            if cursor.run_after is not None:
                begin = min(begin, cursor.run_after)
            last_id = cursor.job_id.int if cursor.job_id else 0
            return (row.run_after, row.id.int) <= (begin, last_id)
    return False


def _queue_order(row: JobRow) -> tuple[int, datetime, JobId]:
    return (-row.priority, row.run_after, row.id)


def _needs_slot(row: JobRow, request: ClaimRequest) -> bool:
    """Returns whether a job may not be prefetched."""
    depends_on_start_time = row.expires_at is not None or row.key_rate_s is not None
    has_run = row.lease_epoch > 0 or row.tries > 0
    return depends_on_start_time or has_run or _max_tries(row, request) == 1 or row.dedupe_scope is Scope.QUEUED


def _max_tries(row: JobRow, request: ClaimRequest) -> int:
    """Returns the job's own `max_tries`, or else that of its kind."""
    return request.max_tries if row.max_tries is None else row.max_tries


def lease_end(row: JobRow) -> datetime:
    """Returns the time at which the lease of a running job expires."""
    assert row.lease_until is not None, f"{row.id} has no lease"
    return row.lease_until


def _coalesce(text: str | None, other: str | None) -> str | None:
    return other if text is None else text
