"""The jobs of one unique key run one at a time, in order: the equivalent of `schema/serial_keys.sql`."""

from datetime import datetime

from rota.model.ids import JobId
from rota.queue.job import JobRow
from rota.queue.memory.rows import MemoryRows


def job_ahead(rows: MemoryRows, row: JobRow, at: datetime) -> JobId | None:
    """Returns the job that has to end before this queued one may start, if there is one."""
    key = rows.serial_keys.get(row.id)
    turn = rows.serial_turns.get(row.id)
    if key is None or turn:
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


def _rank(rows: MemoryRows, row: JobRow) -> tuple[datetime, bool, JobId]:
    return rows.parked_at.get(row.id, row.run_after), row.id in rows.serial_turns, row.id
