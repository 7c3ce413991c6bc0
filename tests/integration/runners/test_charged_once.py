"""A piece of work is charged once, with a real gateway, runner and worker."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

import rota
from rota.runners.gateway.io.retention import Retention
from tests.integration.runners.local_apps import COMPILE, TONE
from tests.integration.runners.test_session_steps import deployment, ended_sessions, is_waiting, row_when, working
from tests.integration.runners.workspace_deployment import WAIT_S

pytestmark = pytest.mark.ci

__all__ = ["deployment"]


async def test_steps_and_tries_share_a_charge_and_new_work_has_its_own(deployment):
    app, endings = deployment.app, [rota.Retry(), rota.Again(), None]

    @app.job
    async def film(ctx: rota.Context) -> None:
        async def edit(seconds: int) -> None:
            async with ctx.workspace(spec={"requested": {"durationSec": seconds}}) as ws:
                await ws.write("notes", "text")

        await ctx.step("write", edit, 0)
        await ctx.step("short", edit, 60)
        await ctx.wait("go")
        await ctx.step("short again", edit, 60)
        await ctx.step("long", edit, 120)

    @app.job(retry=rota.Fixed(0))
    async def clips(ctx: rota.Context) -> object:
        for _ in range(2):
            async with ctx.session(COMPILE):
                pass
        return endings.pop(0)

    @app.job(retry=rota.Fixed(0))
    async def parts(ctx: rota.Context) -> None:
        async def part() -> None:
            async with ctx.session(COMPILE):
                assert ctx.current_step.tries > 1

        await ctx.step("first", part)
        await ctx.step("second", part)

    async with working(app):
        job = await app.enqueue(film, tenant="film")
        await row_when(app, job, is_waiting)
        await ended_sessions(app, job)
        await prune_next_year(app)
        await app.signal(job, "go")
        assert await charges(app, job, "film") == [5, 1, 0, 2]
        assert await prune_next_year(app) == 2
        assert await charges(app, await app.enqueue(clips, tenant="clips"), "clips") == [1, 1, 0, 0, 1, 1]
        assert await charges(app, await app.enqueue(parts, tenant="parts"), "parts") == [1, 0, 1, 0]


@pytest.mark.soak
async def test_paid_work_is_rebuilt_without_credits(deployment):
    app, balance = deployment.app, Decimal(5)
    app.compute_policy(lambda _: rota.ComputePolicy(credits_available=balance))

    @app.job(max_tries=1)
    async def film(ctx: rota.Context) -> None:
        nonlocal balance
        async with ctx.workspace() as ws:
            balance = Decimal(0)
            await app._sessions.client.fail(ws.job_id, failure_class="runner", code="crash", message="")
            await ended_sessions(app, ctx.job)
            while not ws.recoveries:
                await ws.write("notes", "text")

    async with working(app):
        assert await charges(app, await app.enqueue(film, tenant="film"), "film") == [5, 0]


@pytest.mark.soak
async def test_a_block_without_the_ordered_output_fails_its_runner_job(deployment):
    app, sessions = deployment.app, []

    async def deliver():
        async with app.session(COMPILE, spec={"requested": {"durationSec": 20}}) as session:
            sessions.append(session)
            await session.ffmpeg([*TONE, "short.wav"])
            await session.publish("short.wav", to="song.wav")

    await app.objects.put("song.wav", b"the last good one")
    with pytest.raises(rota.VerificationFailed, match="not 20 s"):
        await deliver()
    assert (await app._sessions.client.job(sessions[0].job_id)).state == "Failed"
    assert await app.objects.read("song.wav") == b"the last good one"


async def charges(app, job, tenant):
    await app.result(job, timeout_s=WAIT_S)
    await ended_sessions(app, job)
    query = "SELECT settled FROM rota.runner_credits WHERE org_id = $1 ORDER BY job_id"
    return [row["settled"] for row in await (await app._database()).fetch(query, tenant)]


async def prune_next_year(app):
    """Prunes as gateways and workers do, and returns how many rows had outlived their job."""
    database, now = await app._database(), datetime.now(UTC) + timedelta(days=365)
    retention = Retention(database, keep_s=1, keep_failed_s=1, audit_s=1)
    await retention.prune_jobs(now=now)
    await database.fetch("DELETE FROM rota.ended_jobs WHERE place <> 'worker'")
    return await retention.prune_facts(now=now)
