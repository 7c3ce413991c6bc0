"""The job tables of the in-memory store: `open_jobs`, `ended_jobs` and `forever_keys`.

Rows are immutable. `write` is the only method that replaces one, and it checks the transition against `NEXT_STATES`.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from itertools import count
from operator import attrgetter
from random import Random
from typing import Any, Final

from rota.model.ids import JobId, uuid_v7s
from rota.model.lease import Lease
from rota.queue.crashes import CrashRecord
from rota.queue.job import ENDED, NEXT_STATES, Dedupe, JobRow, OnDuplicate, Scope, State
from rota.queue.key_sharing import KeyUser
from rota.queue.memory.compensation import CompensationRequest

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
REPLACING: Final = (OnDuplicate.REPLACE, OnDuplicate.DEBOUNCE)
_MISSING = sentinel("_MISSING")
_LIMIT_COLUMNS: Final = attrgetter("priority", "queue", "tenant", "limit_key", "key_concurrency", "key_rate_count")
"""The columns that decide whether a job gets a slot of its limit key."""


@dataclass(frozen=True, slots=True)
class LastRun:
    """The step at which a job's last run failed, and the jobs that undo its work. `tries` has the same columns."""

    failed_step: str | None = None
    undo_jobs: tuple[JobId, ...] = ()


class MemoryRows:
    """The job rows that all parts of `MemoryStore` share.

    Attributes:
        open: The queued and leased jobs.
        ended: All other jobs.
        forever: The job that was enqueued under each forever-scope key.
        counted: The jobs whose last claim counts towards a fleet or tenant limit.
        chunks: For each leased job of a chunk task, the leases of its chunk.
        chunk_max: As in the column of that name.
        crashes: The crash records of the open jobs.
        compensating: The jobs that compensate after a cancellation.
        handling_errors: Those whose latest step call cleans up after another error.
        compensation_requests: The cancellations of those that are open.
        cancelled_parents: The jobs that were cancelled with their children, each with the reason.
        turns: The jobs that hold their order key.
        serial_keys, serial_turns: As in the columns serial_key and serial_turn.
        stand_ins: For each open job that has left its work to a duplicate, that duplicate.
        received_notes, unknown_since: As in the columns of these names.
        skipped: The failed jobs that do not block their order key.
        parked_at: The due times that parked jobs had before.
        key_starts: Each start that counts against the rate of a key, with the end of its window.
        stopping: Each cancelled job that holds its keys because it may still be running, and until when.
        expires_s: The durations of the deadlines that were given as such.
        last_enqueues: For each open job with a unique key, the columns `on_duplicate` and `replaced_as`.
        replace_keys, progress_steps, again_progress: As in the columns replace_key, progress_step and again_progress.
        deleted_versions: The deleted jobs with a replace key, for the column deleted_newer_id.
        dependents_deadlines: For each job that has ended with a dependency, its expires_at and expires_s.
        last_runs: For each job, the columns of its last row in `tries` that only a manual retry reads.
        tenant_from: The job from which each job has inherited its tenant.
        awaited_results: The jobs whose results each job has waited for.
        arrivals: Numbers the signals, messages and ends of jobs, for `Step.arrival`.
        notices: The notifications that LISTEN would have delivered, oldest first. Each is a kind that an idle worker
            waits for, or `!` followed by a holder that has a job to cancel. The reader clears the list.
    """

    def __init__(self, *, clock: Callable[[], datetime], random: Random) -> None:
        self.open: dict[JobId, JobRow] = {}
        self.ended: dict[JobId, JobRow] = {}
        self.forever: dict[str, JobId] = {}
        self.counted: set[JobId] = set()
        self.chunks: dict[JobId, tuple[Lease, ...]] = {}
        self.chunk_max: dict[JobId, int] = {}
        self.crashes: defaultdict[JobId, CrashRecord] = defaultdict(CrashRecord)
        self.compensating: set[JobId] = set()
        self.handling_errors: set[JobId] = set()
        self.compensation_requests: dict[JobId, CompensationRequest] = {}
        self.cancelled_parents: dict[JobId, str] = {}
        self.turns: set[JobId] = set()
        self.serial_keys: dict[JobId, str] = {}
        self.serial_turns: dict[JobId, bool] = {}
        self.stand_ins: dict[JobId, JobId] = {}
        self.received_notes: dict[JobId, str] = {}
        self.unknown_since: dict[JobId, datetime] = {}
        self.skipped: set[JobId] = set()
        self.parked_at: dict[JobId, datetime] = {}
        self.key_starts: list[tuple[str, datetime]] = []
        self.stopping: list[tuple[JobRow, datetime]] = []
        self.expires_s: dict[JobId, float] = {}
        self.last_enqueues: dict[JobId, tuple[OnDuplicate, JobId]] = {}
        self.replace_keys: dict[JobId, str] = {}
        self.deleted_versions: dict[JobId, JobRow] = {}
        self.progress_steps: dict[JobId, int] = {}
        self.again_progress: dict[JobId, str | None] = {}
        self.dependents_deadlines: dict[JobId, tuple[datetime | None, float | None]] = {}
        self.last_runs: dict[JobId, LastRun] = {}
        self.tenant_from: dict[JobId, JobId] = {}
        self.awaited_results: defaultdict[JobId, set[JobId]] = defaultdict(set)
        self.arrivals = count(1)
        self.notices: list[str] = []
        self._lines: defaultdict[str, set[JobId]] = defaultdict(set)
        """The open jobs of each serial key."""
        self._again_epochs: dict[JobId, int] = {}
        self.on_run_after: Callable[[datetime], None] = lambda _run_after: None
        """Called with each due time that a program gives, which a test may have computed from its own clock."""
        self._clock = clock
        self._random = random
        self._last_us = 0

    def clock(self) -> datetime:
        """Returns the current time of the store's clock."""
        return self._clock()

    def write(self, row: JobRow, **changes: Any) -> JobRow:
        """Replaces a row, moving it between `open` and `ended` if needed. Only a claim may change the epoch."""
        new = replace(row, **changes)
        assert new.state is row.state or new.state in NEXT_STATES[row.state], (
            f"{row.id} goes from {row.state} to {new.state}"
        )
        assert new.state is not row.state or row.state not in ENDED, f"{row.id} has ended and is changed"
        claimed = row.state is State.QUEUED and new.state is State.LEASED
        assert new.lease_epoch == row.lease_epoch + int(claimed), (
            f"the epoch of {row.id} goes from {row.lease_epoch} to {new.lease_epoch}"
        )
        if claimed:
            self.last_runs.pop(row.id, None)
            if row.id in self.serial_keys:
                self.serial_turns[row.id] = True
        if row.key_stage is not None and row.key_stage == new.key_stage:
            new = self._keyed_job_changed(row, new)
        if row.state in ENDED:
            self.cancelled_parents.pop(row.id, None)
        self.open.pop(row.id, None)
        self.ended.pop(row.id, None)
        if new.state in ENDED:
            new = replace(new, compensation_asked_at=None, expires_at=None, key_stage=None)
            scope, _, key = self.serial_keys.get(row.id, "").partition(":")
            if scope == Scope.OPEN:
                # It may have left the key to its successor.
                new = replace(new, dedupe_key=key, dedupe_scope=Scope.OPEN)
            self.ended[row.id] = new
            self._clear_open_columns(row.id)
        else:
            self.open[row.id] = new
            if row.id in self.serial_keys:
                self._lines[self.serial_keys[row.id]].add(row.id)
            self.dependents_deadlines.pop(row.id, None)
        return new

    def _clear_open_columns(self, job_id: JobId) -> None:
        """Deletes what is stored only for an open job."""
        self.turns.discard(job_id)
        self.serial_turns.pop(job_id, None)
        if job_id in self.serial_keys:
            self._lines[self.serial_keys[job_id]].discard(job_id)
        if self.stand_ins.pop(job_id, None):
            self.skipped.add(job_id)  # A job that ends with its duplicate does not block its order key.
        else:
            self.skipped.discard(job_id)
        self.parked_at.pop(job_id, None)
        self.expires_s.pop(job_id, None)
        self.unknown_since.pop(job_id, None)
        self.last_enqueues.pop(job_id, None)
        self.compensation_requests.pop(job_id, None)
        self.handling_errors.discard(job_id)
        self._again_epochs.pop(job_id, None)
        self.crashes.pop(job_id, None)
        self.chunks.pop(job_id, None)
        self.chunk_max.pop(job_id, None)
        self.counted.discard(job_id)  # If it is retried, no claim has counted it yet.

    def note_progress(self, job_id: JobId, step: int | None) -> None:
        """Records the step of a new progress report. None changes nothing."""
        if step is not None:
            self.progress_steps[job_id] = step

    def note_key(self, job_id: JobId, dedupe: Dedupe, new_id: JobId) -> None:
        """Records the enqueue that has given a job its payload."""
        self.last_enqueues[job_id] = dedupe.twin, new_id
        self.replace_keys.pop(job_id, None)
        if dedupe.twin in REPLACING:
            self.replace_keys[job_id] = dedupe.key

    def progress_for(self, row: JobRow, payload: str | None, *, is_merged: bool = False) -> str | None:
        """Returns the progress of a job whose payload changes. It is a position in the old one."""
        old, new = json.loads(row.payload or "{}"), json.loads(payload or "{}")
        if _only_appends(old, new) if is_merged else old == new:
            return row.progress
        self.again_progress.pop(row.id, None)
        return None

    def _keyed_job_changed(self, old: JobRow, new: JobRow) -> JobRow:
        """Makes a changed job apply for its keys again, and counts a start against its key's rate.

        The trigger `keyed_job_changed` does the same.
        """
        if new.state is State.QUEUED:
            if old.state is State.LEASED or old.run_after != new.run_after:
                self.parked_at.pop(new.id, None)
                return replace(new, key_stage=None)
            if new.key_stage == "admitted" and new.limit_key and _LIMIT_COLUMNS(old) != _LIMIT_COLUMNS(new):
                return replace(new, key_stage=None)
        is_claimed = new.lease_epoch > old.lease_epoch
        if is_claimed and new.limit_key and new.key_rate_s and new.started_at:
            self.key_starts.append((new.limit_key, after(new.started_at, new.key_rate_s)))
        return new

    def requeue(self, row: JobRow, at: datetime, *, again: bool = False, **changes: Any) -> None:
        """Puts a leased job back into the queue. It is due at once if it may have missed a request to compensate."""
        request = self.compensation_requests.get(row.id)
        first_epoch = row.lease_epoch
        if again:
            # Any run since the previous repetition may have missed the request.
            first_epoch = self._again_epochs.get(row.id, 0) + 1
            self._again_epochs[row.id] = row.lease_epoch
        if request is not None and request.epoch >= first_epoch:
            changes["run_after"] = at
            self.wake([row.kind], at)
        if again and row.id in self.serial_turns:
            kinds = {other.kind for other in self.of_serial_key(self.serial_keys[row.id])}
            self.serial_turns[row.id] = row.id in self.replace_keys and kinds == {row.kind}
        if self.queued_duplicate(row):
            changes.update(dedupe_key=None, dedupe_scope=None)
        if row.started_at is not None:
            self.unknown_since.pop(row.id, None)
        expires_at = row.expires_at if row.started_at is None else None
        self.write(row, state=State.QUEUED, lease_until=None, expires_at=expires_at, **changes)

    def deadline_from(self, row: JobRow, start: datetime) -> datetime | None:
        """Returns the deadline of a job that may start at this time."""
        if row.id in self.expires_s:
            return after(start, self.expires_s[row.id])
        return row.expires_at

    def queued_duplicate(self, row: JobRow, *, again: bool = False) -> JobRow | None:
        """Returns the queued job that has the queued-scope key of a running one.

        After `rota.Again`, a replace key counts even if the job's steps have released it.
        """
        if row.dedupe_scope is Scope.QUEUED:
            key = row.dedupe_key
        elif again and row.id in self.replace_keys:
            key = self.replace_keys[row.id]
        else:
            return None
        for other in self.queued():
            if other.dedupe_key == key and other.dedupe_scope == Scope.QUEUED:
                return other
        return None

    def key_user(self, row: JobRow) -> KeyUser:
        """Returns the facts that decide whether a job of another tenant may share this one's unique key."""
        return KeyUser(row.kind, row.payload or "{}", row.tenant, row.id in self.tenant_from)

    def of_serial_key(self, key: str | None) -> list[JobRow]:
        """Returns the open jobs of a serial key, the oldest first."""
        if key is None:
            return []
        return [self.open[job_id] for job_id in sorted(self._lines.get(key, ())) if job_id in self.open]

    def set_serial_key(self, job_id: JobId, key: str) -> None:
        """Makes a job one of those of a serial key."""
        self.serial_keys[job_id] = key
        self._lines[key].add(job_id)

    def serial_followers(self, job_id: JobId) -> list[JobId]:
        """Returns the unstarted jobs that wait for an open job because they have its serial key."""
        turn = self.serial_turns.get(job_id)
        if turn is False:
            return []
        unstarted = [
            row.id for row in self.of_serial_key(self.serial_keys.get(job_id)) if row.id not in self.serial_turns
        ]
        return [other for other in unstarted if turn or other > job_id]

    def find(self, job_id: JobId) -> JobRow | None:
        """Returns the row of an open or ended job."""
        return self.open.get(job_id) or self.ended.get(job_id)

    def open_and_ended(self) -> list[JobRow]:
        """Returns all jobs, in no particular order."""
        return [*self.open.values(), *self.ended.values()]

    def in_order(self) -> list[JobRow]:
        """Returns the jobs that hold an order key or wait for one, in the order of their turns."""
        rows = [row for row in self.open.values() if row.order_key and row.id not in self.stand_ins]
        return sorted(rows, key=lambda row: (row.id not in self.turns, row.id))

    def blocks_key(self, row: JobRow) -> bool:
        """Returns whether a job has failed and blocks its order key."""
        if row.state is not State.FAILED or row.id in self.skipped:
            return False
        return row.order_key not in (None, f"pass:{row.kind}")

    def leased(self, lease: Lease) -> JobRow | None:
        """Returns the job's row if `lease` is its current lease, and None otherwise."""
        row = self.open.get(lease.job_id)
        if row is None or row.state is not State.LEASED or row.lease_epoch != lease.epoch:
            return None
        return row

    def queued(self) -> list[JobRow]:
        """Returns the queued jobs, in no particular order."""
        return [row for row in self.open.values() if row.state is State.QUEUED]

    def wake(self, kinds: Sequence[str], at: datetime) -> None:
        """Called when jobs of these kinds become due. A subclass that has idle workers notifies them here."""

    def new_ids(self, count: int, at: datetime) -> list[JobId]:
        """Returns new job ids. They always increase, so id order is age order even if the clock does not advance."""
        first_us = max((at - EPOCH) // timedelta(microseconds=1), self._last_us + 1)
        self._last_us = first_us + count - 1
        return [JobId(new) for new in uuid_v7s(count, unix_us=first_us, random_bits=self._random.getrandbits(62))]

    def time(self, now: datetime | None) -> datetime:
        """Returns `now` if the caller gave one, and the clock's time otherwise."""
        return self._clock() if now is None else now


def _only_appends(earlier: Any, merged: Any) -> bool:
    """Returns whether a merge has only added items to lists."""
    if isinstance(merged, list):
        if isinstance(earlier, list):
            return merged[: len(earlier)] == earlier
        return earlier is None or earlier is _MISSING
    if isinstance(merged, dict) and isinstance(earlier, dict):
        return all(_only_appends(earlier.get(key, _MISSING), merged.get(key, _MISSING)) for key in earlier | merged)
    return bool(earlier == merged)


def after(at: datetime, seconds: float) -> datetime:
    """Returns the time `seconds` after `at`."""
    return at + timedelta(seconds=seconds)
