"""Signals and messages from the console: their real effect, and forms that answer only the wait that they show."""

import re

import pytest

import rota
from rota.queue.pause import PauseScope
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import WAIT_S, working
from tests.integration.console.sites import check_page, update_now
from tests.integration.console.workflows import suspended_at
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn))

    @app.job
    async def expense(ctx: rota.Context, payload: dict) -> list:
        return [await ctx.wait("manager", type=bool), await ctx.wait("finance", type=bool)]

    return app


async def form_of(client, job_id, noun):
    """Returns the fields of the form for the job's first wait."""
    (seen, *_) = re.findall(rf'id="{noun}-(\w+)"', (await client.get(f"/jobs/{job_id}")).text)
    return {"id": str(job_id), "seen": seen}


async def test_the_result_is_the_verdict_of_the_task(site):
    app, client = site.app, await site.client("operator")
    async with working(app):
        job = await app.enqueue("expense", {})
        await suspended_at(app, job, "manager")
        form = await form_of(client, job.id, "signal") | {"name": "manager", "wait_s": 30}
        assert (await client.submit("signal_job", **form, value=" ")).status_code == 400
        rejected = await client.submit("signal_job", **form, value='"yes"')
        assert rejected.status_code == 409 and "Expected `bool`" in rejected.text
        assert (await client.submit("signal_job", **form, value="false")).status_code == 303
        await suspended_at(app, job, "finance")
        stale = await client.submit("signal_job", **form | {"name": "finance"}, value="false")
        assert stale.status_code == 409
        last = await client.post(f"/api/jobs/{job.id}/signals", json={"name": "finance", "wait_s": 30})
        assert last.json()["effect"] == "accepted"
        assert await app.result(job, timeout_s=WAIT_S) == [False, True]


async def test_a_form_answers_one_receive_and_a_paused_job_does_not_continue(site, jobs):
    run, client = await jobs.start("chat"), await site.client("operator")
    await run.receive("turn-1", "chat")
    await run.wait("approval")
    await run.sleep("nap", 3600)
    await run.suspend("turn-1", "approval", "nap")
    form = await form_of(client, run.id, "message") | {"name": "chat"}
    assert [(await client.submit("send_message", **form, value=n)).status_code for n in "12"] == [303, 409]
    unawaited = await client.post(f"/api/jobs/{run.id}/messages", json={"name": "log", "value": None, "key": None})
    assert unawaited.json()["effect"] == "kept"
    await jobs.store.pause(PauseScope.KIND, "chat", paused_by="ann")
    for action, body in (("signals", {"name": "approval", "value": None}), ("wake", {})):
        response = await client.post(f"/api/jobs/{run.id}/{action}", json=body)
        assert response.json()["message"].endswith("held by the pause of the task chat.")


@pytest.mark.ci
async def test_an_answer_that_is_typed_for_one_wait_does_not_reach_the_next(site):
    app = site.app
    async with working(app):
        job = await app.enqueue("expense", {})
        await suspended_at(app, job, "manager")
        page = await site.page(f"/jobs/{job.id}", "operator")
        field = page.get_by_label("Value for manager")
        await field.fill("false")
        await field.blur()
        await check_page(page, "job-answer")
        await app.signal(job.id, "manager", True)
        await suspended_at(app, job, "finance")
        async with page.expect_response(lambda response: "rota-live" in response.request.headers):
            await update_now(page)
        await field.press("Enter")
        await expect(page.get_by_role("alert")).to_contain_text("The wait for 'manager' no longer exists")
        await expect(field).to_have_value("false")
        await page.reload()
        await expect(page.get_by_label("Value for finance")).to_have_value("")
