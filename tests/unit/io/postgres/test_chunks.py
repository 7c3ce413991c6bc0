"""The size of a chunk follows its time, and a timeout is not an outage."""

import asyncpg
import pytest

from rota.errors import DatabaseAway, DatabaseError
from rota.io.postgres.chunks import Chunks, next_size


@pytest.mark.parametrize(
    ("size", "took_s", "expected"),
    [(200, 0, 1000), (2000, 0.01, 5000), (1000, 1, 2000), (5000, 10, 1000), (200, 20, 200), (8, 20, 8), (1, 0.1, 5)],
)
def test_the_size_follows_the_time(size, took_s, expected):
    assert next_size(size, took_s=took_s, size_max=5000) == expected


class Table:
    """Fails with `cause` if a statement would delete over `fitting` rows."""

    def __init__(self, rows, *, fitting, cause=asyncpg.QueryCanceledError):
        self.rows, self.fitting, self.cause = rows, fitting, cause

    def delete(self, limit):
        removed = min(limit, self.rows)
        if removed > self.fitting:
            raise DatabaseAway("away") from self.cause("reason")
        self.rows -= removed
        return removed


@pytest.fixture(params=["async", "sync"])
def delete(request):
    async def run(chunks, table):
        async def statement(limit):
            return table.delete(limit)

        if request.param == "sync":
            return chunks.delete_sync(table.delete)
        return await chunks.delete(statement)

    return run


@pytest.mark.parametrize("fitting", [1, 30, 10_000])
async def test_everything_is_deleted_if_one_row_fits(delete, fitting):
    table = Table(3000, fitting=fitting)
    assert await delete(Chunks(), table) and table.rows == 0


async def test_a_late_round_still_deletes_one_chunk(delete):
    table = Table(3000, fitting=50)
    assert not await delete(Chunks(is_late=lambda: True), table)
    assert table.rows == 2960


@pytest.mark.parametrize(
    ("cause", "raised"),
    [
        (asyncpg.QueryCanceledError, DatabaseError),
        (asyncpg.LockNotAvailableError, DatabaseError),
        (ConnectionResetError, DatabaseAway),
    ],
)
async def test_a_timeout_is_not_reported_as_an_outage(delete, cause, raised):
    with pytest.raises(DatabaseError) as caught:
        await delete(Chunks(), Table(10, fitting=0, cause=cause))
    assert caught.type is raised
