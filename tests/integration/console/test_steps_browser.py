"""The timeline, the graph and their forms in a browser."""

import pytest
from playwright.async_api import expect

import rota
from tests.integration.console.running_worker import WAIT_S, working
from tests.integration.console.sites import MARKUP, check_page
from tests.integration.console.test_jobs_browser import button, confirm
from tests.integration.console.workflows import Studio, suspended_at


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
        await expect(page.get_by_label("Signal name")).to_have_value("approval")
        await page.get_by_label("Value").fill("yes")
        await button(page, "Send signal").click()
        await expect(page.get_by_role("alert")).to_contain_text("Invalid value")
        await page.get_by_label("Value").fill('"yes"')
        await button(page, "Send signal").click()
        await expect(page.locator("#notices")).to_have_text("The signal 'approval' was sent, and the job continues.")
        with pytest.raises(rota.JobFailed):
            await app.result(film, timeout_s=WAIT_S)

        await page.reload()
        await expect(page.locator("#step-12 > summary")).to_contain_text("publish is broken")
        await expect(button(page, "Continue")).to_be_visible()
        await page.locator("#step-11 > summary").press("Enter")
        await expect(page.locator("#step-11 pre")).to_have_text('"yes"')
        await button(page, "Retry from this step").click()
        await confirm(page)
        await expect(page.locator("#notices")).to_have_text("The job was queued again.")
        await suspended_at(app, film, "approval")
    assert studio.calls["part-0"] == 1

    await page.get_by_role("link", name="Show as a list").click()
    await expect(page.locator("#joins tbody tr")).to_have_count(8)
    await check_page(page, "job-related")
