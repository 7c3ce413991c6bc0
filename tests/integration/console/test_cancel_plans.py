"""The pages, the API, the command and `app.jobs` follow one plan for a cancellation, a deletion and Run now."""

import asyncio
import json
import re
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import asyncpg
import pytest

import rota
from rota.queue.admin.io import bulk, bulk_runner, matching
from rota.queue.monitor.io import search
from rota.queue.periodic import Declared, PutPeriodic
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page, eventually, text_of
from tests.integration.programs import ROTA, run, running
from tests.integration.queue.admin.seeding import DECLARE, add, one, query, state_of, states

SPARED = "This spares the next run of the schedule"


async def scene(app, **options):
    """Adds two imports with a chain of two dependents each, a job that runs anyway, and a schedule's next run."""
    imports = await add(app, "scheduled", kind="import", count=2, tenant="acme")
    mails = [await one(app, kind="mail", after=[job], **options) for job in imports]
    mails += [await one(app, kind="mail", after=[job], **options) for job in mails]
    cleanup = await one(app, kind="cleanup", after=imports, if_failed="run", **options)
    store = await app._store()
    await store.put_pass(PutPeriodic("report", Declared("every 86400 s"), datetime.now(UTC) + timedelta(days=1), None))
    (schedule,) = await store.passes()
    return SimpleNamespace(imports=imports, mails=mails, cleanup=cleanup, next_run=schedule.open_id)


async def command(app, folder, *words):
    done = await asyncio.to_thread(
        run, [*ROTA, "jobs", *map(str, words)], folder=folder, environ={"ROTA_DSN": app.settings.dsn}
    )
    assert done.status == 0, done.err
    return done.out


async def run_in_bulk(site, client, **body):
    """Starts a bulk action, and returns its report when it has ended."""
    started = (await client.post("/api/bulk-actions", json=body)).json()
    runner = bulk_runner.BulkRunner(await site.app._database())

    async def ended():
        await runner.step()
        report = (await client.get(f"/api/bulk-actions/{started['id']}")).json()
        return report if report["state"] != "running" else None

    return await eventually(ended)


@pytest.mark.ci
async def test_the_surfaces_agree_before_and_after_a_cancellation(site, tmp_path):
    app, client = site.app, await site.client("operator")
    jobs = await scene(app)
    ids = [*map(str, jobs.imports)]
    previews = [
        (await client.get("/api/job-actions/preview", params={"action": "cancel", "ids": ids})).json(),
        (await client.get("/api/bulk-actions/preview", params={"action": "cancel", "kind": "import"})).json(),
        json.loads(await command(app, tmp_path, "cancel", *ids, "--dry-run", "--json")),
        json.loads(await command(app, tmp_path, "cancel", "--task", "import", "--dry-run", "--json")),
    ]
    for preview in previews:
        assert [(one["text"], {job["id"] for job in one["jobs"]}) for one in preview["consequences"]] == [
            ("4 dependents are cancelled too", {*map(str, jobs.mails)}),
            ("1 other job stops waiting, and continues without the result", {str(jobs.cleanup)}),
        ]
    assert "4 dependents are cancelled too" in text_of(await client.get("/bulk-actions/new?action=cancel&kind=import"))
    assert (
        f"Cancel this job? 2 dependents are cancelled too: {jobs.mails[0]}"
        in (await client.get(f"/jobs/{ids[0]}")).text
    )

    async def by_form():
        await client.submit("act_on_jobs", action="cancel", ids=ids)
        assert "2 jobs were cancelled, and 4 dependents with them." in text_of(await client.get("/jobs"))

    async def in_bulk():
        report = await run_in_bulk(site, client, action="cancel", kind=["import"])
        assert [one["message"] for one in report["outcomes"]] == ["Cancelled, and 4 dependents with them."]

    async def by_ids():
        assert (await command(app, tmp_path, "cancel", *ids)).count("is cancelled, and 2 dependents with it") == 2

    async def by_filter():
        out = await command(app, tmp_path, "cancel", "--task", "import", "--yes")
        assert out.endswith("2 cancelled, and 4 dependents with them\n")

    async def by_program():
        assert set((await app.jobs.cancel(task="import")).dependents) == set(jobs.mails)

    for cancel in (by_form, in_bulk, by_ids, by_filter, by_program):
        await cancel()
        assert await states(app) == {"cancelled": 6, "queued": 2}
        await app.jobs.retry(ids=jobs.imports, dependents=True)


async def test_the_next_run_of_a_schedule_stays_unless_the_user_names_it(site, tmp_path, monkeypatch):
    app, client = site.app, await site.client("operator")
    jobs = await scene(app)
    page = await client.submit("preview_job_action", action="cancel", ids=[jobs.cleanup, jobs.next_run], ticked="true")
    assert SPARED in text_of(page)
    assert re.findall(r'name="ids" value="([^"]*)"', page.text) == [str(jobs.cleanup)]

    # A dependent that matches is no consequence, even if it is in another chunk.
    monkeypatch.setattr(matching, "EXAMINED_MAX", 2)
    preview = (await client.get("/api/bulk-actions/preview", params={"action": "delete", "state": "queued"})).json()
    assert (preview["count"], [one["text"].startswith(SPARED) for one in preview["consequences"]]) == (7, [True])
    assert SPARED in await command(app, tmp_path, "delete", "--all", "--dry-run")
    report = await run_in_bulk(site, client, action="delete", state=["queued"])
    assert (report["total"], report["changed"], report["dependents"]) == (7, 7, 0)
    assert (await app.jobs.cancel(state="queued")).changed == []
    assert await state_of(app, jobs.next_run) == "queued"

    page = await client.submit("preview_job_action", action="cancel", ids=[jobs.next_run], ticked="true")
    assert "This skips the next run of the schedule" in text_of(page)
    assert (await run_in_bulk(site, client, action="cancel", kind=["report"]))["changed"] == 1


async def test_a_tenant_learns_nothing_of_the_dependents_of_another(site):
    jobs, client = await scene(site.app, tenant="globex"), await site.client("operator", tenant="acme")
    by_ids = await client.get("/api/job-actions/preview", params={"action": "delete", "ids": [jobs.imports[0]]})
    assert by_ids.json()["consequences"] == []
    assert "consequences" not in (await client.get("/api/bulk-actions/preview?action=cancel")).json()
    assert (await client.post(f"/api/jobs/{jobs.imports[0]}/cancel", json={})).json()[
        "message"
    ] == "The job was cancelled."


async def test_a_duplicate_in_a_batch_ends_with_the_job_that_has_its_key(site):
    app = site.app
    holder = await one(app, "scheduled", kind="import", dedupe=rota.open_key("daily"))
    await app.enqueue_batch([app.new("import", dedupe=rota.open_key("daily"))])
    assert len((await app.jobs.cancel(ids=[holder])).dependents) == 1
    assert await states(app) == {"cancelled": 2}


async def test_run_now_names_the_pause_that_holds_the_job(site):
    app, client = site.app, await site.client("operator")
    first, *_ = await add(app, "scheduled", count=2, tenant="acme")
    await add(app, "scheduled")
    await app.pause(tenant="acme")
    await client.submit("run_job_now", id=first)
    notice = "but a pause holds it. It does not start during the pause of the tenant acme."
    assert notice in text_of(await client.get("/jobs"))
    report = await run_in_bulk(site, client, action="run_now")
    assert [one["message"] for one in report["outcomes"]] == ["Made due now, but a pause holds 1 of them."]

    await app.schedules.set("nightly", "import", cron="0 3 * * *", tenant="acme")
    await client.submit("run_schedule", name="nightly", tenant="acme")
    assert "nightly is queued, but does not start during the pause of the tenant" in text_of(await client.get("/jobs"))


@pytest.mark.parametrize("is_checkable", [True, False])
async def test_a_long_bulk_action_checks_its_filter_before_the_first_change(site, monkeypatch, is_checkable):
    app, client = site.app, await site.client("operator")
    await add(app, "scheduled", kind="old", payload={"order": 1} if is_checkable else {})
    await add(app, "scheduled", kind="import", count=8, payload={"order": 1})
    await query(app, DECLARE)
    await query(app, "DELETE FROM rota.declared_kinds WHERE kind = 'old'")
    for module in (search, bulk_runner):
        monkeypatch.setattr(module, "EXAMINED_MAX", 2)
    monkeypatch.setattr(bulk_runner, "CHUNK_MAX", 2)
    monkeypatch.setattr(bulk, "COUNT_S", 0)
    report = await run_in_bulk(site, client, action="cancel", payload=["order=1"])
    assert (report["state"], report["changed"]) == (("done", 9) if is_checkable else ("failed", 0))


@pytest.mark.ci
async def test_ticked_rows_are_cancelled_after_their_plan(site):
    jobs = await scene(site.app)
    await one(site.app, kind=MARKUP, after=jobs.imports)
    page = await site.page("/bulk-actions/new?action=delete&tenant=acme", "operator")
    await check_page(page, "bulk-delete-plan")
    await page.goto(f"{site.url}/jobs?state=queued")
    for job in (*jobs.imports, jobs.next_run):
        await page.get_by_label(f"Select job {job}").check()
    await page.get_by_role("button", name="Cancel…").click()
    await expect(page.locator("main")).to_contain_text(SPARED)
    await check_page(page, "cancel-plan")
    await page.get_by_role("button", name="Cancel 2 jobs").click()
    await expect(page.locator("#notices")).to_contain_text("2 jobs were cancelled, and 5 dependents with them.")
    assert page.url.endswith("/jobs?state=queued")
    assert await state_of(site.app, jobs.next_run) == "queued"


@pytest.mark.ci
async def test_the_command_waits_for_a_locked_job_that_it_was_told_to_cancel(site, tmp_path):
    app = site.app
    job_id = await one(app, kind="import")
    conn = await asyncpg.connect(app.settings.dsn)
    await conn.execute(f"BEGIN; SELECT FROM rota.open_jobs WHERE id = '{job_id}' FOR UPDATE")
    with running(
        [*ROTA, "jobs", "cancel", str(job_id)], folder=tmp_path, environ={"ROTA_DSN": app.settings.dsn}
    ) as cli:
        await asyncio.to_thread(cli.says, "Waiting for another transaction")
        await conn.close()
        assert await asyncio.to_thread(cli.status) == 0
    assert await state_of(app, job_id) == "cancelled"
