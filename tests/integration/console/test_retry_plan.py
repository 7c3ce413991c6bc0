"""The plan of a retry in the admin API and on the pages."""

import pytest

from rota.queue.job import Finish, Outcome
from rota.queue.steps import Begin, Failed, Succeeded, Wait
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page
from tests.integration.console.test_jobs_browser import button, confirm
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811


async def undone_trip(jobs):
    run = await jobs.start("trip", tenant="acme")
    mails = [await jobs.add("mail", after=(run.id,), tenant=tenant) for tenant in ("acme", "globex")]
    await run.step("flight")
    await run.failed_try("hotel", None)
    await run.step(f"cancel {MARKUP}")
    await jobs.store.finish([Finish(run.lease, Outcome.FAILED, error="Full", failed_step="hotel")])
    return run.id, *mails


async def test_the_api_needs_a_choice_and_retries_only_the_dependents_of_the_tenant(site, jobs):
    trip, own, foreign = await undone_trip(jobs)
    client = await site.client("operator", tenant="acme")
    assert (await client.post(f"/api/jobs/{trip}/retry", json={"dependents": True})).status_code == 409
    several = await client.post("/api/job-actions", json={"action": "retry", "ids": [str(trip)]})
    assert several.json()["results"][0]["outcome"] == "needs_choice"
    assert str(foreign) not in (await client.get(f"/jobs/{trip}")).text
    kept = await client.post(f"/api/jobs/{trip}/retry", json={"keep_steps": True})
    assert kept.json()["message"].endswith(f"Dependents not retried: job {own}.")
    await client.post(f"/api/jobs/{trip}/retry", json={"restart": True, "dependents": True})
    assert [(await jobs.row(one)).state for one in (trip, own, foreign)] == ["queued", "queued", "cancelled"]


@pytest.mark.ci
async def test_the_pages_show_the_plan(site, jobs):
    trip, *_ = await undone_trip(jobs)
    page = await site.page("/bulk-actions/new?action=retry&state=failed", "operator")
    await expect(page.locator("main")).to_contain_text("It will be skipped")
    await check_page(page, "retry-bulk")
    await page.get_by_role("link", name="trip").click()
    await expect(page.locator("#retry-plan")).to_contain_text("After step 'hotel' failed")
    await check_page(page, "retry-choice")
    await button(page, "Restart with dependents").click()
    await confirm(page)
    await expect(page.locator("#notices")).to_contain_text("Dependents queued again: 2.")
    assert await jobs.step_names(trip) == []


async def test_the_confirmation_of_a_bulk_retry_names_undone_work(site, jobs):
    run, refund = await jobs.start("order"), await jobs.add("refund")
    await run.step("charge")
    await jobs.store.finish([Finish(run.lease, Outcome.FAILED, undo_jobs=(refund,))])
    client = await site.client("operator")
    page = (await client.get("/bulk-actions/new?action=retry&state=failed")).text
    assert "It will be skipped" in page and f"rota jobs retry {run.id}" in page


async def paid_order(jobs):
    run = await jobs.start("order", tenant="acme")
    await jobs.store.steps.signal(run.id, f"paid {MARKUP}", "true")
    await jobs.store.steps.write([Wait(run.lease, f"paid {MARKUP}", 1), Succeeded(run.lease, "charge", 2, "1")])
    await jobs.store.finish([Finish(run.lease, Outcome.FAILED, error="No carrier")])
    return run.id


async def signals_of(jobs, job_id):
    return [step.name for step in (await jobs.store.steps.load(job_id)).steps if step.number is None]


async def test_the_api_names_the_signals_that_it_discards(site, jobs):
    kept, discarded = await paid_order(jobs), await paid_order(jobs)
    client = await site.client("operator", tenant="acme")
    assert f"/jobs/{kept}/retry?restart=true" in (await client.get(f"/jobs/{kept}")).text
    assert "Keep the signals" in (await client.get(f"/jobs/{kept}/retry?restart=true")).text
    assert "Keep the signals" not in (await client.get(f"/jobs/{kept}/retry?from_step=charge")).text
    assert f"/jobs/{kept}/retry?from_step=charge" in (await client.get(f"/jobs/{kept}/steps")).text
    assert "It repeats step" in (await client.get(f"/jobs/{kept}/retry", params={"from_step": f"paid {MARKUP}"})).text
    answer = await client.post(f"/api/jobs/{discarded}/retry", json={"restart": True})
    assert "It discards signal" in answer.json()["message"]
    await client.post(f"/api/jobs/{kept}/retry", json={"restart": True, "keep_signals": True})
    assert (await signals_of(jobs, kept), await signals_of(jobs, discarded)) == ([f"paid {MARKUP}"], [])


@pytest.mark.ci
async def test_the_console_asks_about_signals(site, jobs):
    order = await paid_order(jobs)
    page = await site.page(f"/jobs/{order}/correct", "operator")
    await check_page(page, "retry-correct-signals")
    page = await site.page(f"/jobs/{order}", "operator")
    await page.get_by_role("link", name="Retry from the start").click()
    await check_page(page, "retry-signals")
    await button(page, "Keep the signals and retry").click()
    await expect(page.locator("#signals")).to_contain_text("paid")
    assert await signals_of(jobs, order) == [f"paid {MARKUP}"]


@pytest.mark.ci
async def test_the_page_shows_an_interrupted_undo(site, jobs):
    run = await jobs.start("trip")
    await jobs.store.steps.write([Failed(run.lease, "hotel", 1, "OSError", "Full", None, turn=1, after_turn=0)])
    await jobs.store.steps.write([Begin(run.lease, "cancel", 2, after_turn=1)])
    await jobs.store.finish([Finish(run.lease, Outcome.FAILED, error="Timed out")])
    page = await site.page(f"/jobs/{run.id}", "operator")
    await expect(page.locator("#step-2")).to_contain_text("interrupted")
    await expect(page.locator("#retry-plan")).to_contain_text("the task ran step 'cancel'")
    await check_page(page, "retry-interrupted")
