"""Who sees the signals and messages that a worker has rejected."""

import pytest

import rota
from tests.integration.console.browser import expect
from tests.integration.console.history import OTHER, OWN, PRIVATE
from tests.integration.console.running_worker import WAIT_S, working
from tests.integration.console.sites import MARKUP, check_page
from tests.integration.console.workflows import suspended_at


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, console_hidden_fields=["pin"]))

    @app.job
    async def approve(ctx):
        return await ctx.wait(MARKUP, type=int)

    return app


async def shown(client, job):
    """Returns the page of a job, its steps and its explanation."""
    paths = (f"/jobs/{job.id}", f"/api/jobs/{job.id}/steps", f"/api/jobs/{job.id}/why")
    return [(await client.get(path)).raise_for_status() for path in paths]


async def test_a_rejected_value_is_shown_like_a_payload(site):
    app, owner = site.app, await site.client("viewer", tenant=OWN)
    job, shared = await app.enqueue("approve", tenant=OWN), await app.enqueue("approve")
    for one in (job, shared):
        assert await app.signal(one, MARKUP, {"note": PRIVATE, "by": MARKUP, "pin": "open-sesame"}) is True
    async with working(app):
        await suspended_at(app, job, MARKUP)
        await suspended_at(app, shared, MARKUP)
        await app.signal(job, MARKUP, 7)
        assert await app.result(job, timeout_s=WAIT_S) == 7

    page, steps, why = await shown(owner, job)
    (rejected,) = steps.json()["rejected"]["latest"]
    assert (rejected["type"], rejected["name"], rejected["step"]) == ("signal", MARKUP, MARKUP)
    assert rejected["value"] == {"note": PRIVATE, "by": MARKUP, "pin": "(hidden 1)"}
    assert "int" in rejected["reason"] and MARKUP not in page.text
    assert [gate["code"] for gate in why.json()["gates"]] == ["done", "rejected"]
    for answer in (page, steps, why):
        assert PRIVATE in answer.text and "open-sesame" not in answer.text

    answers = await shown(await site.client("viewer", payloads=False), job)
    assert answers[1].json()["rejected"]["latest"] == [rejected | {"value": None}]
    assert "Rejected signals" in answers[0].text and not any(PRIVATE in answer.text for answer in answers)

    answers = await shown(owner, shared)
    assert answers[1].json()["rejected"] == {"latest": [], "kept": 0, "deleted": 0}
    assert "Rejected signals" not in answers[0].text and not any(PRIVATE in answer.text for answer in answers)
    stranger = await site.client("viewer", tenant=OTHER)
    assert (await stranger.get(f"/api/jobs/{job.id}/steps")).status_code == 404


@pytest.mark.ci
async def test_the_page_of_a_waiting_job_lists_them_newest_first(site):
    app = site.app
    job = await app.enqueue("approve")
    async with working(app):
        for value in ("yes", {"text": MARKUP + " long" * 50}):
            await app.signal(job, MARKUP, value)
            await suspended_at(app, job, MARKUP)
    page = await site.page(f"/jobs/{job.id}", "operator")
    await expect(page.locator("#rejected pre")).to_contain_text(["long long", '"yes"'])
    await check_page(page, "job-rejected")
