"""The jobs of one unique key run one at a time, in order: the equivalent of `schema/serial_keys.sql`."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from typing import Final

from rota.model.ids import JobId
from rota.queue.job import JobRow, State
from rota.queue.memory.rows import MemoryRows

_WAY_CHARS_MAX: Final = 2000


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

    `awaited_by` returns the jobs that a job joins without a timeout, or runs after.
    """
    if not rows.serial_keys:
        return None
    # Each job comes with whether the way to it has passed a serial key, and a description of that way.
    unseen = deque((job_id, False, f"job {job_id}") for job_id in jobs)
    seen = set()
    while unseen:
        job_id, has_key, way = unseen.popleft()
        if job_id == waiter and has_key:
            return (
                f"this wait is circular: job {waiter} would wait for {way}. "
                "Give two jobs that share a key different keys, or do not wait"
            )
        row = rows.open.get(job_id)
        if row is None or (job_id, has_key) in seen:
            continue
        seen.add((job_id, has_key))
        awaited = awaited_by(job_id)
        if row.state is State.LEASED:
            awaited += rows.awaited_results.get(job_id, ())
        for other, key_type in [*_ahead_by_key(rows, row, at), *((other, None) for other in awaited)]:
            reason = f" because they share their {key_type} key" if key_type else ""
            longer = f"{way}, which waits for job {other}{reason}"
            unseen.append((other, has_key or key_type == "unique", longer[:_WAY_CHARS_MAX]))
    return None


def _ahead_by_key(rows: MemoryRows, row: JobRow, at: datetime) -> Iterator[tuple[JobId, str | None]]:
    """Yields the first job of this one's unique key and of its order key, each with the type of the key."""
    if (ahead := job_ahead(rows, row, at)) is not None:
        yield ahead, "unique"
    if row.order_key is not None and row.id not in rows.stand_ins:
        yield next(other.id for other in rows.in_order() if other.order_key == row.order_key), "order"


def _rank(rows: MemoryRows, row: JobRow) -> tuple[datetime, bool, JobId]:
    return rows.parked_at.get(row.id, row.run_after), row.id in rows.serial_turns, row.id
