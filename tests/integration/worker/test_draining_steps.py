"""`rota.testing.drain` with steps: skipping time, replaying handlers, and jobs that wait for ever."""

from datetime import timedelta

import pytest

import rota
from rota.testing import drain
from tests.integration.steps import steps_program

pytestmark = pytest.mark.ci

DAY_S = 86400


@pytest.mark.soak
async def test_for_s_skips_sleeps_timeouts_and_backoffs_in_order(migrated_dsn):
    app, seen = rota.App(dsn=migrated_dsn), []

    @app.job(retry=rota.Fixed(DAY_S))
    async def order(ctx: rota.Context) -> str:
        async def flaky() -> None:
            seen.append("try")
            if ctx.current_step.tries == 1:
                raise ConnectionError

        await ctx.sleep("cool-off", DAY_S)
        await ctx.step("charge", flaky)
        return await ctx.wait("approval", timeout_s=2 * DAY_S, default="late")

    async with app:
        job = await app.enqueue(order)
        await drain(app, for_s=DAY_S / 2)
        assert seen == []
        await drain(app, for_s=timedelta(days=3))
        assert seen == ["try", "try"]
        with pytest.raises(rota.ResultTimeout):
            await app.result(job, timeout_s=0)
        await drain(app, for_s=DAY_S)
        assert await app.result(job, timeout_s=0) == "late"


@pytest.mark.soak
async def test_replay_steps_runs_the_handler_again_and_a_wait_does_not_hang(migrated_dsn):
    app, seen = rota.App(dsn=migrated_dsn), []

    @app.job(max_tries=1)
    def order(ctx: rota.Context) -> str:
        seen.append("start")
        ctx.step("pack", lambda: seen.append("pack"))
        ctx.step("label", lambda: seen.append("label"))
        return ctx.wait("approval")

    async with app:
        job = await app.enqueue(order)
        await drain(app, replay_steps=True, for_s=timedelta(days=3650))
        assert seen == ["start", "pack", "start", "label", "start"]
        await app.signal(job, "approval", "ann")
        await drain(app, replay_steps=True)
        assert await app.result(job, timeout_s=0) == "ann"


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_replay_steps_also_restarts_after_a_step_in_a_transaction(migrated_dsn, tmp_path, isolation):
    app, trail = rota.App(dsn=migrated_dsn), tmp_path / "trail"
    app.job("flow", isolation=isolation)(steps_program.notes_its_starts)
    async with app:
        job = await app.enqueue("flow", str(trail))
        await drain(app, replay_steps=True)
        await app.result(job, timeout_s=0)
    assert trail.read_text().split() == ["start", "plain", "start", "committed", "start"]


@pytest.mark.soak
async def test_children_and_after_follow_the_skipped_time(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.job
    async def part(ctx: rota.Context, days: int) -> int:
        await ctx.sleep("slow", days * DAY_S)
        return days

    @app.job
    async def film(ctx: rota.Context) -> list[int]:
        return await ctx.join("parts", [await ctx.spawn(f"part-{days}", part, days) for days in (2, 1)])

    async with app:
        job = await app.enqueue(film)
        later = await app.enqueue(part, 0, after=[job], delay_s=3 * DAY_S)
        await drain(app, for_s=2.5 * DAY_S, replay_steps=True)
        assert await app.result(job, timeout_s=0) == [2, 1]
        with pytest.raises(rota.ResultTimeout):
            await app.result(later, timeout_s=0)
        await drain(app, for_s=DAY_S)
        assert await app.result(later, timeout_s=0) == 0


@pytest.mark.parametrize("for_s", [-1, float("nan"), float("inf")])
async def test_an_invalid_for_s_is_refused(for_s):
    with pytest.raises(ValueError, match="for_s"):
        await drain(rota.App(), for_s=for_s)
