"""The stores that this suite runs against: the in-memory store, and each installed version of PostgreSQL."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack
from random import Random

import pytest
import pytest_asyncio

from rota.io.postgres.database import Database, Target
from rota.io.postgres.migrate import up
from rota.queue.io.store import Store
from tests.conformance.queues import Queue, empty
from tests.postgres_servers import ALL_SERVERS, PostgresServers

IN_MEMORY = "memory"


class Databases:
    """One migrated database on each server, created on first use."""

    def __init__(self, servers: PostgresServers, stack: ExitStack) -> None:
        self._servers = servers
        self._stack = stack
        self._made: dict[str, Target] = {}

    def on(self, name: str) -> Target:
        """Returns the database on the named server."""
        if name not in self._made:
            dsn = self._stack.enter_context(self._servers.get(name).database())
            # The user has the same name as the schema, so the default search_path would hide unqualified names.
            target = Target(dsn + ("&" if "?" in dsn else "?") + "options=-c%20search_path%3Dpg_catalog")
            asyncio.run(up(target))
            self._made[name] = target
        return self._made[name]


@pytest.fixture(scope="session")
def databases(postgres_servers: PostgresServers) -> Iterator[Databases]:
    with ExitStack() as stack:
        yield Databases(postgres_servers, stack)


@pytest.fixture(scope="session", params=[IN_MEMORY, *ALL_SERVERS])
def target(request: pytest.FixtureRequest) -> Target | None:
    """The database to run against, or None for the in-memory store."""
    if request.param == IN_MEMORY:
        return None
    databases: Databases = request.getfixturevalue("databases")
    return databases.on(request.param)


@pytest.fixture(scope="session", params=ALL_SERVERS)
def stored(request: pytest.FixtureRequest, databases: Databases) -> Target:
    """The database on each server in turn."""
    return databases.on(request.param)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def pool_of() -> AsyncIterator[Callable[[Target], Awaitable[Database]]]:
    """Returns the pool that a file's tests share. A new connection takes longer to prepare statements than a test."""
    pools: dict[str, Database] = {}

    async def started(target: Target) -> Database:
        if target.dsn not in pools:
            pools[target.dsn] = Database(target, size=6)
            await pools[target.dsn].start()
        return pools[target.dsn]

    yield started
    for pool in pools.values():
        await pool.stop()


@pytest_asyncio.fixture(loop_scope="module")
async def queue(target: Target | None, pool_of) -> AsyncIterator[Queue]:
    """An empty queue."""
    if target is None:
        yield Queue(random=Random(1))
        return
    database = await pool_of(target)
    await empty(database)
    queue = Queue(Store(database), dsn=target.dsn)
    yield queue
    await queue.close()


def pytest_itemcollected(item: pytest.Item) -> None:
    """Runs each file of this folder in one event loop, which its pool needs. Async fixtures must use that loop too."""
    if pytest_asyncio.is_async_test(item):
        item.add_marker(pytest.mark.asyncio(loop_scope="module"), append=False)
