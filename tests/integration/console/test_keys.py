"""Operators see the keys for which jobs wait, skip failed jobs and change limits."""

import asyncio
import re

import pytest

import rota
from rota.queue.job import Finish, Outcome
from rota.queue.monitor.io import keys
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page
from tests.integration.console.test_start_conditions import blocked
from tests.integration.programs import run_rota
from tests.integration.queue.admin.seeding import claim, query

SHOP = f"shop/{MARKUP}"


async def backlog(app, jobs, key=SHOP, **limits):
    """Adds jobs under a key, starts the first, and returns their ids."""
    limit = rota.KeyLimit(key, **(limits or {"concurrency": 1}))
    added = [(await app.enqueue("sync", key_limit=limit)).id for _ in range(jobs)]
    await (await app._store()).admit()
    await claim(app, "sync", 1)
    return added


async def command(app, folder, *words):
    done = await asyncio.to_thread(run_rota, words, folder=folder, environ={"ROTA_DSN": app.settings.dsn})
    return " ".join((done.out + done.err).split())


async def test_the_api_lists_the_longest_backlogs_with_their_holders(site):
    failed, _ = await blocked(site.app)
    shop, quota = await backlog(site.app, 5), await backlog(site.app, 3, "api", rate=rota.Rate(1, 86_400))
    operator, tenant = await site.client("operator"), await site.client("operator", tenant="acme")
    found = (await operator.get("/api/keys")).json()["keys"]
    assert [(one["key"], one["waiting"], [(h["reason"], h["job_id"]) for h in one["held_by"]]) for one in found] == [
        (SHOP, 4, [("leased", str(shop[0]))]),
        ("api", 2, [("rate", None), ("leased", str(quota[0]))]),
        (f"account {MARKUP}", 1, [("failed", str(failed))]),
    ]
    for body, status in (
        ({"key": "none", "concurrency": 2}, 404),
        ({"key": SHOP}, 400),
        ({"key": "\0", "concurrency": 1}, 400),
    ):
        assert (await operator.put("/api/keys/limit", json=body)).status_code == status
    assert (await tenant.get("/api/keys")).status_code == 403
    assert (await tenant.put("/api/keys/limit", json={"key": SHOP, "concurrency": 9})).status_code == 403
    assert (await tenant.post(f"/api/jobs/{failed}/skip")).status_code == 404


async def test_a_long_backlog_is_found_behind_more_jobs_than_are_read(site, monkeypatch):
    await query(
        site.app,
        "SELECT rota.enqueue_with('sync', order_key => least(i, 900)::text) FROM generate_series(800, 999) AS i",
    )
    await (await site.app._store()).admit()
    monkeypatch.setattr(keys, "READ_MAX", 20)
    monkeypatch.setattr(keys, "WAITING_MAX", 50)
    (found,) = (await keys.key_backlogs(await site.app._database())).keys
    assert (found.key, found.waiting, found.exact) == ("900", 50, False)


async def test_the_commands_list_keys_and_change_a_limit_as_why_advises(site, tmp_path):
    app = site.app
    assert await command(app, tmp_path, "keys", "list") == "No job waits for a key."
    jobs = await backlog(app, 3, "-100")
    listed = await command(app, tmp_path, "keys", "list")
    assert listed.startswith("-100 (1 at once): 2 waiting") and f"Job {jobs[0]} is running." in listed
    assert "rota keys limit --concurrency N -- -100" in await command(app, tmp_path, "jobs", "why", str(jobs[1]))
    assert "3 jobs of the key -100 got" in await command(
        app, tmp_path, "keys", "limit", "--concurrency", "2", "--", "-100"
    )
    assert "Invalid concurrency=0" in await command(app, tmp_path, "keys", "limit", "a", "--concurrency", "0")
    assert "No queued or running job" in await command(app, tmp_path, "keys", "limit", "a", "--rate", "5/s")


@pytest.mark.soak
async def test_no_retry_is_advised_that_would_be_refused(site, tmp_path):
    app, options = site.app, {"order_key": "account", "dedupe": rota.open_key("post")}
    store, failed = await app._store(), await app.enqueue("post", **options)
    dependent = await app.enqueue("mail", after=[failed])
    await store.admit()
    (job,) = await claim(app, "post", 1)
    await store.finish([Finish(job.lease, Outcome.FAILED, error="closed")])
    await app.enqueue("post", dedupe=options["dedupe"])
    behind = await app.enqueue("post", order_key="account")
    await store.admit()
    for words in (["doctor"], ["jobs", "why", str(failed.id)], ["jobs", "why", str(behind.id)]):
        advice = await command(app, tmp_path, *words)
        assert f"rota jobs skip {failed.id}" in advice and "jobs retry" not in advice
    assert f"retried first: rota jobs why {failed.id}" in await command(app, tmp_path, "jobs", "why", str(dependent.id))


@pytest.mark.ci
async def test_an_operator_changes_a_limit_and_skips_a_job_in_the_browser(site):
    failed, _ = await blocked(site.app)
    await backlog(site.app, 5)
    await backlog(site.app, 3, "api", rate=rota.Rate(1, 86_400))
    page = await site.page("/keys", "operator")
    await check_page(page, "keys")
    await page.get_by_role("link", name="Change limit").first.click()
    await page.get_by_label("Jobs that run at once").fill("3")
    await check_page(page, "key-limit")
    await page.get_by_role("button", name="Set limit").click()
    await expect(page.locator("#keys")).to_contain_text("3 at once")
    shortened = await page.locator(f"#keys a[href$='{failed}']").inner_text()
    await page.goto(f"{site.url}/jobs/find?id={shortened}")
    await expect(page.locator("#summary")).to_contain_text("blocks the later jobs")
    await check_page(page, "job-blocking")
    await page.get_by_role("button", name="Skip").click()
    await page.get_by_role("dialog").get_by_role("button", name="Skip").click()
    await expect(page.locator("#summary")).to_contain_text("was skipped")
    await expect(page.locator("#summary")).to_contain_text("The account is closed")


@pytest.mark.soak
async def test_waiting_for_a_key_is_not_suspended(site, tmp_path):
    running, parked = await backlog(site.app, 2)
    after = await site.app.enqueue("mail", after=[parked])
    client = await site.client("viewer")
    for state, job_id in (("waiting_for_key", parked), ("suspended", after.id)):
        found = (await client.get("/api/jobs", params={"state": state})).json()["jobs"]
        assert [(job["id"], job["substate"]) for job in found] == [(str(job_id), state)]
        for path in (f"/jobs/{job_id}", f"/api/jobs/{job_id}", f"/api/jobs/{job_id}/related", f"/jobs?state={state}"):
            assert not re.search(r"9999-\d\d-|\d{5} d\b", (await client.get(path)).text)
    assert "sync waiting_for_key" in await command(site.app, tmp_path, "jobs", "list", "--state", "waiting_for_key")
    page = await site.page("/jobs", "operator")
    await page.get_by_role("link", name="Waiting for key 1").click()
    await expect(page.get_by_role("link", name="Suspended 1")).to_be_visible()
    await check_page(page, "jobs-waiting-for-key")
    await page.goto(f"{site.url}/jobs/{parked}")
    await expect(page.locator("#summary .badge")).to_have_text("waiting for key")
    await expect(page.locator("#why")).to_contain_text(f"Job {running} is running")
    await check_page(page, "job-waiting-for-key")
