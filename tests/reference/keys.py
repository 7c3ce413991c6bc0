"""What operators do to order keys and limit keys, in memory."""

from collections.abc import Iterable
from datetime import datetime

from rota.model.ids import JobId
from rota.queue.conditions import KeyLimit, checked_conditions
from rota.queue.job import State
from rota.queue.memory.rows import MemoryRows, after


class ReferenceKeys:
    """The part of `ReferenceStore` that changes keys."""

    def __init__(self, rows: MemoryRows) -> None:
        self._rows = rows

    def skip(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[JobId]:
        """Frees the order keys that these failed jobs block, and returns the jobs that did. They stay failed."""
        blocking = {row.id for row in map(self._rows.find, ids) if row and self._rows.blocks_key(row)}
        self._rows.skipped |= blocking
        return sorted(blocking)

    def set_key_limit(self, limit: KeyLimit, *, now: datetime | None = None) -> int:
        """Gives the open jobs of a key this concurrency or rate, or both, and returns how many it has changed."""
        new = checked_conditions(None, None, None, limit)
        if new.key_rate_s is not None:
            self._shorten_window(limit.key, new.key_rate_s, self._rows.time(now))
        values = {
            name: value for name in ("key_concurrency", "key_rate_count", "key_rate_s") if (value := getattr(new, name))
        }
        rows = [
            row
            for row in self._rows.open.values()
            if row.limit_key == new.limit_key and any(getattr(row, name) != values[name] for name in values)
        ]
        for row in rows:
            is_unstarted = row.state is State.QUEUED and row.key_stage == "admitted"
            self._rows.write(row, key_stage=None if is_unstarted else row.key_stage, **values)
        return len(rows)

    def _shorten_window(self, key: str, window_s: float, at: datetime) -> None:
        if windows := [row.key_rate_s for row in self._rows.open.values() if row.limit_key == key and row.key_rate_s]:
            shift_s = max(min(windows) - window_s, 0)
            self._rows.key_starts = [
                (started, min(after(until, -shift_s), after(at, window_s)) if started == key else until)
                for started, until in self._rows.key_starts
            ]
