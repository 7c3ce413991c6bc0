"""The plan of a retry in the admin API and on the pages."""

import pytest

from rota.queue.job import Finish, Outcome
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
