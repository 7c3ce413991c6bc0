"""Retrying, suspended and scheduled jobs, the chart of failed tries, and the filter by worker."""

import asyncio
import json

import pytest

import rota
from rota.model.ids import Holder
from rota.model.metrics import collect
from rota.queue.job import ClaimRequest, Finish, Outcome
from rota.queue.monitor.io import search, statistics
from rota.queue.monitor.io.metrics import DATABASE_METRICS, QueueSnapshot
from rota.queue.monitor.io.queries import MonitorQueries
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import working
from tests.integration.console.sites import MARKUP, eventually
from tests.integration.programs import ROTA, run
from tests.integration.queue.admin.seeding import HOLDER, add, claim, one, query, states

pytestmark = pytest.mark.ci

HOUR_S = 3600
EXPECTED = {
    "retrying": {"fails", "step", "step and sleep"},
    "suspended": {"sleep", "signal", "join", "after", "fails, then sleeps"},
    "scheduled": {"delayed", "child", "snooze", "again", "fails, then snoozes"},
}


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    async def broken():
        raise ValueError("The mail server is down")

    @app.job("work", max_tries=5)
    async def work(ctx: rota.Context, payload: str):
        if payload.startswith("fails, then") and ctx.job.tries == 1:
            return rota.Retry(0)
        waits = []
        if "step" in payload:
            waits.append(ctx.step("send", broken, retry=rota.Fixed(HOUR_S)))
        if "sleep" in payload:
            waits.insert(0, ctx.sleep("nap", HOUR_S))
        await asyncio.gather(*waits)
        if payload == "signal":
            await ctx.wait("go", timeout_s=HOUR_S)
        if payload == "join":
            await ctx.join("all", [await ctx.spawn("child", "work", "child", delay_s=HOUR_S)])
        if "snooze" in payload:
            return rota.Snooze(HOUR_S, "Not yet")
        return rota.Again(HOUR_S) if payload == "again" else rota.Retry(HOUR_S)

    return app


async def get(client, path, **params):
    return (await client.get(path, params=params)).raise_for_status().json()


async def command(app, folder, *words):
    return await asyncio.to_thread(run, [*ROTA, *words], folder=folder, environ={"ROTA_DSN": app.settings.dsn})


async def retrying(app, *, kind="mail", count=1, error="Boom", **options):
    ids = await add(app, kind=kind, count=count, **options)
    jobs = await claim(app, kind, count)
    await (await app._store()).finish([Finish(job.lease, Outcome.RETRY, error=error, wait_s=HOUR_S) for job in jobs])
    return ids


@pytest.mark.soak
async def test_counts_filters_lists_and_charts_agree_on_each_way_to_wait(site, monkeypatch, tmp_path):
    app, client = site.app, await site.client("viewer")
    delayed = await app.enqueue("work", "delayed", delay_s=HOUR_S)
    await app.enqueue("work", "after", after=[delayed])
    for name in set().union(*EXPECTED.values()) - {"delayed", "after", "child"}:
        await app.enqueue("work", name, tenant="acme")
    settled = "SELECT FROM rota.open_jobs HAVING bool_and(state = 'queued' AND run_after > now() + '10 min')"
    async with working(app):
        await eventually(lambda: query(app, settled))
    await one(app, kind="work", payload="due")

    for newest in (search.NEWEST_MIN, 0):
        monkeypatch.setattr(search, "NEWEST_MIN", newest)
        monkeypatch.setattr(search, "NEWEST_PER_CANDIDATE", 0)
        for substate, names in EXPECTED.items():
            for more in ({}, {"since": "1h"}):
                jobs = (await get(client, "/api/jobs", state=substate, **more))["jobs"]
                assert {json.loads(job["payload_preview"]) for job in jobs} == names
                assert {(job["state"], job["substate"]) for job in jobs} == {("queued", substate)}
    assert len((await get(client, "/api/jobs", state=["retrying", "queued"]))["jobs"]) == 14

    total = (await get(client, "/api/overview"))["total"]
    assert [total[name] for name in ("waiting", "scheduled", "retrying", "suspended")] == [1, 13, 3, 5]
    monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 1)
    counts = await MonitorQueries(await app._database()).counts(ended=True)
    assert counts[0].as_of
    assert counts[0].substates == {"waiting_for_key": 0} | {name: len(names) for name, names in EXPECTED.items()}
    gauges = {family.metric.name: family.series for family in collect(DATABASE_METRICS, QueueSnapshot(counts))}
    assert [[*gauges[name].values()] for name in ("jobs_retrying", "jobs_suspended")] == [[3], [5]]
    (row,) = json.loads((await command(app, tmp_path, "top", "--json")).out)["kinds"]
    assert (row["later"], row["retrying"], row["suspended"]) == (13, 3, 5)

    stranger = await site.client("viewer", tenant="globex")
    for _ in range(2):
        for reader, kind, retried in ((client, "work", 5), (client, "other", 0), (stranger, "work", 0)):
            for span in ("hour", "week"):
                points = (await get(reader, "/api/overview/series", kind=kind, span=span))["points"]
                assert [sum(point[name] for point in points) for name in ("retried", "failed")] == [retried, 0]
        await query(app, "SELECT rota.roll_up()")
    assert await query(app, "SELECT FROM rota.ended_changes UNION ALL SELECT FROM rota.ended_counts") == []


async def test_a_job_is_retrying_whoever_released_it_until_it_is_due_or_replaced(site):
    app, client = site.app, await site.client("viewer")
    await retrying(app, kind="replaced", dedupe=rota.replace_key("k"))
    await app.enqueue("replaced", dedupe=rota.replace_key("k"), delay_s=HOUR_S)
    old, due = await retrying(app, count=2)
    await query(app, "UPDATE rota.open_jobs SET released_as = 'suspended', released_epoch = 0 WHERE id = $1", old)
    await (await app._store()).retry(due)
    assert [job["id"] for job in (await get(client, "/api/jobs", state="retrying"))["jobs"]] == [str(old)]


@pytest.mark.soak
async def test_bulk_actions_select_by_substate_and_worker(site, monkeypatch, tmp_path):
    app, client = site.app, await site.client("operator")
    await retrying(app, count=2)
    await add(app, "scheduled", count=3)
    await add(app, "failed", count=4)
    elsewhere = await one(app, kind="elsewhere")
    await (await app._store()).claim([ClaimRequest("elsewhere", 1, 300.0, 1)], holder=Holder("web-2:7:aa"))
    assert [job["id"] for job in (await get(client, "/api/jobs", worker="web-2:7:aa"))["jobs"]] == [str(elsewhere)]
    assert len((await get(client, "/api/jobs", worker=HOLDER))["jobs"]) == 6

    monkeypatch.setattr(search, "EXAMINED_MAX", 2)
    for wanted, expected in (({}, (9, 5)), ({"state": ["retrying", "failed"]}, (6, 2)), ({"state": "failed"}, (4, 0))):
        preview = await get(client, "/api/bulk-actions/preview", action="delete", **wanted)
        assert (preview["count"], preview["queued"]) == expected
    unconfirmed = await command(app, tmp_path, "jobs", "delete", "--worker", HOLDER)
    assert "6 jobs, of which 2 have yet to run" in unconfirmed.err
    listed = await command(app, tmp_path, "jobs", "list", "--state", "retrying", "--json")
    assert [job["substate"] for job in json.loads(listed.out)["jobs"]] == ["retrying"] * 2

    body = {"action": "delete", "state": ["retrying", "failed"], "worker": HOLDER}
    started = (await client.post("/api/bulk-actions", json=body)).raise_for_status().json()
    assert (started["filter"]["state"], started["filter"]["worker"]) == (body["state"], HOLDER)

    async def finished():
        return await states(app) == {"queued": 3, "leased": 1}

    await eventually(finished)


@pytest.mark.soak
async def test_a_phone_shows_errors_and_a_delete_warns_of_queued_jobs(site):
    app, error = site.app, f"ConnectionError: the mail server refused the connection {MARKUP}"
    await retrying(app, count=2, error=error)
    await one(app, "failed", error=error)
    page = await site.page("/jobs?state=retrying&state=failed", "operator", viewport={"width": 375, "height": 740})
    await expect(page.get_by_text(error).filter(visible=True)).to_have_count(3)
    await page.get_by_label("Select all jobs on this page").check()
    await page.get_by_role("button", name="Delete…").click()
    await expect(page.locator("#queued")).to_have_text("2 of these jobs are queued and have yet to run.")
    await page.goto(f"{site.url}/bulk-actions/new?action=delete")
    await expect(page.locator("#queued")).to_have_text("2 of these jobs are queued and have yet to run.")
