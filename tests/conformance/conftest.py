"""The stores that this suite runs against: the in-memory store, and each installed version of PostgreSQL."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack
from random import Random

import pytest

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


@pytest.fixture
async def queue(target: Target | None) -> AsyncIterator[Queue]:
    """An empty queue."""
    if target is None:
        yield Queue(random=Random(1))
        return
    database = Database(target, size=2)
    await database.start()
    queue = Queue(Store(database), dsn=target.dsn)
    try:
        await empty(database)
        yield queue
    finally:
        await queue.close()
        await database.stop()
