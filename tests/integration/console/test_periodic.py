"""The Periodic pages and their operations, with a real worker."""

import pytest

import rota
from rota.settings import Settings
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import run_jobs, working
from tests.integration.console.sites import MARKUP, check_page, eventually, text_of, update_now

pytestmark = pytest.mark.ci

REPORT = {"name": "report"}


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1))

    @app.cron("0 3 29 2 *", tz="Europe/Berlin", max_tries=1)
    async def report(ctx):
        raise ValueError(f"{ctx.job.tenant} {MARKUP}")

    @app.every(hours=1, minutes=30)
    async def sweep(ctx):
        pass

    return app


@pytest.fixture
async def worker(app, site):
    async with working(app):
        await eventually((await app._store()).passes)
        yield


async def test_a_task_is_run_by_hand_and_keeps_its_schedule(site, worker):
    client = await site.client("operator")
    report, sweep = (await client.get("/api/periodic")).json()["tasks"]
    assert report["schedule_in_words"] == "At 03:00 on February 29 (Europe/Berlin)"
    assert report["next_run_at"].endswith("-02-29T02:00:00Z")
    assert (sweep["schedule_in_words"], sweep["runs"]) == ("Every 1 hour 30 minutes", [])

    run = (await client.post("/api/periodic/run", json=REPORT)).json()
    with pytest.raises(rota.JobFailed):
        await site.app.result(run["id"], timeout_s=60)
    after = (await client.get("/api/periodic/task", params=REPORT)).json()
    assert [(one["id"], one["state"]) for one in after["runs"]] == [(run["id"], "failed")]
    assert MARKUP in after["runs"][0]["error"]
    assert after["next_run_at"] == report["next_run_at"]

    await site.app.pause("sweep")
    assert (await client.post("/api/periodic/run", json={"name": "sweep"})).json()["paused"]
    for response in (
        await client.post("/api/periodic/run", json={"name": "nightly"}),
        await client.get("/api/periodic/task?name=nightly"),
    ):
        assert (response.status_code, response.json()["field"]) == (404, "name")


async def test_viewers_and_tenants_only_look(app, site, worker):
    await run_jobs(app, app.new("report", {"due_at": "2030-01-01T00:00:00Z"}, tenant="globex"))
    viewer, tenant = await site.client("viewer"), await site.client(tenant="acme")
    for client in (viewer, tenant):
        assert (await client.post("/api/periodic/run", json=REPORT)).status_code == 403
        page = text_of(await client.get("/periodic"))
        assert "sweep" in page and "Run now" not in page and "Pause" not in page
    assert "globex" in (await viewer.get("/periodic/task", params=REPORT)).text
    assert (await tenant.get("/api/periodic/task", params=REPORT)).json()["runs"] == []


async def test_the_page_runs_pauses_and_resumes_a_task(app, site):
    page = await site.page("/periodic", "operator")
    await expect(page.get_by_text("No schedules in the code")).to_be_visible()
    async with working(app):
        await update_now(page)
        row = page.locator("#task-report")
        await row.get_by_role("button", name="Pause").click()
        await expect(row).to_contain_text("paused")
        await row.get_by_role("button", name="Run now").click()
        await expect(page.get_by_text("report will run when its pause ends.")).to_be_visible()
        await row.get_by_role("button", name="Resume").click()
        await expect(row).to_contain_text("failed")
        await check_page(page, "periodic")
        await row.get_by_role("link", name="History of report: 1 of the last 1 runs failed").click()
        await expect(page.locator("#history")).to_contain_text(MARKUP)
        await check_page(page, "periodic-task")
