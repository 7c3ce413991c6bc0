"""Rota with a primary and a standby: unconfirmed and lost commits, dead machines, choice of host."""

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import rota
from rota.errors import DatabaseAway
from rota.io.postgres import database, hosts
from rota.io.postgres.database import Database, Target, connect
from rota.io.postgres.direct import DirectConnection
from rota.io.postgres.job_pool import JobPool
from rota.steps.io.records import FAILOVER_S_MIN
from tests.faults.network import network
from tests.faults.processes import WAIT_S, until
from tests.faults.proxy import Proxy
from tests.faults.replication import PRIMARY, STANDBY, cluster
from tests.integration.worker.test_worker import working

pytestmark = pytest.mark.ci

CLIENT = "client"
ENQUEUE = "SELECT rota.enqueue('thumbnail')"
WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
IS_STANDBY = "SELECT pg_is_in_recovery()"


@pytest.fixture(scope="module")
def shared(fast_place):
    with network(PRIMARY, STANDBY, CLIENT) as net, cluster(net, fast_place) as servers:
        servers.primary.sql("ALTER ROLE owner SET client_min_messages = error")
        yield net, servers


@pytest.fixture
def site(shared, monkeypatch):
    """The network and the servers, for a test that leaves both servers in their roles."""
    monkeypatch.setattr(hosts, "_last_primary", {})
    yield shared
    shared[0].heal()


async def in_one_statement(target):
    pool = Database(target)
    try:
        await pool.fetch(ENQUEUE)
    finally:
        await pool.stop()


async def in_a_transaction(target):
    pool = Database(target)
    try:
        async with pool.transaction() as conn:
            await conn.execute(ENQUEUE)
    finally:
        await pool.stop()


def in_a_burst(target):
    with closing(DirectConnection(target)) as conn:
        conn.fetch(ENQUEUE, ())


async def value(dsn, query):
    conn = await connect(Target(dsn))
    try:
        return await conn.fetchval(query)
    finally:
        conn.terminate()


@pytest.mark.parametrize(
    ("write", "pooler"),
    [(in_one_statement, "none"), (in_a_transaction, "none"), (in_a_burst, "none"), (in_one_statement, "transaction")],
)
def test_a_commit_whose_wait_for_the_standby_is_cancelled_is_not_a_success(site, write, pooler):
    net, servers = site
    target = Target(servers.primary.dsn, pooler=pooler)
    net.cut(PRIMARY, STANDBY)
    with ThreadPoolExecutor(1) as thread:
        writing = thread.submit(write, target) if write is in_a_burst else thread.submit(asyncio.run, write(target))
        until(lambda: servers.primary.sql(f"SELECT pg_cancel_backend(pid) {WAITING}"), what="the commit waits")
        with pytest.raises(DatabaseAway, match="committed without its synchronous standby"):
            writing.result()


async def test_a_caller_that_gives_up_on_its_commit_does_not_fail_the_next_caller(site):
    net, servers = site
    pool = Database(Target(servers.primary.dsn), size=1)
    try:
        net.cut(PRIMARY, STANDBY)
        writing = asyncio.create_task(pool.fetch(ENQUEUE))
        await asyncio.to_thread(until, lambda: servers.primary.sql(f"SELECT pid {WAITING}"), what="the commit waits")
        writing.cancel()
        await asyncio.wait([writing])
        assert await pool.fetch("SELECT 1") == [(1,)]
    finally:
        await pool.stop()


async def test_cancelling_a_statement_on_a_dead_connection_cancels_the_caller(dsn, psql):
    with Proxy(dsn) as proxy:
        pool = Database(Target(proxy.dsn), size=1)
        try:
            await pool.start()
            pool._lender._timeout_s = 0.2  # how long the pool waits for the server to confirm the cancellation
            waiting = asyncio.create_task(pool.fetch("SELECT pg_sleep(600)"))
            sleepers = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()"
            await asyncio.to_thread(until, lambda: psql(dsn, sleepers), what="the statement runs")
            proxy.fall_silent()
            waiting.cancel()
            await asyncio.wait([waiting])
            assert waiting.cancelled(), waiting.exception()
        finally:
            await pool.stop()


@pytest.mark.parametrize(
    ("query", "finds_standby"),
    [("", False), ("target_session_attrs=any", True), ("target_session_attrs=prefer-standby", True)],
)
def test_the_primary_is_preferred_unless_the_address_says_otherwise(site, query, finds_standby):
    net, _ = site
    dsn = f"postgresql://owner@{net.address(STANDBY)},{net.address(PRIMARY)}/postgres?connect_timeout=60&{query}"
    assert net.call(CLIENT, lambda: asyncio.run(value(dsn, IS_STANDBY))) is finds_standby


def test_a_standby_is_used_while_there_is_no_primary(site):
    net, _ = site
    dsn = f"postgresql://owner@{net.address(STANDBY)},{net.address(PRIMARY)}:1/postgres?connect_timeout=60"
    assert net.call(CLIENT, lambda: asyncio.run(value(dsn, IS_STANDBY))) is True


@pytest.mark.parametrize(
    ("query", "idle_s", "timeout_ms"),
    [
        ("", 5, 10_000),
        ("keepalives_idle=60&keepalives_interval=10", 60, 110_000),
        ("tcp_user_timeout=3000", 5, 3000),
        ("tcp_user_timeout=0", 5, 0),
        ("keepalives=0", 5, 0),
        ("keepalives_count=0", 5, 0),
        ("keepalives_count=999999999", 5, 2_000_000_000),
    ],
)
def test_the_timeout_for_unacknowledged_data_follows_the_keepalives(site, query, idle_s, timeout_ms):
    net, servers = site

    async def options():
        conn = await connect(Target(f"{servers.dsn}?connect_timeout=60&{query}"))
        sock = conn._transport.get_extra_info("socket")
        found = [sock.getsockopt(socket.IPPROTO_TCP, name) for name in (socket.TCP_KEEPIDLE, socket.TCP_USER_TIMEOUT)]
        await conn.close()
        return found

    assert net.call(CLIENT, lambda: asyncio.run(options())) == [idle_s, timeout_ms]


def test_connections_to_a_dead_primary_break_and_later_ones_go_straight_to_the_new_one(fast_place, monkeypatch):
    monkeypatch.setattr(hosts, "_last_primary", {})
    monkeypatch.setattr(database, "COMMAND_TIMEOUT_S", 10 * WAIT_S)

    async def scenario(net, servers):
        dsn = f"{servers.dsn}?keepalives_idle=1&keepalives_count=1&connect_timeout=5"
        idle, pool = await connect(Target(dsn)), Database(Target(dsn))
        for_handlers = JobPool(Target(dsn), size=1)
        try:
            await pool.start()
            net.isolate(PRIMARY)
            async with asyncio.timeout(WAIT_S):
                with pytest.raises(DatabaseAway):
                    await pool.fetch(ENQUEUE)
                while not idle.is_closed():
                    await asyncio.sleep(0.1)
            servers.primary.crash()
            servers.standby.promote()
            # The dead host alone uses up the time that a handler may wait for a free connection.
            await for_handlers.release(await for_handlers.acquire())
            # From here on, a connection that tried the dead host first would wait for ten minutes.
            async with asyncio.timeout(WAIT_S):
                assert await value(f"{servers.dsn}?connect_timeout=600", IS_STANDBY) is False
            await pool.fetch(ENQUEUE)
        finally:
            idle.terminate()
            await for_handlers.stop()
            await pool.stop()

    with network(PRIMARY, STANDBY, CLIENT) as net, cluster(net, fast_place) as servers:
        net.call(CLIENT, lambda: asyncio.run(scenario(net, servers)))


def test_workflows_replay_the_records_that_an_asynchronous_standby_has_missed(fast_place, monkeypatch):
    monkeypatch.setattr(hosts, "_last_primary", {})

    async def scenario(net, servers):
        app = rota.App(settings=rota.Settings(dsn=servers.dsn, poll_s=0.1))
        claimed, recorded, charges = asyncio.Barrier(4), asyncio.Barrier(4), []

        async def meet(ctx, barrier):
            """Waits while the test acts between its own two waits."""
            if ctx.job.lease.epoch == 1:
                await barrier.wait()
                await barrier.wait()

        @app.job
        async def child(ctx):
            return "child"

        @app.job(max_tries=1)
        async def flow(ctx, way: str):
            await meet(ctx, claimed)
            if way == "step":
                await ctx.step("charge", charges.append, "charge")
            else:
                spawned = await ctx.spawn("child", child, delay_s=3600 if ctx.job.lease.epoch == 1 else 0)
            await meet(ctx, recorded)
            return await ctx.join("join", [spawned]) if way == "join" else None

        async with asyncio.timeout(2 * WAIT_S), working(app):
            jobs = [await app.enqueue(flow, way) for way in ("join", "spawn", "step")]
            await claimed.wait()
            servers.primary.sql("ALTER SYSTEM SET synchronous_commit = local")
            servers.primary.sql("SELECT pg_reload_conf()")
            net.cut(PRIMARY, STANDBY)
            await claimed.wait()
            await recorded.wait()
            await asyncio.sleep(FAILOVER_S_MIN)
            servers.primary.crash()
            await asyncio.to_thread(servers.standby.promote)
            assert servers.standby.sql("SELECT name FROM rota.steps") == []
            await recorded.wait()
            assert [await app.result(job) for job in jobs] == [["child"], None, None]
        await app.stop()
        assert charges == ["charge"], "a run that has finished is not replayed for a record without an effect"
        assert servers.standby.sql("SELECT count(*) FROM rota.jobs WHERE kind = 'child'") == [2]

    with network(PRIMARY, STANDBY, CLIENT) as net, cluster(net, fast_place) as servers:
        net.call(CLIENT, lambda: asyncio.run(scenario(net, servers)))
