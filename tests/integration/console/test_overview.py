"""The Overview and the admin endpoint, with a real worker."""

import asyncio
import html
import json
import re

import pytest

import rota
from rota.settings import Settings
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import run_jobs, working
from tests.integration.console.sites import MARKUP, PREFIX, check_page, eventually, serving, text_of, update_now
from tests.integration.programs import run_rota
from tests.integration.runners.gateways import TOKEN, gateway


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1))

    @app.job(max_tries=1, limit=3)
    async def mail(ctx, error: str | None):
        if error:
            raise ValueError(error)

    @app.job
    async def globex_export(ctx):
        await asyncio.Event().wait()

    return app


@pytest.fixture
async def busy(app, site):
    """A worker that has finished some jobs of two tenants and of the deployment, and is running one of globex."""
    async with working(app) as worker:
        await app.enqueue("globex_export", tenant="globex")
        await run_jobs(
            app,
            app.new("mail", None),
            app.new("mail", None, tenant="acme"),
            app.new("mail", None, tenant="globex"),
            app.new("mail", MARKUP + "x" * 600, tenant="acme"),
            app.new("mail", "globex is broke", tenant="globex"),
        )
        await app.enqueue("mail", None, tenant="acme", delay_s=3600)
        await app.enqueue("unhandled", tenant="acme")
        await app.enqueue("globex_import", tenant="globex")
        await eventually(lambda: asyncio.sleep(0, worker.running.get("globex_export")))
        yield


def nonzero(jobs):
    return {state: count for state, count in jobs.items() if count and state != "oldest_waiting_s"}


@pytest.mark.ci
async def test_the_deployment_sees_all_jobs_workers_and_findings(site, busy):
    client = await site.client("viewer", payloads=False)
    overview = (await client.get("/api/overview")).json()
    assert {row["kind"]: (nonzero(row["jobs"]), row["no_worker"]) for row in overview["kinds"]} == {
        "globex_export": ({"running": 1}, False),
        "globex_import": ({"waiting": 1}, True),
        "mail": ({"scheduled": 1, "done": 3, "failed": 2}, False),
        "unhandled": ({"waiting": 1}, True),
    }
    assert nonzero(overview["total"]) == {"running": 1, "waiting": 2, "scheduled": 1, "done": 3, "failed": 2}
    for query, expected in (("span=WEEK", (3, 2)), ("kind=unhandled", (0, 0))):
        points = (await client.get(f"/api/overview/series?{query}")).json()["points"]
        assert (sum(point["done"] for point in points), sum(point["failed"] for point in points)) == expected
    (worker,) = (await client.get("/api/workers")).json()["workers"]
    assert worker["state"] == "live"
    assert {one["kind"]: one["limit"] for one in worker["kinds"]}["mail"] == 3
    health = (await client.get("/api/doctor")).json()
    assert not health["ok"]
    assert any("no live worker runs the task unhandled" in check["words"] for check in health["checks"])


async def test_a_tenant_sees_nothing_of_other_tenants(site, busy):
    await site.app.pause("globex_import")
    await site.app.pause(tenant="globex")
    await site.app.pause("unhandled", note="globex floods it", paused_by="globex's account manager")
    assert "globex" in (await (await site.client()).get("/")).text
    client = await site.client(tenant="acme")
    for path in ("/", "/?all_kinds=true&all_workers=true", "/pause", "/api/overview", "/api/pauses", "/api/admin/jobs"):
        response = await client.get(path)
        assert response.status_code == 200 and "globex" not in response.text, path
    total = (await client.get("/api/overview")).json()["total"]
    assert nonzero(total) == {"waiting": 1, "scheduled": 1, "done": 2, "failed": 1}
    page = text_of(await client.get("/"))
    assert "Throughput 2 done" in page and "Failures 1 failed" in page
    assert "The task unhandled is paused by the deployment&#39;s operators" in page
    assert "Workers" not in page and "Health" not in page
    assert [(await client.get(path)).status_code for path in ("/api/workers", "/api/doctor")] == [403, 403]


@pytest.mark.soak
async def test_the_settings_in_which_workers_differ_are_named(app, site, migrated_dsn):
    other = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.2, exec_token="hunter2"))

    @other.job
    async def report(ctx):
        pass

    async with other, working(app), working(other):
        database = await app._database()
        await eventually(lambda: database.fetch("SELECT FROM rota.servers HAVING count(*) = 2"))
        assert "hunter2" not in str(await database.fetch("SELECT s::text FROM rota.servers AS s"))
        page = text_of(await (await site.client()).get("/"))
    assert re.search(r"settings: exec_token is secret #\w{4} on \S+ and the default on \S+; poll_s is 0.1 on", page)


@pytest.mark.soak
async def test_the_admin_endpoint_returns_what_the_command_prints(site, busy, migrated_dsn, tmp_path):
    for tenant, options in ((None, []), ("acme", ["--tenant", "acme"])):
        body = (await (await site.client(tenant=tenant)).get("/api/admin/jobs")).json()
        command = ["admin", "jobs", "--json", *options]
        printed = await asyncio.to_thread(run_rota, command, folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
        assert body == json.loads(printed.out)
    assert {"kind": "mail", "state": "done", "count": 2} in body["jobs"]
    assert [(job["tenant"], len(job["error"])) for job in body["failed"]] == [("acme", 500)]
    assert (await (await site.client("operator")).get("/api/admin/jobs")).status_code == 403
    assert (await (await site.anonymous()).get("/api/admin/jobs")).status_code == 401


@pytest.mark.soak
async def test_every_number_links_to_that_many_jobs(site, busy):
    client = await site.client()
    page = (await client.get("/")).text
    links = re.findall(rf'href="{PREFIX}(/jobs\?(?!worker)[^"]+)">(?:\w+<strong[^>]*>)?(\d+)', page)
    assert len(links) == 7 + 2 + 6, "the tiles, the totals of two charts, and the table's cells that are not 0"
    for path, number in links:
        assert len((await client.get("/api" + html.unescape(path))).json()["jobs"]) == int(number), path


async def test_invalid_parameters_are_refused(site):
    client = await site.client(tenant="acme")
    assert (await client.get("/?sort=__class__")).status_code == 400
    for path, field in (("/api/overview/series?span=year", "span"), ("/api/overview/series?kind=%00", "kind")):
        response = await client.get(path)
        assert (response.status_code, response.json()["field"]) == (400, field)


async def test_the_page_works_when_the_health_checks_cannot_run(migrated_dsn, tmp_path):
    settings = Settings(dsn=migrated_dsn, gateway_token=TOKEN, gateway_ca=str(tmp_path / "missing.pem"))
    async with gateway(migrated_dsn), serving(rota.App(settings=settings)) as site:
        database = await site.app._database()
        await eventually(lambda: database.fetch("SELECT FROM rota.gateways"))
        response = await (await site.client()).get("/")
    assert response.status_code == 200 and "the checks could not run" in response.text


@pytest.mark.ci
async def test_the_page_follows_the_queue_and_pauses_it(app, site):
    page = await site.page("/", "operator")
    await expect(page.get_by_text("No jobs yet")).to_be_visible()
    await expect(page.get_by_text("No worker is running", exact=True)).to_be_visible()
    await check_page(page, "overview-empty")

    async with working(app):
        await run_jobs(app, app.new("mail", None), app.new("mail", MARKUP, tenant=MARKUP))
        await update_now(page)
        await expect(page.locator("#failures")).to_contain_text(MARKUP)
        await expect(page.locator("#workers")).to_contain_text("mail 0/3")
        await page.get_by_role("link", name="Charts of mail").click()
        await page.get_by_role("link", name="Week").click()
        await expect(page.get_by_role("heading", name="Activity of mail")).to_be_visible()
        await expect(page.get_by_role("img", name=re.compile("^Throughput. Done per 6 h: 1"))).to_be_visible()
        await expect(page.get_by_role("img", name=re.compile("^Run time. The peak was"))).to_be_visible()

        await page.get_by_role("link", name="Pause mail").click()
        await page.get_by_label("Duration").fill("soon")
        await page.get_by_label("Note").fill(MARKUP)
        await page.get_by_role("button", name="Pause").click()
        await expect(page.get_by_role("alert")).to_contain_text("Invalid “Duration”")
        await check_page(page, "pause")
        await page.get_by_label("Duration").fill(" 2 Hours ")
        await page.get_by_role("button", name="Pause").click()
        await expect(page.locator("#pauses")).to_contain_text(MARKUP)
        await expect(page.locator("#kind-mail")).to_contain_text("paused")
        (pause,) = await app.pauses()
        assert (pause.name, (pause.until - pause.paused_at).total_seconds()) == ("mail", 7200)
        await check_page(page, "overview")

        job = await app.enqueue("mail", None)
        await page.locator("#pauses").get_by_role("button", name="Resume").click()
        await expect(page.get_by_text("Jobs of the task mail are resumed.")).to_be_visible()
        await app.result(job, timeout_s=60)


async def test_the_menu_leaves_out_slots_and_runners_that_are_not_in_use(site):
    client = await site.client()
    assert "Schedules Webhooks" in text_of(await client.get("/jobs"))
    assert "Schedules Runners Webhooks" in text_of(await client.get("/runners"))
