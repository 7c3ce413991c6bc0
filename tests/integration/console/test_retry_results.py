"""Previews and results of retries and deletions name what holds a job or refuses it."""

import json

import pytest

import rota
from tests.integration.console.sites import text_of
from tests.integration.console.test_cancel_plans import command
from tests.integration.queue.admin.seeding import one

PAUSED = "It does not start during the pause of the task mail."


async def cancelled(app, reason="host 1 is down", **options):
    job = await one(app, kind="mail", **options)
    await (await app._store()).cancel([job], reason=reason)
    return job


async def test_a_retry_names_the_pause_that_holds_its_job(site):
    client = await site.client("operator")
    free, held = await cancelled(site.app), await cancelled(site.app)
    assert (await client.post(f"/api/jobs/{free}/retry")).json()["message"] == "The job was queued again."
    await site.app.pause("mail")
    result = (await client.post(f"/api/jobs/{held}/retry")).json()
    assert result["is_paused"]
    assert result["message"] == f"The job was queued again, but a pause holds it. {PAUSED}"


async def test_an_error_text_keeps_its_spaces(site):
    client = await site.client("operator")
    await cancelled(site.app)
    await cancelled(site.app, "host 12 is down")
    body = {"action": "retry", "error": "host 1 "}
    assert (await client.get("/api/bulk-actions/preview", params=body)).json()["count"] == 1
    assert (await client.post("/api/bulk-actions", json=body)).json()["total"] == 1


@pytest.mark.ci
async def test_a_dry_run_predicts_the_retry_of_jobs_with_one_key(site, tmp_path):
    app, client = site.app, await site.client("operator")
    older, newer = [await cancelled(app, dedupe=rota.open_key("k")) for _ in range(2)]
    await app.pause("mail")
    first, second = json.loads(await command(app, tmp_path, "retry", older, newer, "--dry-run", "--json"))
    assert (first["outcome"], first["notes"]) == ("queued", [PAUSED])
    assert (second["outcome"], second["holder"]) == ("held", str(older))

    by_filter = await command(app, tmp_path, "retry", "--state", "cancelled", "--dry-run")
    assert f"{older} (mail) would not be retried: job {newer} holds its key" in by_filter
    assert "do not start during the pause of the task mail" in by_filter
    assert "It will be skipped" in (await client.get("/bulk-actions/new", params={"action": "retry"})).text
    assert await app.jobs.retry(state="cancelled") == rota.JobChanges([newer], {older: "key_held"})


@pytest.mark.ci
async def test_a_preview_by_filter_names_the_jobs_that_a_deletion_refuses(site, tmp_path):
    app, client = site.app, await site.client("operator")
    await app.enqueue_batch([app.new("mail"), app.new("scan")])
    (job,) = (await app.jobs.cancel(task="mail")).changed
    previews = [
        (await client.get("/api/bulk-actions/preview", params={"action": "delete", "kind": "mail"})).json(),
        json.loads(await command(app, tmp_path, "delete", "--task", "mail", "--dry-run", "--json")),
    ]
    for preview in previews:
        (refusal,) = preview["consequences"]
        assert refusal["text"].startswith("1 job will be skipped. The job's batch is still open")
        assert [named["id"] for named in refusal["jobs"]] == [str(job)]


async def test_the_confirmation_of_a_forced_cancellation_names_dependents_and_stays_forced(site):
    client = await site.client("operator")
    job = await one(site.app, kind="trip")
    await one(site.app, kind="mail", after=[job])
    page = await client.submit("preview_job_action", action="cancel", ids=str(job), force="true")
    assert "1 dependent is cancelled too" in text_of(page)
    assert 'name="force" value="true"' in page.text


@pytest.mark.ci
async def test_previews_name_the_jobs_that_wait_for_another(site, tmp_path):
    app, client = site.app, await site.client("operator")
    first = await one(app, "scheduled", kind="import")
    second = await one(app, kind="mail", after=[first])
    (refusal,) = (await client.get("/api/bulk-actions/preview?action=run_now")).json()["consequences"]
    assert [job["id"] for job in refusal["jobs"]] == [str(second)]

    await app.cancel(first)
    dry_run = ("retry", "--state", "cancelled", "--dry-run")
    assert f"{second} (mail) would not be retried" in await command(app, tmp_path, *dry_run, "--task", "mail")
    assert "would not be retried" not in await command(app, tmp_path, *dry_run)
    assert "It will be cancelled again" in text_of(await client.get("/bulk-actions/new?action=retry&kind=mail"))
