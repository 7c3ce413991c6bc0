"""The Overview, `rota doctor` and `rota top` report the jobs that a limit or a silent worker holds."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

import rota
from rota.cli.queue.top import read_summary
from rota.queue.io.store import Store
from rota.queue.monitor.io.queries import MonitorQueries
from rota.settings import Settings
from tests.claims import AS_WORKER
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import run_jobs, working
from tests.integration.console.sites import check_page, eventually, text_of
from tests.integration.console.test_attention import attention

FROZEN = f"""
    WITH job AS (
        UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, tries = 1, leased_by = 'video:7:aa',
               started_at = now(), heartbeat_at = now(), lease_until = now() + '5 min'
        WHERE kind = 'film' AND {AS_WORKER})
    INSERT INTO rota.servers (holder, host, pid, version, role, kinds, running, passes, draining, started_at, seen_at)
    VALUES ('video:7:aa', 'video', 7, '0.7.0', 'video', '{{"film": 4}}', '{{"film": 4}}', '{{}}', false,
            now() - interval '1 hour', now() - interval '70 s')"""


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1))

    async def hang(ctx):
        await asyncio.Event().wait()

    app.job("sync", rate=rota.Rate(2, 3600))(hang)
    app.job("export", fleet_limit=1)(hang)
    app.job("report", tenant_limit=1)(hang)
    app.job("call")(hang)

    @app.job
    async def quick(ctx):
        ctx.log.info("ran")

    return app


async def fresh_attention(site):
    """Returns the findings about workers and limits, not those about the test's server."""
    client = await site.client()
    await client.submit("reset_limits", kind="quick")  # An action clears the cache.
    found = await attention(client)
    return {line: links for line, links in found.items() if line.startswith(("workers", "limits"))}


async def hold_at_limits(app):
    """Fills each sort of limit, while a worker runs. Only the rate will hold its jobs for long."""
    jobs = [app.new("sync")] * 8 + [app.new("export"), app.new("report", tenant="acme")] * 3
    await app.enqueue_many(jobs + [app.new("call", key_limit=rota.KeyLimit("crm", concurrency=1))] * 3)
    database = await app._database()
    await eventually(
        lambda: database.fetch(
            "SELECT FROM rota.open_jobs WHERE kind <> 'film' HAVING count(*) FILTER (WHERE state = 'leased') = 5"
            " AND count(*) FILTER (WHERE key_stage = 'limit') = 2"
        )
    )


async def test_a_limit_is_named_and_linked_once_it_holds_jobs_for_long(app, site):
    database, long_ago = await app._database(), datetime.now(UTC) - timedelta(minutes=10)
    async with working(app):
        await hold_at_limits(app)
        ((line, links),) = (await fresh_attention(site)).items()
        assert line.startswith("limits the task sync has 6 due jobs, held by its rate of 2 per 3,600 s")
        assert links == ["/jobs?state=queued&due=true&kind=sync", "/limits?kind=sync"]
        assert (await read_summary(MonitorQueries(database))).checks[0].words.startswith("the task sync has 6")

        await app.pause("sync")
        await database.fetch("UPDATE rota.open_jobs SET parked_at = $1 WHERE key_stage = 'limit'", long_ago)
        await database.fetch(
            "UPDATE rota.open_jobs SET created_at = $1, run_after = $1 WHERE state = 'queued' AND kind <> 'call'",
            long_ago,
        )
        found = await fresh_attention(site)
        assert {line.partition(";")[0] for line in found if line.startswith("limits")} == {
            "limits the task export has 2 due jobs, held by its fleet limit of 1 at once",
            "limits the task report has 2 due jobs of the tenant acme, held by its tenant limit of 1 at once",
            "limits the key crm has 2 due jobs, held by its limit of 1 at once",
        }
        client = await site.client()
        for path in (path for paths in found.values() for path in paths):
            assert (await client.get(path)).status_code == 200, path
        assert not any("held by" in line for line in await attention(await site.client(tenant="globex")))


async def test_a_frozen_worker_is_a_problem_and_its_card_follows_its_jobs(app, site):
    database, client = await app._database(), await site.client()
    jobs = await app.enqueue_many([app.new("film")] * 3)
    await database.fetch(FROZEN)
    ((line, links),) = (await fresh_attention(site)).items()
    assert "it holds 3 jobs until their leases expire; no live worker runs the queue video" in line
    assert links[0] == "/jobs?state=running&worker=video:7:aa"
    assert "Holds 3 jobs until their leases expire" in text_of(await client.get("/"))
    assert (await read_summary(MonitorQueries(database))).checks[0].level == "problem"

    await database.fetch("UPDATE rota.open_jobs SET lease_until = now() - interval '30 s'")
    await Store(database).sweep()
    await app.cancel(jobs[0].id)
    await fresh_attention(site)
    assert "The jobs that it lost: 1 cancelled, 2 queued again." in text_of(await client.get("/"))
    (worker,) = (await client.get("/api/workers")).json()["workers"]
    assert (worker["running"], worker["lost_jobs"]) == (0, {"cancelled": 1, "queued": 2})


async def test_the_pages_of_a_done_job_stay_live_for_its_last_log_records(app, site):
    async with working(app):
        (job,) = await run_jobs(app, app.new("quick"))
    client = await site.client()
    for path in ("", "/log", "/steps", "?all_tries=true"):
        assert "data-live=" in (await client.get(f"/jobs/{job.id}{path}")).text, path


@pytest.mark.ci
async def test_the_overview_of_held_jobs_is_accessible(app, site):
    database = await app._database()
    await app.enqueue_many([app.new("film")] * 3)
    await database.fetch(FROZEN)
    async with working(app):
        await hold_at_limits(app)
        page = await site.page("/")
        await expect(page.locator("#attention")).to_contain_text("held by its rate")
        await check_page(page, "overview-held")
