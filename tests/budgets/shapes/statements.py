"""Counts the buffers of each statement that a worker sends from its .sql files."""

from collections import defaultdict
from collections.abc import Callable

import asyncpg

from tests.budgets.virtual_time import in_main_thread

RELATIONS = """
    SELECT array_agg(oid)::text FROM pg_class WHERE relnamespace = 'rota'::regnamespace AND relkind IN ('r', 'i')"""
BUFFERS = "SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint FROM unnest($1::text::oid[]) AS oid"


class StatementCounts:
    """Patches asyncpg. Create it before `VirtualTime`, so that its own queries take no time.

    Attributes:
        relations: The result of `RELATIONS`. While it is None, nothing is counted.
        buffers: By the text of a statement, how often each call has accessed a page of these relations.
        on_counted: Receives the count of each call.
    """

    def __init__(self) -> None:
        self.relations: str | None = None
        self.buffers = defaultdict[str, list[int]](list)
        self.on_counted: Callable[[int], None] = lambda _: None
        execute, fetch = asyncpg.Connection.execute, asyncpg.Connection.fetch

        async def counted_fetch(conn, query, *args, **options):
            relations = self.relations
            if relations is None or not in_main_thread():
                return await fetch(conn, query, *args, **options)
            # Between transactions, PostgreSQL may publish a connection's counts and reset them.
            needs_transaction = not conn.is_in_transaction()
            if needs_transaction:
                await execute(conn, "BEGIN")
            [[before]] = await fetch(conn, BUFFERS, relations)
            rows = await fetch(conn, query, *args, **options)
            [[after]] = await fetch(conn, BUFFERS, relations)
            if needs_transaction:
                await execute(conn, "COMMIT")
            self.buffers[query].append(after - before)
            self.on_counted(after - before)
            return rows

        asyncpg.Connection.fetch = counted_fetch
