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
        keeps_polls: Whether the arguments of each poll are added to `polls`.
        on_counted: Receives the count of each call.
    """

    def __init__(self) -> None:
        self.relations: str | None = None
        self.buffers = defaultdict[str, list[int]](list)
        self.keeps_polls = False
        self.polls: list[tuple] = []
        self.on_counted: Callable[[int], None] = lambda _: None
        execute, fetch = asyncpg.Connection.execute, asyncpg.Connection.fetch

        async def fetch_and_count(conn, relations, query, args, options):
            [[before]] = await fetch(conn, BUFFERS, relations)
            rows = await fetch(conn, query, *args, **options)
            [[after]] = await fetch(conn, BUFFERS, relations)
            return rows, after - before

        async def counted_fetch(conn, query, *args, **options):
            relations, is_poll = self.relations, file_of(query) == POLL
            if is_poll and self.keeps_polls:
                self.polls.append(args)
            if relations is None or not in_main_thread():
                return await fetch(conn, query, *args, **options)
            # Between transactions, PostgreSQL may publish a connection's counts and reset them.
            needs_transaction = not conn.is_in_transaction()
            if needs_transaction:
                await execute(conn, "BEGIN")
            rows, buffers = await fetch_and_count(conn, relations, query, args, options)
            self.on_counted(buffers)
            if is_poll and not self.keeps_polls:
                # The cost of a poll depends on which slots happen to be free, so each count repeats the same polls.
                repeated = [await fetch_and_count(conn, relations, query, one, options) for one in self.polls]
                buffers = max(count for _, count in repeated)
            if needs_transaction:
                await execute(conn, "COMMIT")
            self.buffers[file_of(query)].append(buffers)
            return rows

        asyncpg.Connection.fetch = counted_fetch
