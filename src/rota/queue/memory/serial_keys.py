"""The jobs of one unique key run one at a time, in order: the equivalent of `schema/serial_keys.sql`."""

from collections.abc import Callable, Iterable
from datetime import datetime

from rota.model.ids import JobId
from rota.queue.job import JobRow, State
from rota.queue.memory.rows import MemoryRows


def job_ahead(rows: MemoryRows, row: JobRow, at: datetime) -> JobId | None:
    """Returns the job that has to end before this queued one may start, if there is one."""
    key = rows.serial_keys.get(row.id)
    turn = rows.serial_turns.get(row.id)
    if key is None or turn or row.id in rows.stand_ins:
        return None
    line = rows.of_serial_key(key)
    started = [other.id for other in line if rows.serial_turns.get(other.id)]
    started += [other.id for other, until in rows.stopping if until > at and rows.serial_keys.get(other.id) == key]
    if started:
        return started[0]
    if row.id in rows.turns or row.key_stage == "admitted":
        return None  # An older job may be waiting for its order key or its slot.
    first = [other for other in line if other.id not in rows.serial_turns][:1]
    if turn is None:
        return first[0].id if first[0].id < row.id else None

    # Between two rounds, it lets a job pass that was due before it, and that cannot be waiting for it.
    for other in first + [other for other in line if other.id in rows.serial_turns]:
        if other.order_key is None and _rank(rows, other) < _rank(rows, row):
            return other.id
    return None


def key_cycle(
    rows: MemoryRows, waiter: JobId, jobs: Iterable[JobId], awaited_by: Callable[[JobId], list[JobId]], at: datetime
) -> str | None:
    """Returns why a running job cannot wait for these jobs, if it cannot. `schema/key_cycles.sql` has the same rule.

    `awaited_by` returns the jobs that a job joins or runs after.
    """
    if not rows.serial_keys:
        return None
    # Each job comes with the first one on the way to it that waits for a serial key.
    unseen: list[tuple[JobId, JobId | None]] = [(job_id, None) for job_id in jobs]
    seen = set()
    while unseen:
        job_id, held = unseen.pop()
        if job_id == waiter and held is not None:
            return (
                f"this wait could never end: job {held} cannot start before job {waiter} has ended, because the jobs "
                "of a unique key run one at a time. Give it another key, or do not wait for it"
            )
        row = rows.open.get(job_id)
        if row is None or (job_id, held) in seen:
            continue
        seen.add((job_id, held))
        awaited = awaited_by(job_id)
        if row.state is State.LEASED:
            awaited += rows.awaited_results.get(job_id, ())
        if row.order_key is not None and job_id not in rows.stand_ins:
            awaited.append(next(other.id for other in rows.in_order() if other.order_key == row.order_key))
        unseen += [(other, held) for other in awaited]
        if (ahead := job_ahead(rows, row, at)) is not None:
            unseen.append((ahead, held or job_id))
    return None


def _rank(rows: MemoryRows, row: JobRow) -> tuple[datetime, bool, JobId]:
    return rows.parked_at.get(row.id, row.run_after), row.id in rows.serial_turns, row.id
