"""Streams with a real worker and database."""

import asyncio
import json
from uuid import uuid4

import pytest

import rota
from rota.queue.io.streams import SqlStreams
from tests.integration.programs import run_rota
from tests.integration.steps import streams_program as program
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture

PLACES = {
    "coroutine": (program.awaiting, "async"),
    "thread": (program.blocking, "thread"),
    "child": (program.blocking, "process"),
    "coroutine in a child": (program.awaiting, "process"),
}
LISTENERS = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ShareLock' AND database = "
LISTENERS += "(SELECT oid FROM pg_database WHERE datname = current_database())"


async def read(app, job, offset=0):
    async with asyncio.timeout(WAIT_S):
        return [item async for item in app.stream(job, offset=offset)]


async def values(app, job, offset=0):
    return [item.value for item in await read(app, job, offset)]


@pytest.fixture
def slow_appends(monkeypatch):
    """Delays each append, so that a write that does not wait for it comes first."""
    append = SqlStreams.append

    async def slowly(self, appends):
        await asyncio.sleep(0.1)
        return await append(self, appends)

    monkeypatch.setattr(SqlStreams, "append", slowly)


@pytest.mark.parametrize("place", PLACES)
async def test_replays_repeat_nothing_and_tries_can_be_told_apart(bench, place, slow_appends):
    handler, isolation = PLACES[place]
    bench.app.job("flow", isolation=isolation, limit=1, retry=rota.Fixed(0.01))(handler)
    job = await bench.app.enqueue("flow")
    async with working(bench.app):
        items = await read(bench.app, job)
    assert (await bench.row(job.id)).state == "done"
    assert [(item.step, item.value if isinstance(item.value, str) else "time") for item in items] == [
        (None, "start"),
        ("talk", "Hel"),
        ("talk", "Hel"),
        ("talk", "lo"),
        (None, "time"),
        (None, "awake"),
        ("write", "written"),
        (None, "end"),
    ]
    assert [(item.offset, item.tries) for item in items[:4]] == [(0, 1), (1, 1), (2, 2), (3, 2)]
    assert await read(bench.app, str(job.id), 5) == items[5:]
    assert await asyncio.to_thread(lambda: list(bench.app.sync.stream(job, offset=1))) == items[1:]


async def test_items_are_stored_before_the_record_of_their_step(bench, slow_appends):
    @bench.app.job
    async def flow(ctx):
        count = "SELECT count(*) FROM rota.stream_items"
        await ctx.step("first", program.write, ctx)
        first = await bench.value(count)
        async with ctx.connection() as conn:
            await ctx.step("second", program.write, ctx, conn=conn)
        return [first, await bench.value(count)]

    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(flow), timeout_s=WAIT_S) == [1, 2]


@pytest.mark.soak
async def test_a_crash_loses_and_repeats_nothing_between_steps(bench, tmp_path):
    bench.app.job("flow", isolation="process", limit=1, retry=rota.Fixed(0.01))(program.crashing)
    job = await bench.app.enqueue("flow", str(tmp_path / "crashed"))
    async with working(bench.app):
        items = await read(bench.app, job)
    assert [(item.value, item.run) for item in items] == [("before", 1), ("half", 1), ("half", 2), ("after", 2)]


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_readers_of_several_floods_get_every_item_in_order(bench, isolation):
    bench.app.job("flood", isolation=isolation, limit=2)(program.flood)
    jobs = [await bench.app.enqueue("flood", count) for count in (6000, 700, 0)]
    async with working(bench.app):
        found = await asyncio.gather(*(values(bench.app, job) for job in jobs * 2))
    assert found == [list(range(count)) for count in (6000, 700, 0) * 2]


async def test_readers_share_a_connection_that_wakes_them_and_then_closes(bench, monkeypatch):
    monkeypatch.setattr("rota.queue.client.io.streams.PAUSE_GROWTH", 1e6)
    monkeypatch.setattr("rota.queue.client.io.streams.PAUSE_MAX_S", 1e6)
    monkeypatch.setattr("rota.queue.client.io.streams.IDLE_S", 0.05)
    go, notices = asyncio.Event(), []

    @bench.app.job
    async def flow(ctx):
        ctx.emit("unread")
        await ctx.step("stored", asyncio.sleep, 0)
        bench.ran.append("stored")
        await go.wait()
        ctx.emit("read")
        await ctx.wait("end")

    async def listeners_are(count):
        async with asyncio.timeout(WAIT_S):
            while await bench.value(LISTENERS) != count:
                await asyncio.sleep(0.02)

    await bench.conn.add_listener("rota_streams", lambda *args: notices.append(args[-1]))
    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        await until(lambda: bench.ran, what="the first item is stored")
        readers = asyncio.gather(*(anext(bench.app.stream(job, offset=1)) for _ in range(50)))
        await listeners_are(1)
        await asyncio.sleep(0.2)
        assert notices == []
        go.set()
        assert {item.value for item in await asyncio.wait_for(readers, WAIT_S)} == {"read"}
        await listeners_are(0)


async def test_a_reader_ends_when_the_job_is_cancelled_and_refuses_bad_arguments(bench):
    job = await bench.app.enqueue("nobody")
    reader = asyncio.create_task(values(bench.app, job))
    await bench.app.cancel(job)
    assert await reader == []
    with pytest.raises(rota.JobNotFound):
        await read(bench.app, uuid4())
    with pytest.raises(rota.SettingsError, match="Invalid stream offset '3'"):
        bench.app.stream(job, offset="3")
    with pytest.raises(rota.RotaError, match=r"async for item in app\.stream"):
        bench.app.sync.stream(job)


async def test_a_run_that_has_lost_its_lease_stores_nothing_and_stops(bench):
    @bench.app.job
    async def flow(ctx):
        await bench.conn.execute("UPDATE rota.open_jobs SET lease_epoch = lease_epoch + 1")
        ctx.emit("stale")
        try:
            await asyncio.Event().wait()
        finally:
            bench.ran.append("stopped")

    await bench.app.enqueue(flow)
    async with working(bench.app):
        await until(lambda: bench.ran, what="the run has ended")
    assert await bench.value("SELECT count(*) FROM rota.stream_items") == 0


async def test_an_outage_and_a_lost_reply_neither_lose_nor_repeat_an_item(bench, monkeypatch):
    append, calls = SqlStreams.append, []

    async def unreliably(self, appends):
        calls.append(appends)
        outcomes = await append(self, appends) if len(calls) > 1 else None
        if len(calls) < 3:
            raise rota.DatabaseAway("The connection broke.")
        return outcomes

    monkeypatch.setattr(SqlStreams, "append", unreliably)
    bench.app.job("flood")(program.flood)
    async with working(bench.app):
        assert await values(bench.app, await bench.app.enqueue("flood", 50)) == list(range(50))


async def test_a_locked_job_does_not_delay_the_streams_of_others(bench):
    locked = asyncio.Event()

    @bench.app.job(limit=2)
    async def flow(ctx, name: str):
        bench.ran.append(name)
        await locked.wait()
        ctx.emit(name)
        await asyncio.Event().wait() if name == "free" else None

    first, second = await bench.app.enqueue(flow, "locked"), await bench.app.enqueue(flow, "free")
    async with working(bench.app):
        await until(lambda: len(bench.ran) == 2, what="both jobs run")
        async with bench.conn.transaction():
            await bench.conn.execute("SELECT FROM rota.open_jobs WHERE id = $1 FOR UPDATE", first.id)
            locked.set()
            assert (await asyncio.wait_for(anext(bench.app.stream(second)), WAIT_S)).value == "free"
        assert await values(bench.app, first) == ["locked"]
        await bench.app.cancel(second)


@pytest.mark.parametrize("ending", ["return", "step", "emit"])
async def test_a_full_stream_fails_the_job(bench, monkeypatch, ending):
    monkeypatch.setattr("rota.queue.streams.ITEMS_MAX", 3)

    @bench.app.job
    async def flow(ctx):
        program.flood(ctx, 2)
        if ctx.job.lease.epoch == 1:
            return rota.Again()
        if ending == "step":
            await ctx.step("next", asyncio.sleep, 0)
        if ending == "emit":
            program.flood(ctx, 2)
        return None

    job = await bench.app.enqueue(flow)
    async with working(bench.app):
        assert await values(bench.app, job) == [0, 1, 0]
    row = await bench.row(job.id)
    assert row.state == "failed" and "exceeded the limit of a job's stream, 3 items" in row.last_error


async def test_the_commands_print_the_stream(bench, migrated_dsn, tmp_path):
    bench.app.job("flood")(program.flood)
    job = await bench.app.enqueue("flood", 12)
    async with working(bench.app):
        await bench.ends(job.id)

    def output(*args):
        return run_rota(["jobs", *args, str(job.id)], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}).out

    assert output("stream", "--offset", "10") == "10  [run 1]  10\n11  [run 1]  11\n"
    assert [json.loads(line)["value"] for line in output("stream", "--json").splitlines()] == list(range(12))
    assert "The stream has 12 items (14 bytes)" in output("show")
    assert json.loads(output("show", "--json"))[0]["stream"] == {"items": 12, "bytes": 14}


async def test_two_tries_of_a_step_in_one_run_can_be_told_apart(bench):
    @bench.app.job(retry=rota.Fixed(0.01))
    async def flow(ctx):
        talked = asyncio.Event()

        async def talk():
            await ctx.step("talk", program.talk, ctx)
            talked.set()

        await asyncio.gather(ctx.step("busy", talked.wait), talk())

    async with working(bench.app):
        items = await read(bench.app, await bench.app.enqueue(flow))
    assert [(item.value, item.run, item.tries) for item in items] == [("Hel", 1, 1), ("Hel", 1, 2), ("lo", 1, 2)]
