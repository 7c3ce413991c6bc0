"""Signals that a job never waits for."""

import pytest

from rota.steps import replay
from tests.integration.worker.test_worker import WAIT_S, bench, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture


async def test_they_do_not_count_towards_the_results_of_the_job(bench, monkeypatch):
    monkeypatch.setattr(replay, "RESULTS_BYTES_MAX", 100)

    @bench.app.job
    async def flow(ctx):
        await ctx.sleep("nap", 0.2)
        return await ctx.step("echo", str, await ctx.wait("early"))

    job = await bench.app.enqueue(flow)
    await bench.app.signal(job, "stray", "x" * 100)
    await bench.app.signal(job, "early", "yes")
    async with working(bench.app):
        assert await bench.app.result(job, timeout_s=WAIT_S) == "yes"
