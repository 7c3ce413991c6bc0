"""The Errors pages and their operations."""

import re

import pytest

from rota.model.ids import Holder
from rota.queue.failures import Failure, fingerprint
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, State
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page, eventually, text_of, update_now

TRACEBACK = f"""Traceback (most recent call last):
  File "/srv/shop/billing.py", line 41, in charge
    raise Declined(f"The card {{card}} was declined")
shop.billing.Declined: traceback-only {MARKUP}"""
DECLINED = Failure("shop.billing.Declined", "declined", TRACEBACK)
SLOW = Failure("TimeoutError", "slow")
GROUP = fingerprint("charge", DECLINED)


async def fail(site, failure=DECLINED, *, kind="charge", tenant=None, error="Declined: card 4242", final=True):
    store = await site.app._store()
    job = await store.enqueue(NewJob(kind, tenant=tenant))
    (claimed,) = await store.claim([ClaimRequest(kind, 1, 600, 3)], holder=Holder("web:1:aa"))
    outcome = Outcome.FAILED if final else Outcome.RETRY
    await store.finish([Finish(claimed.lease, outcome, error=error, wait_s=3600, failure=failure)])
    return job.id


async def test_groups_are_filtered_and_paged(site):
    await fail(site)
    await fail(site, SLOW, kind="mail", error="The relay is slow", final=False)
    client = await site.client("viewer")

    async def kinds(**query):
        body = (await client.get("/api/errors", params=query)).json()
        return [group["kind"] for group in body["groups"]], body["next_offset"]

    assert await kinds(within="1h") == (["mail", "charge"], None)
    assert await kinds(limit=1) == (["mail"], 1)
    for query in ({"offset": 1}, {"failed": "true"}, {"kind": "charge"}, {"q": "DECLINED"}, {"q": GROUP}):
        assert await kinds(**query) == (["charge"], None)
    assert 'href="/ops/rota/errors?offset=1&amp;limit=1"' in (await client.get("/errors?limit=1")).text
    assert "No errors match" in text_of(await client.get("/errors?q=nothing&within=90m"))


async def test_bad_parameters_name_their_field(site):
    client = await site.client("viewer")
    for path, status, field in (
        ("/errors?order=size", 400, "order"),
        ("/errors?within=soon", 400, "within"),
        ("/errors?offset=-1", 400, "offset"),
        ("/errors?q=%00", 400, "q"),
        ("/errors/nonsense", 400, "fingerprint"),
        (f"/errors/{GROUP}", 404, "fingerprint"),
    ):
        response = await client.get("/api" + path)
        assert (response.status_code, response.json()["field"]) == (status, field)
        assert (await client.get(path)).status_code == status


async def test_tenants_and_tracebacks_are_hidden_from_users_without_the_right(site):
    own = await fail(site, tenant="acme")
    await fail(site, tenant="rival", error="rival's error")
    await fail(site, SLOW, tenant="rival")
    client = await site.client("viewer", tenant="acme", payloads=False)
    details = (await client.get(f"/api/errors/{GROUP.upper()}")).json()
    assert ([job["id"] for job in details["jobs"]], details["group"]["failed_jobs"]) == ([str(own)], 1)
    for path in ("/errors", f"/errors/{GROUP}", "/api/errors", f"/api/errors/{GROUP}"):
        text = (await client.get(path)).text
        assert GROUP in text and not any(
            word in text for word in ("rival", "traceback-only", "Timeout", "Retry failed")
        )
    for path in (f"/api/errors/{fingerprint('charge', SLOW)}", f"/api/errors/{GROUP}?tenant=rival"):
        assert (await client.get(path)).status_code == 404
    trusted = await site.client("viewer", tenant="acme")
    assert (await trusted.get(f"/api/errors/{GROUP}")).json()["traceback"] == TRACEBACK


async def test_a_tenant_never_gets_the_traceback_of_a_job_without_a_tenant(site):
    shared = Failure("shop.billing.Declined", "declined", "a card of the tenant rival")
    await fail(site, shared)
    client = await site.client("viewer", tenant="acme")
    for path in (f"/errors/{GROUP}", f"/api/errors/{GROUP}"):
        assert (await client.get(path)).status_code == 404

    own = await fail(site, tenant="acme")
    await fail(site, shared)
    details = (await client.get(f"/api/errors/{GROUP}")).json()
    assert (details["traceback"], details["traceback_job_id"], len(details["jobs"])) == (TRACEBACK, str(own), 1)
    assert (await (await site.client("viewer")).get(f"/api/errors/{GROUP}")).json()["traceback"] == shared.traceback


async def test_a_retry_of_a_group_changes_only_the_users_own_jobs_with_that_cause(site):
    jobs = [await fail(site, tenant=tenant) for tenant in ("acme", "rival", None)] + [
        await fail(site, SLOW, tenant="acme")
    ]
    path = f"/api/errors/{GROUP}/retry"
    assert (await (await site.client("viewer")).post(path, json={})).status_code == 403
    client = await site.client("operator", tenant="acme")
    bulk = (await client.post(path, json={})).json()
    assert bulk["total"] == 1

    async def ended():
        return (await client.get(f"/api/bulk-actions/{bulk['id']}")).json()["ended_at"]

    await eventually(ended)
    answers = await (await site.app._store()).results(jobs)
    assert [answers[job_id].state for job_id in jobs] == [State.QUEUED, State.FAILED, State.FAILED, State.FAILED]


@pytest.mark.soak
async def test_an_operator_finds_a_group_reads_its_traceback_and_retries_it(site):
    page = await site.page("/errors", "operator")
    await expect(page.get_by_text("No errors", exact=True)).to_be_visible()
    await fail(site, Failure(MARKUP, "markup"), kind=MARKUP, tenant=MARKUP, error=MARKUP + " long" * 200)
    await fail(site, SLOW, kind="mail", error="TimeoutError: The relay is slow (mail.py:12)", final=False)
    for tenant in ("acme", MARKUP, None):
        await fail(site, tenant=tenant, error="Declined: The card 4242 was declined (billing.py:41)")
    await fail(site, error="Declined: The card 1111\nwas declined (billing.py:41)")
    await update_now(page)
    await expect(page.locator("tbody tr")).to_have_count(3)
    await check_page(page, "errors")

    await page.get_by_label("Search").fill("declined")
    await page.keyboard.press("Enter")
    await expect(page.locator("tbody tr")).to_have_count(1)
    await page.get_by_role("link", name="shop.billing.Declined").click()
    await expect(page.locator("pre")).to_have_text(TRACEBACK)
    await check_page(page, "error-group")

    await page.get_by_role("row", name="card 1111").get_by_role("link", name="Retry…").click()
    await page.get_by_role("button", name=re.compile("Retry 1")).click()
    await page.wait_for_url(re.compile(r"/bulk-actions/[0-9a-f-]{36}"))
    await page.goto(f"{site.url}/errors/{GROUP}")
    await expect(page.get_by_role("link", name="Failed jobs 3")).to_be_visible()
    await page.get_by_role("link", name="Retry failed jobs").click()
    await page.get_by_role("button", name=re.compile("Retry 3")).click()
    await page.wait_for_url(re.compile(r"/bulk-actions/[0-9a-f-]{36}"))
    await page.goto(f"{site.url}/errors/{GROUP}")
    await expect(page.get_by_role("link", name="Failed jobs 0")).to_be_visible()
    await expect(page.get_by_role("link", name="Retry failed jobs")).to_have_count(0)
