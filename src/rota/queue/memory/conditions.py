"""Start conditions in memory: deadlines, order keys and key limits.

It examines every key in each round, where the SQL function `admit` examines only those that have changed.
"""

from collections import defaultdict
from collections.abc import Callable
from datetime import datetime
from math import inf

from rota.model.ids import JobId
from rota.queue.job import Admitted, JobRow, State
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.fleet import MemoryFleet
from rota.queue.memory.rows import MemoryRows, after
from rota.queue.memory.serial_keys import job_ahead
from rota.queue.steps import NEVER


class MemoryConditions:
    """Admits and expires jobs. `is_stalled` is that of `MemoryLeases`."""

    def __init__(
        self,
        rows: MemoryRows,
        batches: MemoryBatches,
        fleet: MemoryFleet,
        is_stalled: Callable[[JobRow, datetime], bool],
    ) -> None:
        self._rows = rows
        self._batches = batches
        self._fleet = fleet
        self._is_stalled = is_stalled
        self._held_until: dict[str, datetime] = {}

    def admit(self, *, now: datetime | None = None) -> Admitted:
        """Lets jobs start whose order key and key limit allow it, and ends those that are past their deadline."""
        at = self._rows.time(now)
        expired = self._expire(at)
        kinds = self._examine_serial_keys(at)
        keyed = [row for row in self._rows.queued() if _has_key(row)]
        for row in keyed:
            if row.key_stage is None and row.run_after <= at:
                first_stage = "order" if row.order_key else "limit"
                self._park(row, first_stage)
        if keyed:
            kinds += self._admit_in_order(at)
            kinds += self._admit_within_limits(at)
        self._rows.wake(kinds, at)
        if kinds or expired:
            return Admitted(kinds, expired, 0.0)
        return Admitted(kinds, expired, self._due_s(at))

    def hold_key(self, key: str, *, for_s: float, by_job: JobId | None = None, now: datetime | None = None) -> None:
        """Lets no job of a limit key start for so many seconds. It never shortens a hold, but 0 ends it."""
        at = self._rows.time(now)
        if for_s:
            self._held_until[key] = max(after(at, for_s), self._held_until.get(key, at))
        else:
            self._held_until[key] = at
        for row in self._rows.queued():
            if row.limit_key == key and row.key_stage == "admitted":
                self._park(row, "limit")

    def _due_s(self, at: datetime) -> float | None:
        """Returns the time until the next deadline, or until a rate window or a hold ends."""
        times = [row.expires_at for row in self._rows.queued() if row.started_at is None]
        times += [until for _, until in self._rows.key_starts]
        times += self._held_until.values()
        waits_s = [(time - at).total_seconds() for time in times if time and time > at]
        return min(waits_s, default=None)

    def _expire(self, at: datetime) -> dict[JobId, str]:
        """Ends the jobs that are past their deadline, and returns their kinds by id."""
        late = {row.id: row.kind for row in self._rows.queued() if _is_late(row, at)}
        for job_id in late:
            row = self._rows.open.get(job_id)
            if row is None or row.expires_at is None:
                continue  # The end of an earlier job has cancelled it.
            error = "It did not start by its deadline"
            run_after = self._rows.parked_at.get(job_id, row.run_after)
            self._batches.end_job(row, State.EXPIRED, at, last_error=error, run_after=run_after)
        return late

    def _examine_serial_keys(self, at: datetime) -> list[str]:
        """Parks the due jobs that wait for another one of their serial key, and releases those that need not.

        Returns the kinds of the jobs that may start.
        """
        kinds = []
        for row in self._rows.queued():
            if row.id not in self._rows.serial_keys or row.id in self._rows.turns:
                continue
            waits = job_ahead(self._rows, row, at) is not None
            if waits and row.key_stage is None and row.run_after <= at:
                self._park(row, "serial")
            elif not waits and row.key_stage == "serial":
                self._rows.write(row, key_stage=None, run_after=self._rows.parked_at.pop(row.id))
                if not _has_key(row):
                    kinds.append(row.kind)
        return kinds

    def _admit_in_order(self, at: datetime) -> list[str]:
        """Gives each free order key to its first job. Returns the kinds of the jobs that may start."""
        held = {row.order_key for row in self._rows.ended.values() if self._rows.blocks_key(row)}
        held |= {row.order_key for row in self._stopping(at)}
        kinds = []
        for row in self._rows.in_order():
            if row.key_stage == "order" and row.order_key not in held:
                self._rows.turns.add(row.id)
                if row.limit_key:
                    self._park(row, "limit")
                else:
                    kinds.append(self._admit(row, at))
            held.add(row.order_key)
        return kinds

    def _admit_within_limits(self, at: datetime) -> list[str]:
        """Admits the jobs that fit their key's limit, and parks the others. Returns the kinds of the newly admitted."""
        lines: defaultdict[str, list[JobRow]] = defaultdict(list)
        for row in self._rows.queued():
            if row.limit_key and row.key_stage in ("limit", "admitted"):
                lines[row.limit_key].append(row)
        kinds = []
        for key, rows in lines.items():
            is_held = self._held_until.get(key, at) > at
            fitting = set() if is_held else self._fitting(key, rows, at)
            for row in rows:
                if row.key_stage == "limit" and row.id in fitting:
                    kinds.append(self._admit(row, at))
                elif row.key_stage == "admitted" and row.id not in fitting:
                    self._park(row, "limit")
        return kinds

    def _fitting(self, key: str, rows: list[JobRow], at: datetime) -> set[JobId]:
        """Chooses the queued jobs that get the free slots of a limit key."""
        leased = [row for row in self._rows.open.values() if row.state is State.LEASED]
        running = sum(row.limit_key == key for row in leased + self._stopping(at))
        starts = sum(started_key == key and until > at for started_key, until in self._rows.key_starts)
        unpaused = [row for row in rows if not self._is_paused(row, at)]
        fitting: set[JobId] = set()
        room = inf
        for row in sorted(unpaused, key=lambda row: self._rank(row, at)):
            # Each job has its own limits, and the lowest so far also applies to the jobs behind it.
            if row.key_concurrency:
                room = min(room, row.key_concurrency - running)
            if row.key_rate_count:
                room = min(room, row.key_rate_count - starts)
            if len(fitting) < room:
                fitting.add(row.id)
        return fitting

    def _rank(self, row: JobRow, at: datetime) -> tuple[object, ...]:
        """Orders the jobs of a limit key. Those that no worker can start come last, and admitted ones win a tie."""
        is_stalled = self._is_stalled(row, at)
        is_parked = row.key_stage == "limit"
        due_at = self._rows.parked_at.get(row.id, row.run_after)
        return is_stalled, is_stalled and is_parked, -row.priority, is_parked, due_at, row.id

    def _is_paused(self, row: JobRow, at: datetime) -> bool:
        return self._fleet.is_paused(row.kind, self._fleet.pausable_tenant(row), row.queue, at)

    def _stopping(self, at: datetime) -> list[JobRow]:
        """Returns the cancelled jobs that still hold their keys, because they may be running."""
        return [row for row, until in self._rows.stopping if until > at]

    def _park(self, row: JobRow, stage: str) -> None:
        self._rows.parked_at.setdefault(row.id, row.run_after)
        self._rows.write(row, key_stage=stage, run_after=NEVER)

    def _admit(self, row: JobRow, at: datetime) -> str:
        """Makes a parked job due, and returns its kind."""
        due_at = self._rows.parked_at.pop(row.id)
        self._rows.write(row, key_stage="admitted", run_after=min(due_at, at))
        return row.kind


def may_start(rows: MemoryRows, row: JobRow, at: datetime) -> bool:
    """Returns whether the conditions of a due job let a worker of all queues claim it."""
    if _is_late(row, at) or job_ahead(rows, row, at) is not None:
        return False
    return row.key_stage is not None or not _has_key(row)


def _has_key(row: JobRow) -> bool:
    return bool(row.order_key or row.limit_key)


def _is_late(row: JobRow, at: datetime) -> bool:
    return row.expires_at is not None and row.expires_at <= at and row.started_at is None
