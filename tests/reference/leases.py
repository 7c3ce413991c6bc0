"""Shared claims, polls, and the recovery of expired leases."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import chain
from math import inf
from typing import Final

from msgspec import structs

from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.claims.claim_cursor import MARGIN_S, ClaimCursor
from rota.queue.crashes import INTERRUPTED, NOT_REPEATED
from rota.queue.failures import Failure
from rota.queue.fleet.liveness import CLOCK_AHEAD_S
from rota.queue.history.tries import TryEnd
from rota.queue.job import (
    CANCEL_GRACE_S,
    ClaimRequest,
    Finish,
    FullKind,
    JobRow,
    Poll,
    Scope,
    SharedClaim,
    State,
    Swept,
)
from rota.queue.memory.conditions import may_start
from rota.queue.memory.leases import PREFETCH_MARK, MemoryLeases, is_before, lease_end
from rota.queue.memory.rows import after
from rota.worker.claiming.capacity import at_least

SOLO_CRASHES_MAX: Final = 3
"""A job is to blame once this many workers have died while it ran *solo*, as their only suspect."""
CRASHES_MAX: Final = 100
"""The bound for a job that kills workers before they can run it apart."""
LAST_TRY: Final = "The lease ran out on the last try"
LEASE_EXPIRED: Final = Failure("LeaseExpired")


class ReferenceLeases(MemoryLeases):
    """Adds the operations of workers that compete for jobs and can crash."""

    def claim_shared(
        self,
        requests: Sequence[ClaimRequest],
        *,
        places: int,
        holder: Holder,
        marks: Sequence[ClaimCursor] = (),
        arrivals_s: float | None = None,
        now: datetime | None = None,
    ) -> SharedClaim:
        """Like `claim` and `claim_turns` together, for kinds that compete for `places` free slots."""
        at, in_turns = self._rows.time(now), {one.kind for one in requests if one.limits.by_turns}
        requests, arrivals = self._behind_arrivals(requests, arrivals_s)
        kind_marks = [mark for mark in marks if mark.kind not in in_turns]
        first = self.next_priorities([one.kind for one in requests], marks=kind_marks, now=at)
        due = [one for one in requests if one.kind in first]
        priorities = first | {one.kind: min(first[one.kind], one.ceiling) for one in due if one.ceiling is not None}
        asks = _divide(places, [one for one in due if one.lowest is None or first[one.kind] >= one.lowest], priorities)
        jobs = self.claim_turns([one for one in asks if one.limits], holder=holder, marks=marks, now=at)
        jobs += self.claim([one for one in asks if not one.limits], holder=holder, marks=marks, now=at)
        shares = {one.kind: one.free for one in asks if one.free}
        return SharedClaim(sorted(jobs, key=lambda job: job.order), shares, priorities, arrivals)

    def refill(self, requests, *, kinds, places, holder, number, queues=(), arrivals_s=None) -> SharedClaim:
        """Fills requests in order or, without any, claims by queue. It records no starts."""
        at, (requests, arrivals) = self._rows.time(None), self._behind_arrivals(requests, arrivals_s)
        terms = {name: ClaimRequest(name, 0, kind.lease_s, kind.max_tries) for name, kind in kinds.by_name.items()}
        rows = [row for one in requests for row in self._due(one, at)[: one.free]]
        if not requests:
            rows = [row for one in terms.values() for row in self._due(one, at) if row.queue in queues]
            rows.sort(key=lambda row: (-row.priority, queues.index(row.queue), row.run_after, row.id))
        jobs = [self._lease(row, terms[row.kind], holder, at) for row in rows[:places]]
        return SharedClaim(sorted(jobs, key=lambda job: job.order), {}, {}, arrivals)

    def _behind_arrivals(self, requests, age_s):
        at = self._rows.time(None)
        rows = [] if age_s is None else sorted(self._rows.queued(), key=lambda row: row.priority)
        new = [row for row in rows if row.run_after <= at <= row.created_at + timedelta(seconds=age_s)]
        arrivals = {row.kind: row.priority for row in new}
        return [at_least(one, new[-1].priority) for one in requests] if new else requests, arrivals

    def next_priorities(
        self, kinds: Sequence[str], *, marks: Sequence[ClaimCursor] = (), now: datetime | None = None
    ) -> dict[str, int]:
        """Returns the priority of the job that `claim` would take next, for each of these kinds that has one."""
        at = self._rows.time(now)
        due = [row for kind in kinds for row in self._due(ClaimRequest(kind, 0, 0, 0), at)]
        return {row.kind: row.priority for row in reversed(due) if not is_before(row, marks, at)}

    def finish_each(self, finishes: Sequence[Finish], *, now: datetime | None = None) -> dict[JobId, State]:
        """The same as `finish`, because there are no commits in memory."""
        return self.finish(finishes, now=now)

    def disown(self, holder: Holder, *, known: Sequence[JobId], before: datetime, now: datetime | None = None) -> int:
        """Expires, without counting a try, the leases that `holder` claimed up to `before` and that are not `known`.

        Returns the number of such leases.
        """
        at = self._rows.time(now)
        lost = [
            row
            for row in self._rows.open.values()
            if row.leased_by == holder
            and row.lease_until is not None
            and row.lease_until > at
            and row.id not in known
            and row.started_at is not None
            and row.started_at <= before
        ]
        for row in lost:
            self._rows.chunks.pop(row.id, None)
            self._rows.write(row, lease_until=at - timedelta(microseconds=1), tries=max(row.tries - 1, 0))
        return len(lost)

    def sweep(
        self,
        *,
        grace_s: float = CANCEL_GRACE_S,
        limit: int = 1000,
        takes: Collection[str] | None = None,
        strict: Collection[str] = (),
        now: datetime | None = None,
    ) -> list[Swept]:
        """Ends at most `limit` expired leases. Jobs with a queued-scope key come last.

        A job on its last try is failed only if its kind is in `takes`, the kinds that this worker runs (None for all).
        In the `strict` kinds, a job with one try fails even if it is not to blame.
        """
        at = self._rows.time(now)
        leased = [row for row in self._rows.open.values() if row.state is State.LEASED and _may_sweep(row, takes)]
        expired = sorted((row for row in leased if row.lease_until and row.lease_until < at), key=lease_end)[:limit]
        asked_before = after(at, -grace_s)
        past_grace = [row for row in leased if row.cancel_asked_at and row.cancel_asked_at < asked_before][:limit]
        to_end = {row.id: row for row in (*expired, *past_grace)}
        # One statement judges all jobs without a queued-scope key, before it ends any of them.
        ordered = sorted(to_end.values(), key=lambda row: row.id)
        plain = [(row, self._had_neighbours(row)) for row in ordered if row.dedupe_scope is not Scope.QUEUED]
        keyed = ((row, self._had_neighbours(row)) for row in ordered if row.dedupe_scope is Scope.QUEUED)
        return [
            self._end_lease(row, at, had_neighbours=shared, is_strict=row.kind in strict)
            for row, shared in chain(plain, keyed)
        ]

    def set_back(self, *, ahead_s: float = CLOCK_AHEAD_S, now: datetime | None = None) -> tuple[int, int]:
        """Repairs timestamps that are more than `ahead_s` seconds in the future because the clock was set back.

        Returns the number of leases restarted and the number of jobs made due.
        """
        at = self._rows.time(now)
        ahead = after(at, ahead_s)
        leased = [
            (row, row.lease_until - row.heartbeat_at)
            for row in self._rows.open.values()
            if row.lease_until is not None and row.heartbeat_at is not None and row.heartbeat_at > ahead
        ]
        due = [
            row
            for row in self._rows.open.values()
            if row.state is State.QUEUED and row.created_at > ahead and row.run_after == row.created_at
        ]
        for row, lease in leased:
            self._rows.write(row, lease_until=at + lease, heartbeat_at=at)
        for row in due:
            self._rows.write(row, run_after=at)
        self._starts.forget(ahead)
        self._fleet.reset_seen_times(at, ahead)
        return len(leased), len(due)

    def poll(
        self,
        kinds: Sequence[str],
        *,
        holder: Holder,
        full: Sequence[FullKind] = (),
        grace_s: float = CANCEL_GRACE_S,
        marks: Sequence[ClaimCursor] = (),
        none_expired_s: float | None = None,
        takes: Collection[str] | None = None,
        within_s: float | None = None,
        now: datetime | None = None,
    ) -> Poll:
        """Reports due jobs, expired leases, cancellations and pauses to a worker, without changing anything."""
        at = self._rows.time(now)
        waiting = [row for row in self._fleet.unpaused(at) if not is_before(row, marks, at)]
        waiting = [row for row in waiting if may_start(self._rows, row, at)]
        urgent = {}
        for one in full:
            due = [row.priority for row in waiting if row.kind == one.kind and row.run_after <= at]
            above = sorted((priority for priority in due if priority > one.lowest), reverse=True)[: one.running]
            if above:
                urgent[one.kind] = above
        # As in poll.sql, a job in the far future counts even if it could not be claimed.
        waiting += [row for row in self._rows.queued() if row.run_after > after(at, 60)]
        if within_s is not None:
            waiting = [row for row in waiting if row.run_after <= after(at, within_s)]
        next_due = min((row.run_after for row in waiting if row.kind in kinds), default=None)
        asked_before = after(at, -grace_s)
        expired_after = None if none_expired_s is None else after(at, -none_expired_s - MARGIN_S)
        return Poll(
            next_due_s=None if next_due is None else (next_due - at).total_seconds(),
            expired=any(
                (
                    row.lease_until is not None
                    and row.lease_until < at
                    and (expired_after is None or row.lease_until > expired_after)
                    and _may_sweep(row, takes)
                )
                or (row.cancel_asked_at is not None and row.cancel_asked_at < asked_before)
                for row in self._rows.open.values()
            ),
            cancels=tuple(
                sorted(
                    row.id
                    for row in self._rows.open.values()
                    if row.cancel_asked_at is not None and row.leased_by == holder
                )
            ),
            urgent=urgent,
            paused=tuple(f"{pause.scope}:{pause.name}" for pause in self._fleet.pauses(now=at)),
        )

    def _had_neighbours(self, row: JobRow) -> bool:
        """Returns whether the job's worker holds another lease, or has lost one since this job started."""
        leased = (one for one in self._rows.open.values() if one.state is State.LEASED and one.id != row.id)
        lost = (one for one in self._history.tries.values() if one.ended in (TryEnd.LOST, TryEnd.FENCED))
        return any(one.leased_by == row.leased_by for one in leased) or any(
            one.holder == row.leased_by and one.job_id != row.id and row.started_at and one.ended_at > row.started_at
            for one in lost
        )

    def _end_lease(self, row: JobRow, at: datetime, *, had_neighbours: bool, is_strict: bool) -> Swept:
        if self._steps.has_progressed(Lease(row.id, row.lease_epoch)):
            row = self._reset_counts(row)
        assert row.lease_until is not None and row.leased_by is not None, f"{row.id} is leased without a lease"
        state = self._state_after_requeue(row)
        record, cause, max_tries = self._rows.crashes[row.id], LEASE_EXPIRED, row.max_tries or 1
        record.crashes += 1
        chunk_size = len(self._rows.chunks.get(row.id, ()))
        record.solo_crashes += record.solo_epoch == row.lease_epoch and chunk_size <= 1
        if chunk_size > 1:
            self._rows.chunk_max[row.id] = (chunk_size + 1) // 2
            row = self._rows.write(row, tries=max(row.tries - 1, 0))
        keeps_crashing = record.solo_crashes >= SOLO_CRASHES_MAX or record.crashes >= CRASHES_MAX
        swept = row if record.once_epoch is None else self._rows.write(row, tries=1 + record.redeliveries)
        if state is State.CANCELLED:
            error = "Cancelled" if row.last_error is None else row.last_error
        elif record.once_epoch is not None:
            state, error, cause = State.FAILED, NOT_REPEATED, INTERRUPTED
        elif row.tries >= max_tries and ((is_strict and max_tries == 1) or not had_neighbours or keeps_crashing):
            state, error = State.FAILED, LAST_TRY
        else:
            error = f"The lease ran out: {row.leased_by} wrote nothing in time"
        failure = None if state is State.CANCELLED else cause
        self._history.record_try(
            row, ended=TryEnd.LOST, error=error, ended_at=min(row.lease_until, at), failure=failure
        )
        if state is State.QUEUED:
            self._requeue(
                row, at, last_error=error, tries=0 if _may_be_unstarted(row) else min(row.tries, max_tries - 1)
            )
        else:
            runs_until = row.lease_until if state is State.CANCELLED and row.lease_until > at else None
            self._batches.end_job(swept, state, at, last_error=error)
            if runs_until is not None:
                self.runs_until[row.id] = runs_until
                self._rows.stopping.append((row, runs_until))
        if state is State.FAILED:
            self.failures.job_failed(swept, cause, error=error, at=at)
        return Swept(Lease(row.id, row.lease_epoch), row.kind, row.leased_by, state, swept.tries)


def _divide(places: int, requests: Sequence[ClaimRequest], priorities: Mapping[str, int]) -> list[ClaimRequest]:
    """Reduces the requests to their shares of the places, and to the priorities that overtake no other kind."""
    rivals = [priorities[one.kind] for one in requests if not one.free and not one.prefetch]
    line = [one for one in requests if one.free and priorities[one.kind] >= max(rivals, default=-inf)]
    shares: Counter[str] = Counter()
    while line and shares.total() < places:
        best = min(line, key=lambda one: (-priorities[one.kind], one.running + shares[one.kind]))
        shares[best.kind] += 1
        if shares[best.kind] == best.free:
            line.remove(best)

    def reduced(request: ClaimRequest) -> ClaimRequest:
        floors = [request.lowest, *rivals, *(priorities[one.kind] for one in line if one is not request)]
        lowest = max((priority for priority in floors if priority is not None), default=None)
        return structs.replace(request, free=shares[request.kind], lowest=lowest)

    return [reduced(one) for one in requests if shares[one.kind] or one.prefetch]


def _may_sweep(row: JobRow, takes: Collection[str] | None) -> bool:
    """Returns whether a worker that runs these kinds may end this lease. It must not fail a job of another kind."""
    return takes is None or row.kind in takes or row.tries < (row.max_tries or 1) or row.cancel_asked_at is not None


def _may_be_unstarted(row: JobRow) -> bool:
    return row.lease_epoch == 1 and row.started_at is not None and row.heartbeat_at == row.started_at - PREFETCH_MARK
