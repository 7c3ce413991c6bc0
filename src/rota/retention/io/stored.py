"""Stores the retention periods of a process, and reads those that apply. `rota.retention.periods` decides."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import datetime
from typing import Any

from msgspec.structs import astuple, replace

from rota.formats.units import DAY_S
from rota.io.postgres.database import Database
from rota.io.postgres.statements import Statements
from rota.retention.periods import CONFIRM_EVERY_S, WHOLE_DATABASE, Origin, Period, Wish, changes, longest, wish


class StoredPeriods:
    """The only source of the periods by which a process deletes data.

    Args:
        database: The database.
        wishes: Returns the periods of this process.
        is_worker: Whether it also stores those of the previous release's live workers, which cannot do so.
    """

    def __init__(self, database: Database, wishes: Callable[[], Iterable[Wish]], *, is_worker: bool = False) -> None:
        self._sql = Statements(database, "rota.retention.io.sql")
        self._wishes = wishes
        self._is_worker = is_worker
        self._has_stored = False

    async def sync(self, *, at_start: bool = False, now: datetime | None = None) -> dict[tuple[str, str], float]:
        """Stores this process's periods, and returns those that apply, in seconds by setting and kind.

        With `at_start`, it leaves the defaults of the kinds, which may be hundreds, to the first round of retention.
        """
        wishes = list(self._wishes())
        if self._is_worker:
            wishes += [one for row in await self._sql.fetch("previous_periods.sql") for one in _previous_wishes(row)]
        if at_start:
            wishes = [one for one in wishes if one.origin is not Origin.DEFAULT or one.kind == WHOLE_DATABASE]
        stored, clock = await self._read()
        written, deleted = changes(stored, wishes, now=now or clock)
        if written:
            await self._sql.fetch("put_periods.sql", *_columns(written))
        if deleted:
            settings, kinds, keeps_s, _, _, seen_at = _columns(deleted)
            await self._sql.fetch("delete_periods.sql", settings, kinds, keeps_s, seen_at)
        if written or deleted:
            stored, _ = await self._read()
        self._has_stored = True
        return longest(stored)

    async def keep_s(self, setting: str) -> float | None:
        """Like `sync`, for one period of the whole database. None means that nothing may be deleted yet."""
        return (await self.sync()).get((setting, WHOLE_DATABASE))

    async def confirm(self, on_success: Callable[[], None] = lambda: None) -> None:
        """Stores this process's periods if `sync` has not, and keeps confirming them unless all are defaults."""
        if not self._has_stored:
            await self.sync()
        while any(one.origin is not Origin.DEFAULT for one in self._wishes()):
            await asyncio.sleep(CONFIRM_EVERY_S)
            await self.sync()
            on_success()

    async def _read(self) -> tuple[list[Period], datetime]:
        rows = await self._sql.fetch("periods.sql")
        stored = [
            Period(row["setting"], row["kind"], row["keep_s"], Origin(row["origin"]), row["since"], row["seen_at"])
            for row in rows
            if row["setting"] is not None
        ]
        return stored, rows[0]["now"]


def _columns(rows: Collection[Period]) -> list[list[Any]]:
    return [list(column) for column in zip(*map(astuple, rows), strict=True)]


def _previous_wishes(row: Any) -> Iterator[Wish]:
    task_periods = {"keep_days": row["keep_s"], "keep_failed_days": row["keep_failed_s"]}
    if row["kind"] == WHOLE_DATABASE:
        task_periods["webhook_keep_days"] = None
    for setting, task_s in task_periods.items():
        setting_s = None if row[setting] is None else row[setting] * DAY_S
        yield replace(wish(setting, setting_s, kind=row["kind"], task_s=task_s), is_applied=True)
