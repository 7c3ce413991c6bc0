"""`SqlStreams`, the streams of jobs in PostgreSQL."""

from collections.abc import Sequence
from datetime import datetime

import msgspec

from rota.io.postgres.statements import Statements
from rota.model.ids import Holder, JobId
from rota.queue import streams
from rota.queue.streams import Append, Appended, StoredItem, StreamPage, StreamTail


class SqlStreams:
    """`Store.streams`. With a `holder`, only its leases can append. `now` replaces the database's clock in tests."""

    def __init__(self, sql: Statements, holder: Holder | None) -> None:
        self._sql = sql
        self._holder = holder

    async def append(self, appends: Sequence[Append], *, now: datetime | None = None) -> list[Appended]:
        """Stores the items of any runs, except those that a replay repeats. If this raises, it can be repeated."""
        rows = await self._sql.fetch(
            "append_streams.sql",
            ids=[append.lease.job_id for append in appends],
            epochs=[append.lease.epoch for append in appends],
            sequences=[append.sequence for append in appends],
            items=[msgspec.json.encode(append.items).decode() for append in appends],
            holder=self._holder,
            items_max=streams.ITEMS_MAX,
            bytes_max=streams.BYTES_MAX,
            now=now,
        )
        return [Appended(row[0]) for row in rows]

    async def pages(self, starts: Sequence[tuple[JobId, int]]) -> list[StreamPage | None]:
        """Returns the items of each job from an offset on, or None if the job does not exist."""
        pages: list[StreamPage | None] = [None] * len(starts)
        ids, offsets = [job_id for job_id, _ in starts], [offset for _, offset in starts]
        rows = await self._sql.fetch("stream_pages.sql", ids, offsets, streams.PAGE_ITEMS_MAX, streams.PAGE_BYTES_MAX)
        for row in rows:
            page = pages[row[0] - 1] = pages[row[0] - 1] or StreamPage([], ended=row[1])
            if row[2] is not None:
                page.items.append(StoredItem(*row[2:]))
        return pages

    async def tail(self, job_id: JobId, *, items: int, chars: int) -> StreamTail:
        """Returns the size of a stream and its last `items`, with the first `chars` of their values."""
        rows = await self._sql.fetch("stream_tail.sql", job_id, items, chars)
        if not rows:
            return StreamTail()
        return StreamTail(rows[0][0], rows[0][1], [StoredItem(*row[2:]) for row in rows if row[2] is not None])
