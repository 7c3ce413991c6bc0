"""The main use of each part of the console whose other tests belong to CI."""

from urllib.parse import quote

import pytest

import rota
from rota.console import User
from rota.queue.io.machines import MachineStore
from rota.testing import drain
from tests.integration.console.running_worker import working
from tests.integration.console.sites import PREFIX, eventually, serving, text_of
from tests.integration.console.workflows import suspended_at


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.job
    async def part(ctx): ...

    @app.job
    async def review(ctx):
        await ctx.spawn("first", part)
        return [await ctx.wait("approval"), await ctx.receive("turn", "chat")]

    @app.cron("0 3 29 2 *")
    async def report(ctx):
        return "reported"

    return app


async def test_a_workflow_is_shown_and_continued_and_a_schedule_is_run(app, site):
    client, job = await site.client("operator"), await app.enqueue("review")
    async with working(app):
        await eventually((await app._store()).passes)
        await suspended_at(app, job, "approval")
    steps = (await client.get(f"/api/jobs/{job.id}/steps")).json()["steps"]
    assert [(step["name"], step["state"]) for step in steps] == [("first", "done"), ("approval", "waiting")]
    assert "Waiting for signal approval" in text_of(await client.get(f"/jobs/{job.id}"))
    (child,) = await app.jobs.list(task="part")
    assert str(child.id) in (await client.get(f"/api/jobs/{job.id}/related")).text
    assert "report" in text_of(await client.get("/periodic"))

    for path, name, value in (("signals", "approval", "ann"), ("messages", "chat", "hello")):
        assert (await client.post(f"/api/jobs/{job.id}/{path}", json={"name": name, "value": value})).json()["sent"]
    run = (await client.post("/api/periodic/run", json={"name": "report"})).json()
    await drain(app)
    assert await app.result(job, timeout_s=0) == ["ann", "hello"]
    assert await app.result(run["id"], timeout_s=0) == "reported"


async def test_a_job_is_moved_to_a_paused_queue_and_a_resting_machine_is_shown(app, site):
    client, job = await site.client("operator"), await app.enqueue("part", queue="fast")
    (await client.post("/api/pauses", json={"scope": "queue", "name": "slow"})).raise_for_status()
    (await client.post(f"/api/jobs/{job.id}/move", json={"to_queue": "slow"})).raise_for_status()
    queues = (await client.get("/api/queues")).json()["queues"]
    assert [(one["queue"], one["paused"]) for one in queues if one["due"]] == [("slow", True)]
    assert "slow" in text_of(await client.get("/queues"))

    machines = MachineStore(await app._database())
    for work in "abc":
        await machines.failed("ocr", "box:8750", work, "", "no model")
        await machines.succeeded("ocr", "other:8750", work, "", "globex")
    assert "box:8750 is resting" in text_of(await client.get("/"))


async def test_a_mounted_console_uses_the_login_of_its_host(app):
    def member(request):
        return User("staff", "operator", tenant=None) if "member" in request.cookies else None

    async with serving(app, authenticate=member, login_url="/login") as site:
        client = await site.anonymous()
        assert (await client.get("/queues")).headers["Location"] == "/login?next=" + quote(f"{PREFIX}/queues", safe="")
        client.cookies["member"] = "1"
        (await client.post("/api/pauses", json={"scope": "all"})).raise_for_status()
        assert [pause.paused_by for pause in await app.pauses()] == ["staff"]
