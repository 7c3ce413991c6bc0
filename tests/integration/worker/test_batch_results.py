"""The follow-up of a batch, and any other code, reads the results of the batch's jobs."""

import asyncio
from datetime import timedelta
from uuid import uuid4

import pytest

import rota
from rota.queue import batch_results
from rota.testing import drain, in_memory
from tests.integration.worker import batch_program as program
from tests.integration.worker.test_worker import bench

__all__ = ["bench"]  # a fixture

EXPECTED = [
    ["square", "done", 16, None],
    ["square", "cancelled", None, "unwanted"],
    ["square", "failed", None, "two is refused"],
    ["square", "done", 1, None],
    ["square", "done", 0, None],
]


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(batch_results, "PAGE_JOBS", 2)


async def add_batch(app, then):
    """Adds jobs that run in the reverse of their order, and cancels one."""
    jobs = [app.new("square", number, priority=-number) for number in (4, 3, 2, 1, 0)]
    batch = await app.enqueue_batch(jobs, then=then)
    await app.cancel(batch.jobs[1].id, reason="unwanted")
    return batch


async def follow_up_result(app, batch):
    return await app.result((await app.batch_status(batch.id)).then_id, timeout_s=timedelta(0))


@pytest.mark.soak
@pytest.mark.parametrize("isolation", ["async", "thread", "process"])
async def test_a_follow_up_reads_its_own_batch(bench, isolation):
    app = bench.app
    app.job(program.square)
    app.job("sum", isolation=isolation, limit=1)(program.awaiting if isolation == "async" else program.blocking)
    batch, empty = await add_batch(app, ("sum", "not an object")), await app.enqueue_batch([], then=("sum", None))
    await drain(app, timeout_s=120)
    assert await follow_up_result(app, batch) == EXPECTED
    assert await follow_up_result(app, empty) == []


@pytest.mark.parametrize("handler", [program.awaiting, program.blocking])
async def test_a_follow_up_reads_its_batch_in_memory(handler):
    app = rota.App(settings=rota.Settings())
    app.job(program.square)
    app.job("sum")(handler)
    with in_memory(app) as queue:
        batch = await add_batch(app, ("sum", {}))
        await queue.drain(reraise=True)
        assert await follow_up_result(app, batch) == EXPECTED
        assert program.summary(app.sync.batch_results(batch.id)) == EXPECTED
        with pytest.raises(rota.BatchNotFound, match="is not the follow-up of a batch"):
            await queue.run_one("sum", reraise=True)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_a_task_with_its_own_parameters_can_be_the_follow_up(bench, isolation):
    # The function's module does not declare the task, so a child process has to generate the handler.
    bench.app.job(program.square)
    batch = await add_batch(bench.app, bench.app.task(program.total, isolation=isolation).new(100))
    await drain(bench.app, timeout_s=120)
    assert await follow_up_result(bench.app, batch) == 117


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_the_results_of_tasks_have_their_return_types(bench, isolation):
    app = bench.app
    new_year, years = app.task(program.new_year.function), app.task(program.years.function, isolation=isolation)
    batch = await app.enqueue_batch([new_year.new(2030)], then=years.new())
    await drain(app, timeout_s=120)
    assert await follow_up_result(app, batch) == [2030]
    assert [one.result for one in await app.batch_results(batch.id)] == [program.new_year(2030)]


async def test_a_program_reads_a_batch_in_pages(bench):
    app = bench.app
    batch = await add_batch(app, None)
    first = await app.batch_results(batch.id, limit=3)
    rest = await asyncio.to_thread(app.sync.batch_results, str(batch.id), after=first[-1].id)
    assert [one.state for one in first] == ["queued", "cancelled", "queued"]
    assert [one.id for one in first + rest] == [job.id for job in batch.jobs]
    assert await app.batch_results(batch.id, after=rest[-1].id) == []
    with pytest.raises(rota.BatchNotFound):
        await app.batch_results(uuid4())
    with pytest.raises(rota.EnqueueError, match="Invalid limit=0"):
        await app.batch_results(batch.id, limit=0)


@pytest.mark.ci
async def test_a_follow_up_never_gets_part_of_the_results(bench):
    app = bench.app
    app.job("sum", max_tries=1)(program.blocking)
    batch = await app.enqueue_batch([app.new("other"), app.new("other")], then=("sum", None))
    for job in batch.jobs:
        await app.cancel(job.id)
    await bench.conn.execute("DELETE FROM rota.ended_jobs WHERE id = $1", batch.jobs[0].id)
    await drain(app, timeout_s=120)
    with pytest.raises(rota.JobFailed, match="incomplete: 1 of its 2 jobs"):
        await follow_up_result(app, batch)
    with pytest.raises(rota.BatchNotFound, match="incomplete: 1 of its 2 jobs"):
        await app.batch_results(batch.id)


async def test_a_coroutine_cannot_block_on_the_results():
    app = rota.App(settings=rota.Settings())

    @app.job
    async def total(ctx: rota.Context):
        return list(ctx.batch_results())

    with in_memory(app) as queue, pytest.raises(rota.SettingsError, match="would block the event loop"):
        await queue.run_one(total, reraise=True)
