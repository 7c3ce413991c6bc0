"""What operators do to order keys and limit keys."""

import asyncio
from collections.abc import Iterable
from datetime import datetime
from itertools import batched
from typing import Final

from rota.errors import DatabaseAway
from rota.model.ids import JobId
from rota.queue.conditions import KeyLimit, checked_conditions
from rota.queue.io.store.part import StorePart

FOUND_MAX: Final = 100_000
CHANGED_MAX: Final = 1000
"""The jobs that one statement finds, and that one changes."""
LOCK_WAITS_S: Final = (0.02, 0.1, 0.3, 0.6, 1.0, 2.0)
"""The pauses while other transactions have locked all jobs that are left."""


class Keys(StorePart):
    """The part of `Store` that changes keys."""

    async def skip(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[JobId]:
        """Frees the order keys that these failed jobs block, and returns the jobs that did. They stay failed."""
        return sorted(row["id"] for row in await self._sql.fetch("skip.sql", list(ids), now))

    async def set_key_limit(self, limit: KeyLimit, *, now: datetime | None = None) -> int:
        """Gives the open jobs of a key this concurrency or rate, or both, and returns how many it has changed.

        Raises:
            EnqueueError: The limit is invalid.
            DatabaseAway: Some jobs stayed locked. Repeating the call changes those.
        """
        new = checked_conditions(None, None, None, limit)
        values = (new.limit_key, new.key_concurrency, new.key_rate_count, new.key_rate_s)
        # Jobs that are enqueued meanwhile keep their limits, or this might never end.
        began = now or (await self._sql.fetch("clock.sql"))[0][0]
        if new.key_rate_s is not None:
            await self._sql.fetch("shorten_key_window.sql", new.limit_key, new.key_rate_s, now)
        changed, waits_s = 0, iter(LOCK_WAITS_S)
        while ids := [row["id"] for row in await self._sql.fetch("other_limits.sql", *values, FOUND_MAX, began)]:
            before = changed
            for part in batched(ids, CHANGED_MAX, strict=False):
                changed += len(await self._sql.fetch("set_key_limit.sql", *values, list(part), now))
            if changed == before:
                if (wait_s := next(waits_s, None)) is None:
                    raise DatabaseAway(
                        f"Other transactions have locked {len(ids):,} of the key's jobs, which keep their limit. "
                        "The others have the new one. Try again."
                    )
                await asyncio.sleep(wait_s)
        return changed
