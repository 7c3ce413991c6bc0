"""What operators do to order keys and limit keys."""

from collections.abc import Iterable
from datetime import datetime

from rota.ids import JobId
from rota.queue.io.store.part import StorePart


class Keys(StorePart):
    """The part of `Store` that changes keys."""

    async def skip(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[JobId]:
        """Frees the order keys that these failed jobs block, and returns the jobs that did. They stay failed."""
        return sorted(row["id"] for row in await self._sql.fetch("skip.sql", list(ids), now))
