"""The console with a real streaming standby that keeps up, lags, hangs, or belongs to another database."""

import asyncio
import contextlib
import itertools
import re

import asyncpg
import pytest

from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest
from tests.faults.processes import until
from tests.faults.proxy import proxy
from tests.integration.console.history import OWN, fill, shop
from tests.integration.console.routes import GET_PATHS, filled_in
from tests.integration.console.sites import eventually, serving, text_of
from tests.integration.console.standby import TEMPLATE, primary_and_standby, url_of

pytestmark = pytest.mark.ci

PATIENT = {"console_replica_wait_s": 60, "console_database_timeout_s": 60}
HEAVY = ("/api/jobs", "/api/overview", "/api/overview/series", "/api/admin/jobs", "/api/errors")
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def servers(fast_place):
    with primary_and_standby(fast_place) as both:
        yield both


@pytest.fixture
def urls(servers):
    """The addresses of a fresh database on the primary and on the standby."""
    primary, standby = servers
    name = f"shop{next(NUMBERS)}"
    primary.sql(f"CREATE DATABASE {name} TEMPLATE {TEMPLATE}")
    (created,) = primary.sql("SELECT pg_current_wal_flush_lsn()::text")
    until(lambda: standby.sql("SELECT pg_last_wal_replay_lsn() >= %s::pg_lsn", created)[0], what="the standby has it")
    return url_of(primary, name), url_of(standby, name)


@contextlib.asynccontextmanager
async def connection(dsn):
    conn = await asyncpg.connect(dsn)
    try:
        yield conn
    finally:
        await conn.close()


async def replica_becomes(client, status):
    async def check():
        return (await client.get("/api/pauses")).headers.get("Rota-Replica") == status

    await eventually(check)


async def listed(client):
    return [job["id"] for job in (await client.get("/api/jobs")).raise_for_status().json()["jobs"]]


async def test_every_route_works_with_a_standby_and_none_fails_on_it(urls, servers):
    log = servers[1].folder / "log"
    logged = len(log.read_text())
    async with serving(shop(urls[0], console_replica_dsn=urls[1], **PATIENT)) as site:
        owned = await fill(site)
        for client in (await site.client(tenant=OWN), await site.client()):
            requested = [url for path in GET_PATHS for url in filled_in(path, owned[OWN])]
            statuses = [(await client.get(url)).status_code for url in requested]
            assert max(statuses) < 500 and statuses.count(200) > 50
        await replica_becomes(client, "current")
        # A conflict with recovery can cancel any query.
        assert re.findall(r"ERROR:\s+(?!\s|canceling statement).*", log.read_text()[logged:]) == []


async def test_prefetched_jobs_are_told_apart_while_the_standby_is_used(urls):
    async with serving(shop(urls[0], console_replica_dsn=urls[1], **PATIENT)) as site:
        client = await site.client()
        await site.app.enqueue("shared", {})
        await Store(await site.app._database()).claim([ClaimRequest("shared", 1, 600, 3)], holder=Holder("h:1:a"))
        async with connection(urls[0]) as conn:
            await conn.execute("UPDATE rota.open_jobs SET prefetch_epoch = lease_epoch")
        overview, jobs = await client.get("/api/overview"), await client.get("/api/jobs")
        assert overview.json()["total"]["prefetched"] == 1 and jobs.json()["jobs"][0]["prefetched"]
        assert overview.headers["Rota-Replica"] == jobs.headers["Rota-Replica"] == "current"


async def test_heavy_reads_use_the_standby_and_others_the_primary(urls, servers):
    with proxy(urls[1]) as link:
        async with serving(shop(urls[0], console_replica_dsn=link.dsn, **PATIENT)) as site:
            job, client = await site.app.enqueue("shared", {}), await site.client()
            columns = [b"preview", b"oldest_due_s", b"wait_s", b"oldest_due_s", b"fingerprint"]
            for path, column in zip(HEAVY, columns, strict=True):
                link.cut()  # A new connection has to describe its statements, whose columns the proxy can see.
                await replica_becomes(client, "current")
                link.stall_at_reply(column)

                async def stalls(path=path):
                    request = asyncio.create_task(client.get(path))
                    while not (request.done() or link.stalled):
                        await asyncio.sleep(0.01)
                    if stalled := link.stalled:
                        assert (await client.get(f"/api/jobs/{job.id}")).status_code == 200
                        link.resume()
                    assert (await request).status_code == 200
                    return stalled

                await eventually(stalls)


async def test_a_lagging_standby_hides_no_new_job_and_no_action(urls, servers):
    standby = servers[1]
    app = shop(urls[0], console_replica_dsn=urls[1], console_replica_wait_s=0.2, console_database_timeout_s=60)
    async with serving(app) as site:
        client = await site.client()
        await replica_becomes(client, "current")
        standby.sql("SELECT pg_wal_replay_pause()")
        try:
            until(lambda: standby.sql("SELECT pg_get_wal_replay_pause_state()") == ["paused"], what="replay pauses")
            job = str((await app.enqueue("shared", {})).id)
            assert await listed(client) == [job]
            await client.delete(f"/api/jobs/{job}")
            assert await listed(client) == []
            await replica_becomes(client, "behind")
            assert "The replica is behind, so the console reads from the primary." in text_of(await client.get("/"))
            assert "replica" not in text_of(await (await site.client(tenant=OWN)).get("/"))
        finally:
            standby.sql("SELECT pg_wal_replay_resume()")
        await replica_becomes(client, "current")


async def test_a_read_that_conflicts_with_recovery_is_repeated_on_the_primary(urls, servers):
    standby = servers[1]
    async with serving(shop(urls[0], console_replica_dsn=urls[1], **PATIENT)) as site:
        client = await site.client()
        await replica_becomes(client, "current")
        replica = site.console._databases.get().main.replica

        async def query(database):
            text = "SELECT pg_is_in_recovery(), pg_sleep(60 * pg_is_in_recovery()::int), count(*) FROM rota.passes"
            return (await database.fetch(text))[0][0]

        reading = asyncio.create_task(replica.read(await site.app._database(), query))

        async def sleeps():
            return reading.done() or standby.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

        await eventually(sleeps)
        async with connection(urls[0]) as conn:
            await conn.execute("TRUNCATE rota.passes CASCADE")
        assert await reading is False


async def test_the_primary_serves_while_the_standby_hangs(urls):
    with proxy(urls[1]) as link:
        async with serving(shop(urls[0], console_replica_dsn=link.dsn, console_database_timeout_s=1)) as site:
            client, job = await site.client(), await site.app.enqueue("shared", {})
            await replica_becomes(client, "current")
            link.stall()
            assert await listed(client) == [str(job.id)]
            await replica_becomes(client, "unavailable")
            assert "The replica is unavailable" in text_of(await client.get("/jobs"))
            link.resume()
            await replica_becomes(client, "current")


@pytest.mark.parametrize("wrong", ["the primary", "another database", "another server", "a missing database"])
async def test_a_wrong_replica_is_not_used(urls, servers, migrated_dsn, wrong):
    primary, replica, status = {
        "the primary": (urls[0], urls[0], "mismatched"),
        "another database": (urls[0], url_of(servers[1], "postgres"), "mismatched"),
        "another server": (migrated_dsn, urls[1], "mismatched"),
        "a missing database": (urls[0], url_of(servers[1], "missing"), "unavailable"),
    }[wrong]
    async with serving(shop(primary, console_replica_dsn=replica, **PATIENT)) as site:
        client, job = await site.client(), await site.app.enqueue("shared", {})
        assert await listed(client) == [str(job.id)]
        await replica_becomes(client, status)


async def test_each_of_several_databases_has_its_own_replica(urls, migrated_dsn):
    settings = {"console_replica_dsns": {"us": urls[1]}, "console_accounts_database": "eu", **PATIENT}
    app = shop(None, databases={"eu": migrated_dsn, "us": urls[0]}, **settings)
    async with serving(app, accounts_app=app.on("eu")) as site:
        client, job = await site.client(), await app.on("us").enqueue("shared", {})
        assert await listed(client) == [str(job.id)]
        databases = (await client.get("/api/databases")).json()["databases"]
        assert [one["replica"] for one in databases] == [None, "current"]
