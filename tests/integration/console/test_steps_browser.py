"""The timeline, the graph and their forms in a browser."""

import pytest

import rota
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import WAIT_S, working
from tests.integration.console.sites import MARKUP, check_page
from tests.integration.console.test_jobs_browser import button, confirm
from tests.integration.console.workflows import Studio, suspended_at

pytestmark = pytest.mark.ci


@pytest.fixture
def studio(migrated_dsn):
    return Studio(dsn=migrated_dsn)


@pytest.fixture
def app(studio):
    return studio.app


async def test_following_the_graph_sending_a_signal_and_retrying_from_a_step(site, studio):
    app = site.app
    studio.broken.update({"part-3", "publish"})
    async with working(app):
        source = await app.enqueue("three", {})
        film = await app.enqueue("film", {"parts": 8}, after=[source])
        await app.enqueue(MARKUP, after=[film], if_failed="run")
        await suspended_at(app, film, "approval")
        page = await site.page(f"/jobs/{film.id}", "operator")
        graph = page.locator(".job-graph:visible")
        await expect(graph.locator(".mono")).to_have_text(
            ["three", "film", "7 children", "part-3 (encode)", f"{MARKUP[:15]}…{MARKUP[-14:]}"]
        )
        await page.locator("#step-1 > summary").click()
        await expect(page.locator("#step-1")).to_contain_text(MARKUP)
        await check_page(page, "job-steps")

        await graph.get_by_role("link", name="part-3").click()
        await expect(page.locator("#summary")).to_contain_text("part-3 is broken")
        await graph.get_by_role("link", name="parent").click()
        await page.get_by_label("Value for approval").fill("yes")
        await button(page, "Send signal").click()
        await expect(page.get_by_role("alert")).to_contain_text("Invalid “Value")
        await page.get_by_label("Value for approval").fill('"yes"')
        await button(page, "Send signal").click()
        await expect(page.locator("#notices")).to_contain_text("The signal 'approval' was sent")
        with pytest.raises(rota.JobFailed):
            await app.result(film, timeout_s=WAIT_S)

        await page.reload()
        await expect(page.locator("#step-12 > summary")).to_contain_text("publish is broken")
        await expect(button(page, "Continue")).to_be_visible()
        await page.locator("#step-11 > summary").press("Enter")
        await expect(page.locator("#step-11 pre")).to_have_text('"yes"')
        await page.locator("#step-11").get_by_role("link", name="Retry from this step").click()
        await expect(page.locator("main")).to_contain_text("They have received the signal approval")
        await check_page(page, "job-retry")
        await button(page, "Discard the signals and retry").click()
        await expect(page.locator("#notices")).to_contain_text("The job was queued again.")
        await expect(page.locator("#notices")).to_contain_text("It discards signal 'approval'")
        await suspended_at(app, film, "approval")
    assert studio.calls["part-0"] == 1

    await page.get_by_role("link", name="Show as a list").click()
    await expect(page.locator("#joins tbody tr")).to_have_count(8)
    await check_page(page, "job-related")


@pytest.mark.soak
async def test_the_page_of_a_job_shows_the_end_of_its_stream(site):
    app = site.app

    @app.job
    async def talk(ctx):
        await ctx.step("answer", lambda: [ctx.emit(f"word {number}") for number in range(12)] and None)
        ctx.emit({"text": MARKUP + "long " * 100})

    async with working(app):
        await app.result(job := await app.enqueue(talk), timeout_s=WAIT_S)
    page = await site.page(f"/jobs/{job.id}", "operator")
    for text in ("13 items", "Run 1, step answer", "word 11", "…"):
        await expect(page.locator("#stream")).to_contain_text(text)
    await check_page(page, "job-stream")


async def test_cancelling_a_saga_ending_its_sleep_and_forcing_its_end(site, studio):
    app = site.app
    async with working(app):
        job = await app.enqueue("saga", {})
        await suspended_at(app, job, "approval")
        page = await site.page(f"/jobs/{job.id}", "operator")
        await button(page, "Cancel job").click()
        await confirm(page)
        await suspended_at(app, job, "settle")
        await expect(page.locator("#step-3")).to_be_visible(timeout=WAIT_S * 1000)
        await expect(page.locator("#summary")).to_contain_text("compensating")
        await expect(page.locator("#step-2")).to_contain_text("cancelled")
        await page.locator("#step-3 > summary").click()
        await check_page(page, "job-compensating")
        await button(page, "End this sleep now").click()
        await confirm(page)
        await suspended_at(app, job, "confirmation")
        assert studio.calls["refund"] == 1
        await button(page, "End without compensation").click()
        await confirm(page)
        with pytest.raises(rota.JobCancelled):
            await app.result(job, timeout_s=WAIT_S)


@pytest.mark.soak
async def test_sending_messages(site):
    app = site.app

    @app.job
    async def chat(ctx):
        return [await ctx.receive(f"turn-{number}", "chat", timeout_s=3600, type=str) for number in range(2)]

    job = await app.enqueue(chat)
    for name, value in (("chat", "Hello"), ("chat", 5), ("caht", MARKUP)):
        await app.send(job, name, value)
    async with working(app):
        await suspended_at(app, job, "turn-1")
        page = await site.page(f"/jobs/{job.id}", "operator")
        await expect(page.locator("#step-2")).to_contain_text("1 rejected")
        await expect(page.locator("#messages")).to_contain_text("caht")
        await check_page(page, "job-messages")
        await page.locator("#message").get_by_label("Value").fill('"Bye"')
        await button(page, "Send message").click()
        await expect(page.locator("#notices")).to_contain_text("The message 'chat' was sent")
        assert await app.result(job, timeout_s=WAIT_S) == ["Hello", "Bye"]
