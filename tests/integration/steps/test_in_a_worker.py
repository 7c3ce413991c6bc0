"""Steps together with a worker's leases, timeouts, middleware, tasks and database connections."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

import rota
from rota.queue.steps import NEVER
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

__all__ = ["bench"]  # a fixture


async def waits(bench, job):
    row = await bench.reaches(job.id, lambda row: row.run_after == NEVER or row.finished_at)
    assert row.state == "queued", row.last_error
    return row


async def stored(bench, job):
    return {step.name: step.state for step in (await bench.store.steps.load(job.id)).steps}


@pytest.mark.ci
async def test_a_plain_function_leaves_the_event_loop_free(bench):
    answered = threading.Event()

    @bench.app.job
    async def flow(ctx):
        loop = asyncio.get_running_loop()

        def needs_the_loop():
            loop.call_soon_threadsafe(answered.set)
            return [answered.wait(WAIT_S / 2), ctx.current_step.name]

        return await ctx.step("plain", needs_the_loop)

    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(flow), timeout_s=WAIT_S) == [True, "plain"]


@pytest.mark.ci
async def test_steps_renew_the_lease(bench):
    @bench.app.job(heartbeat_s=0.1)
    async def flow(ctx):
        first, number = (await bench.row(ctx.id)).lease_until, 0
        while (await bench.row(ctx.id)).lease_until == first:
            await ctx.step(f"step-{(number := number + 1)}", asyncio.sleep, 0.02)
        return "renewed"

    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(flow), timeout_s=WAIT_S) == "renewed"


@pytest.mark.ci
async def test_a_run_that_has_lost_its_lease_records_nothing_and_stops(bench):
    @bench.app.job
    async def flow(ctx):
        async def lose():
            await bench.conn.execute("UPDATE rota.open_jobs SET lease_epoch = lease_epoch + 1")

        try:
            await ctx.step("stale", lose)
            bench.ran.append("continued")
        finally:
            bench.ran.append("ended")

    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        await until(lambda: bench.ran, what="the run has ended")
    assert (bench.ran, await stored(bench, job)) == (["ended"], {})


@pytest.mark.ci
async def test_a_timeout_keeps_a_result_that_is_being_written(bench, monkeypatch):
    write = bench.store.steps.__class__.write

    async def slow_write(*args):
        await asyncio.sleep(0.3)
        return await write(*args)

    monkeypatch.setattr(bench.store.steps.__class__, "write", slow_write)
    monkeypatch.setattr("rota.worker.io.execution.steps.database_steps.LAST_WRITES_S", WAIT_S)

    @bench.app.job(timeout_s=3600, max_tries=1)
    async def flow(ctx):
        async def finishes_at_the_limit():
            timeout = ctx._host.timeout
            timeout.extend(-3600)
            asyncio.get_running_loop().call_soon(lambda: timeout._timers._interrupt())  # noqa: PLW0108
            return 1

        await ctx.step("last", finishes_at_the_limit)
        await ctx.step("too late", int)

    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        assert (await bench.ends(job.id)).last_error.startswith("JobTimeout")
    assert await stored(bench, job) == {"last": "done"}


@pytest.mark.ci
async def test_a_step_that_returns_early_because_the_job_must_stop_is_not_recorded(bench):
    @bench.app.job
    def flow(ctx):
        def encode():
            bench.ran.append("began")
            while not ctx.should_stop:
                threading.Event().wait(0.01)
            return "half a film"

        return ctx.step("encode", encode)

    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        await until(lambda: bench.ran, what="the step has begun")
    assert ((await bench.row(job.id)).state, await stored(bench, job)) == ("queued", {})


@pytest.mark.ci
async def test_steps_continue_after_the_connections_are_cut(bench):
    cut = """SELECT pg_terminate_backend(pid) FROM pg_stat_activity
             WHERE datname = current_database() AND pid <> pg_backend_pid()"""

    @bench.app.job
    async def flow(ctx):
        async def work(number):
            bench.ran.append(number)
            await bench.conn.execute(cut)

        for number in range(3):
            await ctx.step(f"step-{number}", work, number)
        finished.set()

    finished = asyncio.Event()
    await bench.app.enqueue(flow)
    async with working(bench.app):
        await asyncio.wait_for(finished.wait(), WAIT_S)
    assert (bench.ran, await bench.value("SELECT count(*) FROM rota.steps")) == ([0, 1, 2], 3)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("gathers", [False, True])
async def test_a_suspension_is_no_error_for_middleware_logs_and_on_failure(bench, gathers, caplog):
    @bench.app.middleware
    async def watch(ctx):
        try:
            yield
        except BaseException as error:
            bench.ran.append(type(error))
            raise

    @bench.app.job(max_tries=1, on_failure="alarm")
    async def flow(ctx):
        await (asyncio.gather(ctx.wait("a"), ctx.wait("b")) if gathers else ctx.wait("a"))

    bench.app.job("alarm")(lambda: None)
    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        await waits(bench, job)
    assert bench.ran == [rota.Suspended]
    assert [record for record in caplog.records if record.levelname == "ERROR"] == []
    assert await bench.value("SELECT count(*) FROM rota.jobs") == 1


async def test_threads_of_a_plain_handler_finish_their_steps_before_it_is_suspended(bench):
    began = threading.Event()

    @bench.app.job
    def flow(ctx):
        def work():
            began.set()
            threading.Event().wait(0.3)
            bench.ran.append("worked")

        with ThreadPoolExecutor(1) as pool:
            pool.submit(ctx.step_sync, "work", work)
            began.wait(WAIT_S)
            try:
                ctx.wait_sync("approval")
            finally:
                bench.ran.append("left")

    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        await waits(bench, job)
    assert (bench.ran, (await stored(bench, job))["work"]) == (["worked", "left"], "done")


async def test_a_task_has_steps_in_a_job_and_only_calls_their_functions_outside(bench):
    @bench.app.task
    async def double(number: int) -> tuple[int, int]:
        return await rota.current().step("double", lambda: (number, number), type=tuple[int, int])

    @bench.app.task
    def both() -> str:
        ctx = rota.current()
        return repr(ctx.join("all", [ctx.spawn(f"child-{number}", double.new(number)) for number in (1, 2)]))

    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(both.new()), timeout_s=WAIT_S) == "[(1, 1), (2, 2)]"
    assert await double(3) == (3, 3)
    with pytest.raises(rota.StepError, match=r"'child-1'.*called directly"):
        both()


@pytest.mark.ci
async def test_a_synchronous_connection_works_with_a_plain_function_of_an_async_handler(bench, migrated_dsn):
    await bench.conn.execute("CREATE TABLE data (number integer)")

    @bench.app.job
    async def flow(ctx):
        with psycopg.connect(migrated_dsn) as conn:
            await ctx.step("insert", lambda: conn.execute("INSERT INTO data VALUES (1)").rowcount, conn=conn)
            conn.rollback()

    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        assert (await bench.ends(job.id)).state == "done"
    assert await bench.value("SELECT data.xmin::text = steps.xmin::text FROM data, rota.steps")


async def test_a_failed_step_rolls_back_the_transaction_that_the_handler_has_opened(bench):
    await bench.conn.execute("CREATE TABLE data (number integer)")

    @bench.app.job
    async def flow(ctx):
        async def insert(conn):
            await conn.execute("INSERT INTO data VALUES (1)")
            raise rota.Fail("half done")

        async with ctx.connection() as conn, conn.transaction():
            try:
                await ctx.step("insert", insert, conn, conn=conn)
            except rota.StepFailed as error:
                return error.error

    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(flow), timeout_s=WAIT_S) == "half done"
    assert await bench.value("SELECT count(*) FROM data") == 0
