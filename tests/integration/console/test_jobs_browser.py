"""The pages for jobs in a browser: every action, live updates, the keyboard and accessibility."""

import asyncio
import re

import pytest

import rota
from rota.queue.admin.io import bulk_runner
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page, eventually, update_now
from tests.integration.queue.admin.seeding import DECLARE, add, one, query, state_of, states
from tests.integration.worker.test_worker import working

pytestmark = pytest.mark.ci


@pytest.fixture
def app(migrated_dsn, monkeypatch):
    monkeypatch.setattr(bulk_runner, "POLL_S", 0.05)
    return rota.App(dsn=migrated_dsn)


def button(page, name):
    return page.locator("main").get_by_role("button", name=name, exact=True)


async def confirm(page):
    await page.locator("dialog [value=yes]").click()


async def test_finding_jobs_and_acting_on_selected_ones_by_keyboard(site):
    app, page = site.app, await site.page("/jobs", "operator")
    await expect(page.get_by_text("No jobs yet")).to_be_visible()
    await add(app, "done", kind="send_email", count=2, tenant="acme", payload={"to": "ada@example.com"})
    await one(app, "leased", kind="build_index", tenant=MARKUP, payload={"repository": MARKUP})
    await one(app, "scheduled", kind="send_reminder")
    first, second = await add(app, "failed", kind="charge", count=2, payload={"order": {"id": 42}}, error=MARKUP)
    await query(app, DECLARE)
    await update_now(page)
    rows = page.locator("tbody tr")
    await expect(rows).to_have_count(6)
    await check_page(page, "jobs")

    await page.get_by_label("Metadata field").fill("user_id")
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("alert")).to_contain_text("Invalid metadata filter")
    await page.get_by_label("Metadata field").clear()
    await page.get_by_label("Payload field").fill("order.id")
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("alert")).to_contain_text("FIELD=VALUE")
    await page.get_by_label("Payload field").fill("order.id=42")
    await page.keyboard.press("Enter")
    await expect(rows).to_have_count(2)
    await page.get_by_role("link", name="Failed").click()
    await expect(page).to_have_url(re.compile(r"payload=order.id%3D42&state=failed"))

    await page.get_by_label(f"Select job {first}").press("Space")
    await button(page, "Retry").press("Enter")
    await page.keyboard.press("Tab")
    await page.keyboard.press("Enter")
    await expect(page.locator("#notices")).to_have_text("1 job was queued again.")
    assert [await state_of(app, job_id) for job_id in (first, second)] == ["queued", "failed"]

    await page.get_by_role("link", name="Clear all").click()
    await page.get_by_label("Select all jobs on this page").check()
    await button(page, "Delete…").click()
    await expect(page.locator("main")).to_contain_text("1 job will be skipped. The job is running")
    await button(page, "Delete 5 jobs").click()
    await expect(page.locator("#notices")).to_have_text("5 jobs were deleted.")

    await page.keyboard.press("/")
    await page.keyboard.type(str((await query(app, "SELECT id FROM rota.jobs"))[0][0]))
    await page.keyboard.press("Enter")
    await expect(page.locator("h1")).to_have_text("build_index")


async def test_a_live_update_keeps_typed_text_and_the_focus_on_a_button(site):
    page = await site.page("/jobs", "operator")
    await page.get_by_label("Job ID").fill("0192f0c1")
    await button(page, "Go").focus()
    await one(site.app, "failed")
    await update_now(page)
    await expect(page.locator("tbody tr")).to_have_count(1)
    assert await page.get_by_label("Job ID").input_value() == "0192f0c1"
    assert await page.evaluate("document.activeElement.textContent") == "Go"


async def test_a_job_from_the_form_through_its_tries_to_its_deletion(site):
    app, proceed, runs = site.app, asyncio.Event(), []

    @app.job(max_tries=1, heartbeat_s=0.1)
    async def resize(ctx, payload: dict[str, int]):
        ctx.log.info("resizing", width=payload["width"], note=MARKUP)
        await ctx.progress(0.4, "frame 40 of 100")
        await proceed.wait()
        runs.append(payload)
        if len(runs) == 1:
            raise ValueError(f"bad frame {MARKUP}")
        await ctx.enqueue("publish", child=True)
        return {"frames": 100}

    page = await site.page("/jobs/new", "operator")
    await page.get_by_label("Task", exact=True).fill("resize")
    await page.get_by_label("Payload").fill('{"width": "wide"}')
    await page.get_by_label("Delay").fill("1h")
    await button(page, "Enqueue").click()
    await expect(page.get_by_role("alert")).to_contain_text("does not fit")
    await check_page(page, "job-new")
    await page.get_by_label("Payload").fill('{"width": 640}')
    await button(page, "Enqueue").click()
    await expect(page.locator("#why")).to_contain_text("It is scheduled for")

    async def shows(selector, text):
        async def found():
            await update_now(page)
            return text in "".join(await page.locator(selector).all_inner_texts())

        await eventually(found)

    await button(page, "Cancel job").click()
    await confirm(page)
    await expect(page.locator("#summary")).to_contain_text("Cancelled by operator1")
    await button(page, "Retry").click()
    await expect(page.locator("#why")).to_contain_text("No worker is running.")

    async with working(app):
        await shows("#progress", "frame 40 of 100")
        await check_page(page, "job-running")
        proceed.set()
        await shows("#tries pre", "in resize")
        await shows("#log", "width=640")
        await check_page(page, "job-failed")
        async with page.expect_navigation():
            await button(page, "Retry").click()
        await shows("#result", '"frames": 100')
    await expect(page.locator("#related")).to_contain_text("publish")

    await page.get_by_role("link", name="Enqueue a copy").click()
    await expect(page.get_by_label("Payload")).to_have_value('{\n  "width": 640\n}')
    await page.get_by_label("Delay").fill("1h")
    await button(page, "Enqueue").click()
    await button(page, "Run now").click()
    await expect(page.locator("#notices")).to_have_text("The job was made due now.")
    await button(page, "Delete").click()
    await confirm(page)
    await expect(page.locator("#notices")).to_have_text("The job was deleted.")
    assert await states(app) == {"done": 1, "queued": 1}


async def test_all_that_match_with_a_count_progress_and_abort(site, monkeypatch):
    app = site.app
    await add(app, "failed", kind="charge", count=60)
    await one(app, "failed", kind="charge", dedupe=rota.open_key("order:1"))
    await one(app, kind="refund", dedupe=rota.open_key("order:1"))
    page = await site.page("/jobs?kind=charge&state=failed", "operator")
    await page.get_by_role("link", name="Older").click()
    await expect(page.locator("tbody tr")).to_have_count(11)
    await page.get_by_role("link", name="Retry…").click()
    await expect(page.locator("h1")).to_have_text("Retry 61 jobs?")
    await check_page(page, "bulk-confirm")
    await button(page, "Retry 61 jobs").click()
    await expect(page.locator("#progress")).to_contain_text("60 jobs changed, 1 skipped")
    await expect(page.locator("#outcome-key_held")).to_contain_text("Another job holds")
    await check_page(page, "bulk")

    # Another server has claimed each new action, and is slow.
    monkeypatch.setattr(bulk_runner, "CLAIM_S", 3600.0)
    await query(app, "ALTER TABLE rota.all_bulk_actions ALTER claimed_by SET DEFAULT 'other'")
    await page.goto(f"{site.url}/jobs?state=queued")
    await page.get_by_role("link", name="Cancel…").click()
    await button(page, "Cancel 61 jobs").click()
    await button(page, "Abort").click()
    await expect(page.locator("#notices")).to_have_text("The bulk action was aborted.")
    await page.get_by_role("link", name="Bulk actions").click()
    await expect(page.locator("tbody tr")).to_contain_text(["aborted", "done"])
    await check_page(page, "bulk-list")
    assert await states(app) == {"queued": 61, "failed": 1}
