"""Seeing, pausing and moving the jobs of a queue, in the console, the API, the commands and the metrics."""

import asyncio
import json

import pytest

import rota
from rota.queue.monitor.io import search, statistics
from rota.queue.monitor.io.metrics import DATABASE_METRICS, QueueSnapshot
from rota.queue.monitor.io.queries import MonitorQueries
from rota.settings import Settings
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import working
from tests.integration.console.sites import check_page, eventually
from tests.integration.programs import run_rota

pytestmark = pytest.mark.ci


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1))

    @app.task(name="mail")
    def mail(): ...

    @app.task(name="transcode", queue="video")
    async def transcode(): ...

    return app


async def sql(app, text):
    return [tuple(row) for row in await (await app._database()).fetch(text)]


@pytest.fixture
def command(migrated_dsn, tmp_path):
    return lambda line: asyncio.to_thread(run_rota, line.split(), folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})


async def fill(app):
    """Adds 2 jobs to default, 3 to video, 1 to a tenant's own queue, and 5 of one key to urgent, an hour ago."""
    await sql(app, "INSERT INTO rota.declared_kinds VALUES ('mail', '{default}', '{}'), ('transcode', '{video}', '{}')")
    jobs = [app.new("mail"), app.new("mail", delay_s=7200), app.new("transcode", tenant="acme"), app.new("transcode")]
    jobs += [app.new("mail", queue="video"), app.new("mail", queue="globex", tenant="globex")]
    await app.enqueue_many(jobs + [app.new("transcode", queue="urgent", order_key="k") for _ in range(5)])
    await sql(app, "UPDATE rota.open_jobs SET run_after = run_after - interval '1 hour'")
    await sql(app, "SELECT kinds FROM rota.admit(NULL, false)")


async def depths(app):
    found = await MonitorQueries(await app._database()).queues()
    return {one.queue: one.due + one.waiting_for_key + one.later for one in found.queues}


@pytest.mark.parametrize("is_long", [False, True])
async def test_figures_and_lists_by_queue(app, site, monkeypatch, is_long):
    if is_long:
        monkeypatch.setattr(statistics, "QUEUED_LIVE_MAX", 2)
        monkeypatch.setattr(search, "NEWEST_MIN", 1)
        monkeypatch.setattr(search, "NEWEST_PER_CANDIDATE", 0)
    await fill(app)
    operator, tenant = await site.client(), await site.client(tenant="acme")
    for name in ("video", "globex"):
        assert (await operator.post("/api/pauses", json={"scope": "queue", "name": name})).status_code == 200
    found = (await operator.get("/api/queues")).json()
    assert (found["as_of"] is not None) == is_long
    assert [(q["queue"], q["due"], q["waiting_for_key"], q["later"], q["paused"]) for q in found["queues"]] == [
        ("default", 1, 0, 1, False),
        ("globex", 1, 0, 0, True),
        ("urgent", 1, 4, 0, False),
        ("video", 3, 0, 0, True),
    ]
    for name, count in (await depths(app)).items():
        assert len((await operator.get(f"/api/jobs?queue={name}")).json()["jobs"]) == count
    for path in ("/api/queues", "/queues", "/api/pauses", "/"):
        text = (await tenant.get(path)).text
        assert "video" in text and "globex" not in text, path

    queries = MonitorQueries(await app._database())
    snapshot = QueueSnapshot(await queries.counts(ended=False), queues=(await queries.queues()).queues)
    values = {metric.name: metric.read(snapshot) for metric in DATABASE_METRICS}
    assert (values["jobs_waiting_for_key"]["transcode"], values["jobs_suspended"]["transcode"]) == (4, 0)
    for labels in (("urgent", "waiting_for_key"), ("video", "due")):
        assert 3600 <= values["queue_oldest_wait_seconds"][labels] < 3900

    monkeypatch.setattr(statistics, "QUEUES_MAX", 2)
    assert await depths(app) == {"globex": 1, "video": 3}


@pytest.mark.soak
async def test_the_first_worker_of_a_paused_role_runs_only_other_queues(app, site, command):
    await app.pause(queue="video")
    held, free = await app.enqueue("transcode"), await app.enqueue("transcode", queue="urgent")
    async with working(app):
        await app.result(free, timeout_s=60)
        assert await sql(app, "SELECT id, lease_epoch FROM rota.open_jobs") == [(held.id, 0)]
        assert await sql(app, "SELECT rota.demand()") == [(0,)]
        assert "rota resume --queue video" in (await command(f"jobs why {held.id}")).out
        queues = json.loads((await command("top --json")).out)["queues"]
        assert [(q["queue"], q["due"], q["done"], q["workers"]) for q in queues] == [
            ("default", 0, 0, 1),
            ("urgent", 0, 1, 1),
            ("video", 1, 0, 1),
        ]
        await app.resume(queue="video")
        await app.result(held, timeout_s=60)


async def test_a_paused_queue_needs_no_worker_for_its_jobs_or_schedules(app, site):
    await app.enqueue("mail", queue="slow")
    await sql(app, "SELECT rota.set_schedule('s', 'mail', every_s => 60, queue => 'slow')")
    assert await sql(app, "SELECT rota.demand(), rota.demand(role => 'slow')") == [(1, 1)]
    await app.pause(queue="slow")
    assert await sql(app, "SELECT rota.demand(), rota.demand(role => 'slow')") == [(0, 0)]


async def test_a_bare_name_pauses_the_queue_until_a_kind_has_that_name(app, site, command):
    async def after(line):
        await command(line)
        return {f"{one.scope} {one.name}" for one in await app.pauses()}

    await fill(app)
    for resume in ("resume urgent", "resume --queue urgent"):
        assert await after("pause urgent") == {"kind urgent", "queue urgent"}
        assert await after(resume) == set()
    assert await after("pause --queue urgent") == {"queue urgent"}
    assert await after("resume urgent") == set()
    await after("pause urgent")
    await sql(app, "INSERT INTO rota.declared_kinds VALUES ('urgent', '{default}', '{}')")
    assert await after("pause urgent") == {"kind urgent"}
    await app.pause(queue="urgent")
    assert await after("resume urgent") == {"queue urgent"}


async def test_moving_with_the_command_and_the_api(app, site, command):
    await fill(app)
    assert "3 moved" in (await command("jobs move --queue video --to-queue slow --yes")).out
    first, second, _ = json.loads((await command("jobs list --queue slow --json")).out)["jobs"]
    await command(f"jobs move {first['id']} --to-queue fast")
    operator, tenant = await site.client(), await site.client(tenant="acme")
    for name, status in (("Not valid", 400), ("all", 400), ("fast", 200)):
        assert (await operator.post(f"/api/jobs/{second['id']}/move", json={"to_queue": name})).status_code == status
    assert (await operator.post("/api/bulk-actions", json={"action": "move"})).status_code == 400
    assert (await tenant.post("/api/bulk-actions", json={"action": "move", "to_queue": "x"})).status_code == 403
    await command("jobs cancel --queue globex --yes")
    assert await depths(app) == {"default": 2, "fast": 2, "globex": 0, "slow": 1, "urgent": 5}
    assert (await operator.post("/api/bulk-actions", json={"action": "delete", "queue": ["slow"]})).json()["total"] == 1


@pytest.mark.soak
async def test_pausing_and_moving_in_the_browser(app, site):
    await fill(app)
    await app.pause("mail")
    page = await site.page("/", "operator")
    gap = await page.locator("#kind-mail .overview-actions").evaluate("""cell => {
        const text = node => { const r = new Range(); r.selectNodeContents(node); return r.getBoundingClientRect(); };
        return text(cell.querySelectorAll("a")[2]).left - text(cell.querySelectorAll("a")[1]).right; }""")
    await check_page(page, "overview-paused-kind")
    assert gap >= 10
    await page.get_by_role("link", name="Queues", exact=True).click()
    await page.get_by_label("Pause video").click()
    await page.get_by_role("button", name="Pause", exact=True).click()
    await expect(page.locator("#queue-video")).to_contain_text("paused")
    await check_page(page, "queues")
    await page.get_by_label("Move jobs of video").click()
    await page.get_by_label("New queue").fill("slow")
    await check_page(page, "queues-move")
    await page.get_by_role("button", name="Move 3 jobs").click()

    async def moved():
        return (await depths(app)).get("slow") == 3

    await eventually(moved)
    page = await site.page("/jobs?queue=slow", "operator")
    await page.locator("[data-row]").first.check()
    await page.get_by_label("New queue").fill("fast")
    await check_page(page, "queues-selected")
    await page.get_by_label("New queue").press("Enter")
    await expect(page.get_by_text("1 job was moved.")).to_be_visible()
    assert (await depths(app))["fast"] == 1
    await page.locator("#rows th a").first.click()
    await page.get_by_label("Move to the queue").fill("fast")
    await check_page(page, "queues-job")
    await page.get_by_role("button", name="Move", exact=True).click()
    await expect(page.get_by_text("The job was moved to the queue fast.")).to_be_visible()


async def test_jobs_that_are_set_aside_appear_as_due_and_paused(app, site, command):
    job, *_ = await app.enqueue_many([app.new("mail", queue="bulk") for _ in range(500)])
    await app.pause(queue="bulk")
    assert await (await app._store()).set_aside_paused(["mail"]) == 500
    why = (await command(f"jobs why {job.id}")).out
    assert "Queue bulk was paused" in why and "start time" not in why
    client = await site.client()
    assert [one for one in (await client.get("/api/doctor")).json()["checks"] if "waiting" in one.values()] == []
    assert (await client.get("/api/jobs?state=suspended")).json()["jobs"] == []
    assert len((await client.get("/api/jobs?due=true")).json()["jobs"]) == 50


async def test_retries_and_cancelled_jobs_add_no_latency(app, site):
    @app.task(name="fails", retry=rota.Fixed(3600))
    async def fails():
        raise ValueError

    await app.cancel((await app.enqueue("mail")).id)
    await app.enqueue("fails")
    async with working(app):
        await eventually(lambda: sql(app, "SELECT FROM rota.open_jobs WHERE last_error IS NOT NULL"))
    (queue,) = (await MonitorQueries(await app._database()).queues()).queues
    assert (queue.due, queue.later, queue.oldest_wait_s) == (0, 1, None)
