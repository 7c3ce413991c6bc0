"""`why`, `doctor` and the console explain queues, deadlines and keys."""

import asyncio

import pytest

import rota
from rota.queue.job import Finish, Outcome
from rota.queue.monitor.io.conditions import check_conditions
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import working
from tests.integration.console.sites import MARKUP, eventually
from tests.integration.programs import run_rota
from tests.integration.queue.admin.seeding import claim, query

pytestmark = pytest.mark.ci


async def blocked(app):
    """Returns a failed job, and another tenant's job behind it."""
    store, options = await app._store(), {"order_key": f"account {MARKUP}", "queue": "ledger", "expires": 3600}
    failed = await app.enqueue("post", tenant="globex", **options)
    behind = await app.enqueue("post", tenant="acme", key_limit=rota.KeyLimit("bank", concurrency=3), **options)
    await store.admit()
    (job,) = await claim(app, "post", 1)
    await store.finish([Finish(job.lease, Outcome.FAILED, error="The account is closed")])
    return failed.id, behind.id


async def test_a_blocked_key_and_a_queue_without_a_worker_are_explained(site, tmp_path):
    app = site.app
    failed, behind = await blocked(app)

    async def command(*words):
        done = await asyncio.to_thread(run_rota, words, folder=tmp_path, environ={"ROTA_DSN": app.settings.dsn})
        return " ".join(done.out.split())

    assert f"because job {failed} has failed" in await command("jobs", "why", str(behind))
    assert "a failed job blocks 1 job of the order key account" in await command("doctor")
    page = (await (await site.client("viewer", tenant="acme")).get(f"/jobs/{behind}")).text
    assert "blocks the key" in page
    assert str(failed) not in page

    assert f"rota jobs skip {failed}" in await command("jobs", "why", str(failed))
    assert "was skipped" in await command("jobs", "skip", str(failed))
    other = rota.App(settings=rota.Settings(dsn=app.settings.dsn, queue=("elsewhere",)))
    other.job("post")(lambda: None)
    async with other, working(other):
        await eventually(lambda: query(app, "SELECT FROM rota.jobs, rota.servers WHERE key_stage = 'admitted'"))
        assert "No live worker runs task post in its queue ledger" in await command("jobs", "why", str(behind))
        (check,) = await check_conditions(await app._database())
        assert check.advice == "Start one: rota worker --queue ledger"
        assert not await (await app._store()).orphan_kinds()
        await app.enqueue("post")
        assert [one.kind for one in await (await app._store()).orphan_kinds()] == ["post"]


@pytest.mark.soak
async def test_the_pages_show_the_conditions_and_a_copy_keeps_them(site):
    _, behind = await blocked(site.app)
    page = await site.page("/", "operator")
    await expect(page.get_by_text(f"of the order key account {MARKUP}").first).to_be_visible()
    await page.goto(f"{site.url}/jobs/{behind}")
    await expect(page.locator("#details")).to_contain_text("bank (3 at once)")
    await expect(page.locator("#summary")).to_contain_text("the earlier jobs of its order key")
    await page.goto(f"{site.url}/jobs/new?copy={behind}")
    await page.get_by_role("button", name="Enqueue", exact=True).click()
    await expect(page.locator("#details")).to_contain_text("ledger")
