"""The page, the API and the command follow one plan for a correction, and one rule for the times of a new job."""

import re
from datetime import UTC, datetime, timedelta

import psycopg
import pytest

import rota
from rota.queue.conditions import Conditions
from rota.queue.key_sharing import KeyInUse
from rota.queue.pause import PauseScope
from tests.integration.console.browser import expect
from tests.integration.console.sites import check_page, text_of
from tests.integration.console.test_jobs_browser import button
from tests.integration.console.test_retry_plan import undone_trip
from tests.integration.programs import run_rota
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811

TOMORROW = datetime.now(UTC) + timedelta(days=1)
LAST_YEAR = datetime.now(UTC) - timedelta(days=365)


@pytest.fixture
def command(tmp_path, migrated_dsn):
    def run(*args, status=0):
        done = run_rota(["jobs", *map(str, args)], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
        assert done.status == status, done
        return " ".join((done.out + done.err).split())

    return run


def seen_in(page):
    (seen,) = set(re.findall(r'name="seen" value="(\w+)"', page.text))
    return seen


async def test_undone_steps_are_kept_only_after_a_confirmation(site, jobs, command):
    trip, own, foreign = await undone_trip(jobs)
    client, note = await site.client("operator", tenant="acme"), "the task ran step"
    assert note in text_of(await client.get(f"/jobs/{trip}/correct"))
    path, body = f"/api/jobs/{trip}/correct", {"payload": {"hotel": 2}, "keep_steps": True}
    refused = await client.post(path, json=body)
    assert (refused.status_code, refused.json()["field"]) == (409, "nothing_undone") and note in refused.text
    assert note in command("correct", trip, "{}", "--keep-steps", status=2)
    assert (await jobs.row(trip)).state == "failed"

    await jobs.store.pause(PauseScope.KIND, "trip", paused_by="ann")
    message = (await client.post(path, json=body | {"nothing_undone": True})).json()["message"]
    assert note in message and "held by the pause of the task trip" in message
    assert str(own) in message and str(foreign) not in message


async def test_a_job_for_tomorrow_keeps_its_start_and_a_stale_form_is_refused(site, jobs):
    job_id = await jobs.add(run_after=TOMORROW, conditions=Conditions(order_key="ann"))
    await site.app.cancel(job_id)
    client = await site.client("operator")
    page = await client.get(f"/jobs/{job_id}/correct")
    assert "It keeps its start time" in page.text
    form = {"id": str(job_id), "seen": seen_in(page)}
    assert form["seen"] in (await client.get(f"/jobs/{job_id}")).text
    assert (await client.submit("correct_job", **form, payload='{"by": "ann"}')).status_code == 303
    assert (await jobs.row(job_id)).run_after == TOMORROW

    await site.app.cancel(job_id)
    for stale in (await client.submit("correct_job", **form, payload="{}"), await client.submit("retry_job", **form)):
        assert stale.status_code == 409 and "has changed" in stale.text
    job = await jobs.row(job_id)
    assert job.state == "cancelled" and "ann" in job.payload


async def test_a_job_that_would_never_run_is_refused_and_a_past_start_is_pointed_out(site, jobs, command):
    client = await site.client("operator")
    never = {"run_after": (TOMORROW + timedelta(hours=1)).isoformat(), "expires_at": TOMORROW.isoformat()}
    refused = await client.post("/api/jobs", json={"kind": "mail", **never})
    assert (refused.status_code, refused.json()["field"]) == (400, "expires_at")
    flags = ("--run-after", never["run_after"], "--expires-at", never["expires_at"])
    assert refused.json()["error"] in command("add", "mail", "{}", *flags, status=2)

    past = {"kind": "mail", "run_after": LAST_YEAR.isoformat()}
    assert 'name="refuse_past_start"' in (await client.get("/jobs/new")).text
    assert (await client.submit("enqueue_job", **past, refuse_past_start="true")).status_code == 400
    assert (await client.get("/api/jobs")).json()["jobs"] == []
    warning = (await client.post("/api/jobs", json=past)).json()["warning"]
    assert warning in command("add", "mail", "{}", "--run-after", past["run_after"])


async def test_a_key_of_another_tenant_has_its_own_error_on_any_driver(site, migrated_dsn):
    client = await site.client("operator")
    for tenant in ("acme", "globex"):
        response = await client.post("/api/jobs", json={"kind": "mail", "tenant": tenant, "dedupe_key": "k"})
    assert (response.status_code, response.json()["field"]) == (400, "dedupe_key")
    job = site.app.new("mail", {}, tenant="globex", dedupe=rota.open_key("k"))
    async with await psycopg.AsyncConnection.connect(migrated_dsn) as own:
        for conn in (None, own):
            with pytest.raises(KeyInUse):
                await site.app.enqueue(job, conn=conn)


@pytest.mark.ci
async def test_the_form_shows_the_plan_and_keeps_the_payload_after_a_refusal(site, jobs):
    trip, *_ = await undone_trip(jobs)
    page = await site.page(f"/jobs/{trip}/correct", "operator")
    await page.get_by_label("Payload").fill('{"hotel": 2}')
    await button(page, "Keep the steps and continue").click()
    await expect(page.get_by_role("alert")).to_contain_text("may have undone work")
    await check_page(page, "job-correct-undone")
    await page.get_by_label("Nothing was undone").check()
    await button(page, "Keep the steps and continue").click()
    await expect(page.locator("#notices")).to_contain_text("After step 'hotel' failed")
    assert (await jobs.row(trip)).payload == '{"hotel": 2}'
