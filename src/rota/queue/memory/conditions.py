"""Start conditions in memory: deadlines, order keys and key limits.

It examines every key in each round, where the SQL function `admit_jobs` examines only those that have changed.
"""

from collections import defaultdict
from collections.abc import Mapping
from datetime import UTC, datetime
from math import inf

from rota.ids import JobId
from rota.queue.job import Admitted, JobRow, State
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.fleet import MemoryFleet
from rota.queue.memory.rows import MemoryRows
from rota.queue.steps import NEVER


class MemoryConditions:
    """Admits and expires jobs. `runs_until` is that of `MemoryLeases`."""

    def __init__(
        self, rows: MemoryRows, batches: MemoryBatches, fleet: MemoryFleet, runs_until: Mapping[JobId, datetime]
    ) -> None:
        self._rows = rows
        self._batches = batches
        self._fleet = fleet
        self._runs_until = runs_until

    def admit(self, *, now: datetime | None = None) -> Admitted:
        """Lets jobs start whose order key and key limit allow it, and ends those that are past their deadline."""
        at = self._rows.time(now)
        expired = self._expire(at)
        keyed = [row for row in self._rows.queued() if row.order_key or row.limit_key]
        for row in keyed:
            if row.key_stage is None and row.run_after <= at:
                self._park(row, "order" if row.order_key else "limit")
        kinds = self._admit_in_order(at) + self._admit_within_limits(at) if keyed else []
        self._rows.wake(kinds, at)
        return Admitted(kinds, expired, 0.0 if kinds or expired else self._due_s(at))

    def _due_s(self, at: datetime) -> float | None:
        times = [row.expires_at for row in self._rows.queued() if row.started_at is None]
        times += [until for _, until in self._rows.key_starts]
        return min(((time - at).total_seconds() for time in times if time and time > at), default=None)

    def _expire(self, at: datetime) -> dict[JobId, str]:
        late = [row for row in self._rows.queued() if _is_late(row, at)]
        for job_id in [row.id for row in late]:
            # The end of one job may have cancelled the next.
            if (row := self._rows.open.get(job_id)) and row.expires_at:
                error = f"It did not start by {row.expires_at.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC"
                run_after = self._rows.parked_at.get(job_id, row.run_after)
                self._batches.end_job(row, State.EXPIRED, at, last_error=error, run_after=run_after)
        return {row.id: row.kind for row in late}

    def _admit_in_order(self, at: datetime) -> list[str]:
        held = {row.order_key for row in self._rows.ended.values() if self._rows.blocks_key(row)}
        held |= {row.order_key for row in self._stopping(at)}
        kinds = []
        for row in sorted(self._rows.open.values(), key=lambda row: (row.id not in self._rows.turns, row.id)):
            if row.key_stage == "order" and row.order_key not in held:
                self._rows.turns.add(row.id)
                if row.limit_key:
                    self._park(row, "limit")
                else:
                    kinds.append(self._admit(row, at))
            held.add(row.order_key)
        return kinds

    def _admit_within_limits(self, at: datetime) -> list[str]:
        paused = {(pause.scope.value, pause.name) for pause in self._fleet.pauses(now=at)}
        parked: defaultdict[str, list[JobRow]] = defaultdict(list)
        for row in self._rows.queued():
            is_paused = ("kind", row.kind) in paused or (
                ("tenant", row.tenant) in paused and not self._fleet.passes_pause(row)
            )
            if row.limit_key and row.key_stage == "admitted" and is_paused:
                self._park(row, "limit")
            elif row.limit_key and row.key_stage == "limit" and not is_paused:
                parked[row.limit_key].append(row)
        kinds = []
        for key, rows in parked.items():
            admitted = [row for row in self._rows.open.values() if (row.limit_key, row.key_stage) == (key, "admitted")]
            places = len(admitted) + sum(row.limit_key == key for row in self._stopping(at))
            starts = sum(row.state is State.QUEUED for row in admitted)
            starts += sum(started == key and until > at for started, until in self._rows.key_starts)
            room = inf
            rows.sort(key=lambda row: (-row.priority, self._rows.parked_at[row.id], row.id))
            for number, row in enumerate(rows, 1):
                room = min(room, (row.key_concurrency or inf) - places, (row.key_rate_count or inf) - starts)
                if number <= room:
                    kinds.append(self._admit(row, at))
        return kinds

    def _stopping(self, at: datetime) -> list[JobRow]:
        return [row for job_id, until in self._runs_until.items() if until > at and (row := self._rows.find(job_id))]

    def _park(self, row: JobRow, stage: str) -> None:
        self._rows.parked_at.setdefault(row.id, row.run_after)
        self._rows.write(row, key_stage=stage, run_after=NEVER)

    def _admit(self, row: JobRow, at: datetime) -> str:
        del self._rows.parked_at[row.id]
        return self._rows.write(row, key_stage="admitted", run_after=at).kind


def may_start(row: JobRow, at: datetime) -> bool:
    """Returns whether the conditions of a due job let a worker of all queues claim it."""
    return not _is_late(row, at) and (row.key_stage is not None or not (row.order_key or row.limit_key))


def _is_late(row: JobRow, at: datetime) -> bool:
    return row.expires_at is not None and row.expires_at <= at and row.started_at is None
