"""A text stays hidden when the job loses the hidden value that it quotes, and when another job repeats it."""

import contextlib
import json

import pytest

import rota
from rota.queue.admin.actions import Actor
from rota.queue.admin.io.correction import correct
from rota.queue.admin.quotes import NOT_EXAMINED
from rota.queue.history.retry_plan import StepChoice
from tests.integration.console.running_worker import run_jobs, working
from tests.integration.console.sites import eventually
from tests.integration.queue.admin.seeding import query

SECRET = "4111111111111111"
MASKED = "card (hidden) declined"


@pytest.fixture
def app(migrated_dsn):
    settings = {"webhook_allow_private": "127.0.0.1", "webhook_limit": 0, "console_hidden_fields": ["card"]}
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, **settings))

    @app.job("report", max_tries=1)
    async def report(ctx: rota.Context, payload: dict):
        raise ValueError(payload["error"])

    async def charge(ctx: rota.Context, payload: dict):
        async def issue():
            return {"card": SECRET}

        if payload.get("in") == "step":
            await ctx.step("issue", issue)
        elif payload.get("in") == "progress":
            ctx.progress(card=SECRET)
        ctx.log.info(f"Charging {SECRET}")
        raise ValueError(f"card {SECRET} declined")

    app.job("charge", max_tries=1)(charge)
    app.job("patient", max_tries=2, retry=rota.Fixed(3600))(charge)
    app.job("reported", max_tries=1, on_failure="report")(charge)

    @app.job("order", max_tries=1)
    async def order(ctx: rota.Context, payload: dict):
        await ctx.join("paid", [await ctx.spawn("pay", "charge", {"in": "step"})])

    return app


async def shown(client, *jobs) -> str:
    """Returns the pages about some jobs, none of which may have the secret."""
    paths = ["/jobs", "/errors", *(f"/jobs/{job}" for job in jobs)]
    paths += [f"/errors/{group['fingerprint']}" for group in (await client.get("/api/errors")).json()["groups"]]
    responses = [await client.get(path) for path in paths]
    assert [one.url.path for one in responses if one.status_code != 200 or SECRET in one.text] == []
    return "".join(one.text for one in responses)


async def error_of(client, job_id) -> str:
    return (await client.get(f"/api/jobs/{job_id}")).text


async def test_the_texts_of_a_job_that_has_lost_a_hidden_value_are_hidden(site, app):
    database = await app._database()
    payload = {"user": {"card": SECRET}, "amount": 1}
    async with working(app):
        await eventually(lambda: query(app, "SELECT FROM rota.hiding_fields"))
        client = await site.client()
        duplicate = await app.enqueue("patient", payload, dedupe=rota.replace_key("one"))
        new = [app.new("charge", one) for one in (payload, payload, {"in": "step"}, {"in": "progress"})]
        kept, corrected, restarted, overwritten = await run_jobs(app, *new)
        await eventually(lambda: query(app, "SELECT FROM rota.tries WHERE job_id = $1", duplicate.id))
    # The command corrects a job in this way, and knows no hidden fields.
    for job, text in (
        (kept, f'{{"user": {{"card": "{SECRET}"}}, "amount": 2}}'),
        (corrected, '{"user": {"card": "5"}}'),
    ):
        await correct(database, job.id, text, StepChoice(), actor=Actor("test", None))
    assert (await client.post(f"/api/jobs/{restarted.id}/retry", json={"restart": True})).status_code == 200
    await client.post(f"/api/jobs/{overwritten.id}/retry", json={})
    await query(app, "UPDATE rota.open_jobs SET progress = '{}' WHERE id = $1", overwritten.id)
    assert (await app.enqueue("patient", {}, dedupe=rota.replace_key("one"))).id == duplicate.id

    lost = [job.id for job in (corrected, restarted, overwritten, duplicate)]
    await shown(client, kept.id, *lost)
    assert MASKED in await error_of(client, kept.id)
    for job_id in lost:
        assert NOT_EXAMINED in (await client.get(f"/jobs/{job_id}")).text
    assert SECRET not in str(await query(app, "SELECT * FROM rota.removed_fields"))

    for job_id in lost:
        await client.post(f"/api/jobs/{job_id}/cancel", json={})
        await client.delete(f"/api/jobs/{job_id}")
    assert [row["job_id"] for row in await query(app, "SELECT job_id FROM rota.removed_fields")] == [kept.id]
    assert MASKED in await shown(client)


async def test_an_error_that_another_job_or_an_alert_repeats_is_masked(site, app):
    client = await site.client()
    target = await app.webhooks.add("http://127.0.0.1/hook", event_types=["rota.job.failed"])
    async with working(app):
        parent, failed = await run_jobs(app, app.new("order", {}), app.new("reported", {"in": "step"}))
        (handler,) = await query(app, "SELECT id FROM rota.jobs WHERE kind = 'report'")
        with contextlib.suppress(rota.JobFailed):
            await app.result(handler["id"], timeout_s=60)
    dependent = await app.enqueue("charge", {}, after=[failed.id])
    jobs = [parent.id, handler["id"], dependent.id]
    bodies = [f"/api/webhooks/deliveries/{one.id}/body" for one in await app.webhooks.deliveries(target.id)]

    await shown(client, *jobs)
    for path in (*bodies, f"/api/jobs/{parent.id}", f"/api/jobs/{handler['id']}"):
        text = (await client.get(path)).text
        assert MASKED in text and SECRET not in text, path

    (child,) = await query(app, "SELECT id FROM rota.jobs WHERE parent_id = $1", parent.id)
    for job_id in (failed.id, child["id"]):
        assert (await client.delete(f"/api/jobs/{job_id}")).status_code == 200
    await shown(client, *jobs)
    for path in bodies:
        assert SECRET not in (await client.get(path)).text


async def test_removed_names_are_recorded_only_once_a_console_hides_fields(site, app):
    job = await app.enqueue("charge", {"card": SECRET})
    replace = "UPDATE rota.open_jobs SET payload = $2::text::jsonb WHERE id = $1"
    await query(app, replace, job.id, json.dumps({"text": "x" * 200_000}))
    assert await query(app, "SELECT FROM rota.removed_fields") == []

    await (await site.client()).get("/jobs")
    await eventually(lambda: query(app, "SELECT FROM rota.hiding_fields"))
    await query(app, replace, job.id, "{}")
    assert [row["names"] for row in await query(app, "SELECT names FROM rota.removed_fields")] == [None]
