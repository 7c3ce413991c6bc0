"""An app whose jobs have steps, for the tests of the console's timeline, graph, signals and retries."""

import asyncio
from collections import Counter

import rota
from tests.integration.console.history import PRIVATE
from tests.integration.console.sites import MARKUP, eventually
from tests.integration.queue.admin.seeding import query


class Studio:
    """Has the `app`, counts the `calls` of each step, and fails the steps that are named in `broken`."""

    def __init__(self, **settings):
        self.app = app = rota.App(settings=rota.Settings(**settings))
        self.calls, self.broken = Counter(), set()

        async def work(name: str, size: int = 1) -> dict:
            self.calls[name] += 1
            if name in self.broken:
                raise ValueError(f"{name} is broken {MARKUP}")
            return {"file": f"{PRIVATE} {MARKUP}" * size}

        @app.job("three", max_tries=1)
        async def three(ctx: rota.Context, payload: dict):
            for name in ("probe", " cut ", "upload"):
                await ctx.step(name, work, name, payload.get("size", 1))

        @app.job("review")
        async def review(ctx: rota.Context, payload: dict):
            await ctx.step("probe", work, "probe")
            return await ctx.wait(payload.get("signal", "approval"), timeout_s=payload.get("timeout_s"))

        @app.job("encode", max_tries=1)
        async def encode(ctx: rota.Context, payload: dict):
            await work(payload["name"])

        @app.job("film", max_tries=1)
        async def film(ctx: rota.Context, payload: dict):
            await ctx.step(MARKUP, work, "probe")
            names = [f"part-{number}" for number in range(payload["parts"])]
            parts = [await ctx.spawn(name, "encode", {"name": name}) for name in names]
            await ctx.join("parts", parts, check=False)
            await ctx.wait("approval")
            await ctx.step("publish", work, "publish")

        @app.job("saga", compensate=True)
        async def saga(ctx: rota.Context, payload: dict):
            await ctx.step("charge", work, "charge")
            try:
                await ctx.wait("approval")
            except rota.JobCancelled:
                await ctx.sleep("settle", 3600)
                await ctx.step("refund", work, "refund")
                await ctx.wait("confirmation")
                raise

        @app.job("long")
        async def long(ctx: rota.Context, payload: dict):
            steps = [ctx.step(f"row-{number}", work, "row") for number in range(payload["steps"])]
            await asyncio.gather(ctx.sleep("cool-off", 30 * 86_400), *steps)


async def suspended_at(app, job, name):
    """Waits until a job is suspended at a step."""
    await eventually(
        lambda: query(
            app,
            "SELECT FROM rota.open_jobs AS j JOIN rota.steps AS s ON s.job_id = j.id AND s.name = $2 "
            "WHERE j.id = $1 AND j.state = 'queued' AND j.run_after > now() AND s.state = 'waiting'",
            job.id,
            name,
        )
    )
