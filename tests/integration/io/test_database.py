"""The connection pool on a real server: reuse, waiting, broken connections, session settings and read-only servers."""

import asyncio
import shutil
from pathlib import Path

import pytest

from rota.errors import DatabaseAway, SettingsError
from rota.io.postgres import database as postgres
from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Pooler, Target
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.queue.io.store import Store
from rota.queue.job import NewJob, open_key
from rota.queue.monitor.io.health import read_health
from tests.integration.programs import ROTA, run
from tests.postgres_servers import Psql

PID = "SELECT pg_backend_pid() AS pid"


async def pid(database: Database) -> int:
    return int((await database.fetch(PID))[0]["pid"])


async def test_an_idle_connection_is_reused(dsn: str) -> None:
    database = Database(Target(dsn), size=3)
    await database.start()
    assert len({await pid(database) for _ in range(10)}) == 1
    await database.stop()


async def test_a_connection_is_closed_if_connecting_is_cancelled(dsn: str, monkeypatch: pytest.MonkeyPatch) -> None:
    opened: asyncio.Future[postgres.Connection] = asyncio.Future()

    async def unanswered(conn: postgres.Connection, query: str) -> None:
        opened.set_result(conn)
        await asyncio.Future()

    monkeypatch.setattr(postgres.ReplicatedConnection, "execute", unanswered)
    connecting = asyncio.create_task(postgres.connect(Target(dsn)))
    conn = await opened
    connecting.cancel()
    await asyncio.wait({connecting})
    assert conn.is_closed()


async def test_waiting_callers_get_the_next_free_connection(dsn: str) -> None:
    database = Database(Target(dsn), size=1)
    await database.start()
    async with asyncio.timeout(30):
        assert len(set(await asyncio.gather(*(pid(database) for _ in range(20))))) == 1
    await database.stop()


async def test_a_cancelled_statement_leaves_a_connection_that_works(dsn: str) -> None:
    database = Database(Target(dsn), size=1)
    await database.start()
    slow = asyncio.create_task(database.fetch("SELECT pg_sleep(60)"))
    await asyncio.sleep(0)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05):
            await asyncio.shield(slow)
    slow.cancel()
    async with asyncio.timeout(30):
        assert await pid(database)
    await database.stop()


async def test_a_broken_connection_is_replaced(dsn: str) -> None:
    database = Database(Target(dsn), size=2)
    await database.start()
    first = await pid(database)
    async with database.acquire() as one, database.acquire() as other:
        assert await one.fetchval(PID) == first
        await other.execute("SELECT pg_terminate_backend($1)", first)
    seen = []
    async with asyncio.timeout(30):
        while len(seen) < 5:
            try:
                seen.append(await pid(database))
            except DatabaseAway:
                await asyncio.sleep(0.01)
    assert first not in seen
    await database.stop()


async def test_stop_closes_idle_connections(dsn: str) -> None:
    database = Database(Target(dsn, application="at hand"), size=2)
    await database.start()
    await asyncio.gather(pid(database), pid(database))
    await database.stop()
    observer = Database(Target(dsn), size=1)
    async with asyncio.timeout(30):
        while await observer.fetch("SELECT FROM pg_stat_activity WHERE application_name = 'at hand'"):
            await asyncio.sleep(0.01)
    await observer.stop()


async def test_an_idle_connection_that_the_server_closed_causes_no_error(dsn: str) -> None:
    """This happens after a database restart or an idle timeout. asyncpg's pool reclaims the connection silently."""
    database = Database(Target(dsn, application="ended"), size=2)
    await database.start()
    first = await pid(database)
    observer = Database(Target(dsn), size=1)
    await observer.fetch("SELECT pg_terminate_backend($1)", first)
    lent = database._lender.idle[0]
    async with asyncio.timeout(30):
        while lent._con is not None:
            await asyncio.sleep(0.01)
    assert await pid(database) != first
    await database.stop()
    await observer.stop()


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("pooler", ["none", "transaction"])
async def test_defaults_of_the_role_or_the_database_are_overridden(any_dsn: str, pooler: Pooler) -> None:
    """Under a stricter isolation level, one of two enqueues with the same key would fail instead of waiting."""
    name = any_dsn.partition("?")[0].rpartition("/")[2]
    target = Target(any_dsn, pooler=pooler)
    database = Database(target, size=3)
    since_17 = await database.fetch("SELECT FROM pg_settings WHERE name = 'transaction_timeout'")
    await database.fetch(f"ALTER DATABASE {name} SET default_transaction_isolation = 'serializable'")
    await database.fetch(f"ALTER DATABASE {name} SET idle_session_timeout = '1h'")
    if since_17:
        await database.fetch(f"ALTER DATABASE {name} SET transaction_timeout = '1h'")
    await database.stop()
    level = "SELECT current_setting('transaction_isolation') AS level"
    assert (await database.fetch(level))[0]["level"] == "read committed"
    async with database.transaction() as conn:
        assert (await database.fetch(level, conn=conn))[0]["level"] == "read committed"
    if since_17:
        (row,) = await database.fetch("SELECT current_setting('transaction_timeout') AS limit")
        assert row["limit"] == "0"
    if pooler == "none":
        (row,) = await database.fetch("SELECT current_setting('idle_session_timeout') AS limit")
        assert row["limit"] == "0"
    await migrate.up(target)
    store = Store(database)
    jobs = await asyncio.gather(*(store.enqueue(NewJob("one", dedupe=open_key("k"))) for _ in range(12)))
    assert len({job.id for job in jobs}) == 1
    await database.stop()


@pytest.mark.parametrize(
    ("whose", "words"),
    [
        ("ROLE {user}", "for this user (ALTER ROLE)"),
        ("DATABASE {name}", "for this database (ALTER DATABASE)"),
        ("ROLE {user} IN DATABASE {name}", "for this user in this database"),
    ],
)
async def test_a_read_only_user_is_not_reported_as_a_failover(dsn: str, psql: Psql, whose: str, words: str) -> None:
    name = dsn.partition("?")[0].rpartition("/")[2]
    user = f"reader_of_{name}"
    psql(dsn, f"CREATE ROLE {user} LOGIN; GRANT CREATE ON DATABASE {name} TO {user}")
    psql(dsn, f"ALTER {whose.format(user=user, name=name)} SET default_transaction_read_only = on")
    target = Target(dsn.replace("rota@", f"{user}@"))
    database = Database(target)
    try:
        for work in (migrate.up(target), database.fetch("CREATE TABLE mine (id integer)")):
            with pytest.raises(DatabaseAway) as raised:
                await work
            assert f"is read-only for the user '{user}'" in str(raised.value) and words in str(raised.value)
    finally:
        await database.stop()
        reset = f"ALTER {whose.format(user=user, name=name)} RESET default_transaction_read_only"
        psql(dsn, f"BEGIN READ WRITE; {reset}; COMMIT")
        psql(dsn, f"DROP OWNED BY {user}; DROP ROLE {user}")


@pytest.mark.ci
def test_a_standby_is_reported_as_such(tmp_path: Path) -> None:
    with EmbeddedPostgres(tmp_path / "pg", fsync=False) as server:
        asyncio.run(migrate.up(Target(server.dsn)))
    (signal,) = [
        path.with_name("standby.signal") for path in (tmp_path / "pg").rglob("PG_VERSION") if _is_data_directory(path)
    ]
    signal.touch()
    shutil.chown(signal, *_owner(signal.parent))

    async def write_and_read(dsn: str) -> None:
        database = Database(Target(dsn))
        try:
            for work in (database.fetch("CREATE TABLE mine (id integer)"), Store(database).servers()):
                with pytest.raises(DatabaseAway, match="is read-only: it is a standby now"):
                    await work
            health = await read_health(database)
            assert health.in_recovery and not health.missing
        finally:
            await database.stop()

    with EmbeddedPostgres(tmp_path / "pg", fsync=False) as server:
        asyncio.run(write_and_read(server.dsn))
        done = run([*ROTA, "doctor"], folder=tmp_path, environ={"ROTA_DSN": server.dsn})
        assert done.status == 1 and "is a standby and accepts no writes" in done.out and not done.err


def _is_data_directory(path: Path) -> bool:
    return path.with_name("postgresql.conf").exists()


def _owner(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_uid, status.st_gid


@pytest.mark.parametrize(
    ("query", "named"), [("no_such_setting=3", "no_such_setting"), ("timezone=Mars/Olympus", "Mars/Olympus")]
)
async def test_a_parameter_that_the_server_rejects_is_attributed_to_the_dsn(dsn: str, query: str, named: str) -> None:
    database = Database(Target(dsn + ("&" if "?" in dsn else "?") + query))
    with pytest.raises(SettingsError, match=r"refuses a parameter of its address \(ROTA_DSN\): .*" + named):
        await database.start()
