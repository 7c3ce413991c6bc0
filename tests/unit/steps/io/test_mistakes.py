"""Step results and enqueues that need no warning."""

import asyncio
from collections import Counter
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from uuid import uuid4

import pytest
from structlog.testing import capture_logs

import rota
from rota.queue.arguments.mistakes import EVENTS
from rota.testing import in_memory

NOW = datetime(2026, 1, 1, tzinfo=UTC)


@dataclass
class Price:
    amount: Decimal
    extra: dict


async def reasons(app, flow):
    with in_memory(app, replay_steps=True) as queue, capture_logs() as logs:
        job = await app.enqueue(flow)
        runs = await queue.drain(for_s=3600)
        assert (await app.status(job)).state == "done" and not any(run.logs for run in runs)
    return [line["reason"] for line in logs if line["event"] in EVENTS]


@pytest.mark.parametrize(
    ("value", "declared"),
    [
        (Decimal("12.50"), None),
        ({"id": uuid4()}, dict),
        ([{"at": NOW}], None),
        (Price(Decimal(1), {}), None),
        (Price(Decimal(1), {"tax": Decimal(2)}), Price),
        ({"pair": (1, "a")}, None),
    ],
)
async def test_a_result_keeps_its_type_without_a_warning(value, declared):
    app = rota.App()

    @app.job
    async def flow(ctx):
        for name in "ab":
            assert await ctx.step(name, lambda: value, type=declared) == value

    assert await reasons(app, flow) == []


async def test_a_replay_adds_no_job_again():
    app = rota.App()

    @app.enqueue_middleware
    def add_key(job):
        if job.kind == "keyed_later":
            job.dedupe = rota.open_key("later")
        yield

    @app.job
    async def flow(ctx):
        async def branch():
            await app.enqueue("in_branch")
            await ctx.sleep("branch", 1)

        await app.enqueue("first")
        await app.enqueue("keyed", dedupe=rota.open_key("one"))
        await app.enqueue("keyed_later", {"id": uuid4()})
        if ctx.job.lease.epoch == 1:
            await app.enqueue("guarded")
        ctx.enqueue("follow_up")
        await ctx.spawn("child", "spawned")
        await ctx.step("step", app.enqueue, "in_step")
        await app.enqueue_many([rota.NewJob("between")] * 2)
        await asyncio.gather(branch(), ctx.sleep("nap", 60))
        await app.enqueue("last")

    with in_memory(app, replay_steps=True) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=3600)
        assert queue.job(job.id).state == "done"
        assert [kind for kind, count in Counter(row.kind for row in queue.jobs).items() if count > 1] == ["between"]
        assert len(queue.jobs) == 12
