"""Counts the buffers of each statement that a worker sends from its .sql files."""

import functools
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

import asyncpg

from tests.budgets.virtual_time import in_main_thread

SOURCE = Path(__file__).parents[3] / "src"
POLL = "poll.sql"
RELATIONS = """
    SELECT array_agg(oid)::text FROM pg_class WHERE relnamespace = 'rota'::regnamespace AND relkind IN ('r', 'i')"""
BUFFERS = "SELECT sum(pg_stat_get_xact_blocks_fetched(oid))::bigint FROM unnest($1::text::oid[]) AS oid"


def first_line(text: str) -> str:
    return text.partition("\n")[0]


@functools.cache
def files_by_first_line() -> dict[str, str]:
    return {first_line(path.read_text()): path.name for path in SOURCE.rglob("*.sql")}


def file_of(statement: str) -> str:
    return files_by_first_line().get(first_line(statement), statement)


class StatementCounts:
    """Patches asyncpg. Create it before `VirtualTime`, so that its own queries take no time.

    Attributes:
        relations: The result of `RELATIONS`. While it is None, nothing is counted.
        buffers: By the file of a statement, how often each call has accessed a page of these relations.
        is_idle: Whether the worker has no job. The arguments of its poll are then kept in `idle_poll`.
        on_counted: Receives the count of each call.
    """

    def __init__(self) -> None:
        self.relations: str | None = None
        self.buffers = defaultdict[str, list[int]](list)
        self.is_idle = False
        self.idle_poll = ()
        self.on_counted: Callable[[int], None] = lambda _: None
        execute, fetch = asyncpg.Connection.execute, asyncpg.Connection.fetch

        async def fetch_and_count(conn, relations, query, args, options):
            [[before]] = await fetch(conn, BUFFERS, relations)
            rows = await fetch(conn, query, *args, **options)
            [[after]] = await fetch(conn, BUFFERS, relations)
            return rows, after - before

        async def counted_fetch(conn, query, *args, **options):
            relations, is_poll = self.relations, file_of(query) == POLL
            if is_poll and self.is_idle:
                self.idle_poll = args
            if relations is None or not in_main_thread():
                return await fetch(conn, query, *args, **options)
            # Between transactions, PostgreSQL may publish a connection's counts and reset them.
            needs_transaction = not conn.is_in_transaction()
            if needs_transaction:
                await execute(conn, "BEGIN")
            rows, buffers = await fetch_and_count(conn, relations, query, args, options)
            self.on_counted(buffers)
            if is_poll:
                # A poll is cheaper while all slots are taken, and chance decides whether they are.
                _, while_idle = await fetch_and_count(conn, relations, query, self.idle_poll, options)
                buffers = max(buffers, while_idle)
            if needs_transaction:
                await execute(conn, "COMMIT")
            self.buffers[file_of(query)].append(buffers)
            return rows

        asyncpg.Connection.fetch = counted_fetch
