"""Messages with real workers, and with senders that have transactions of their own."""

import asyncio
from contextlib import AsyncExitStack

import asyncpg
import psycopg
import pytest

import rota
from rota.queue.arguments.signals import UNREAD_MAX
from rota.queue.steps import NEVER
from tests.integration.steps import steps_program as program
from tests.integration.worker.test_worker import WAIT_S, bench, working

__all__ = ["bench"]  # a fixture


@pytest.fixture
async def connect(migrated_dsn):
    async with AsyncExitStack() as stack:

        async def opened():
            conn = await asyncpg.connect(migrated_dsn)
            stack.push_async_callback(conn.close)
            return conn

        yield opened


async def suspended(bench, job):
    row = await bench.reaches(job.id, lambda row: row.run_after == NEVER or row.finished_at)
    assert row.state == "queued", row.last_error


async def collect(ctx, count: int):
    return [await ctx.receive(f"turn-{number}", "chat") for number in range(count)]


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("handler", "isolation"),
    [(program.chat, "async"), (program.chat_sync, "thread"), (program.chat_sync, "process"), (program.chat, "process")],
)
async def test_values_of_the_wrong_type_are_rejected_and_the_job_continues(bench, handler, isolation):
    app, key = bench.app, rota.open_key("chat-7")
    app.job("chat", isolation=isolation)(handler)
    job = await app.enqueue("chat", dedupe=key)
    await app.signal(key, "approval", "yes")
    await app.send(key, "chat", {"cents": 1, "tags": []})
    async with working(app):
        await suspended(bench, job)
        for value in ({"cents": "two"}, 5, {"cents": 2, "tags": ["a"]}, None):
            await app.send(key, "chat", value)
        await suspended(bench, job)
        assert (await app.status(job)).waiting_for == "signal approval"
        assert await app.signal(key, "approval", 1) is True
        result = await app.result(job, timeout_s=WAIT_S)
    assert result == "[Receipt(cents=1, tags=()), Receipt(cents=2, tags=('a',)), 1, 'nothing']"
    assert [step.tries for step in await app.steps(job)] == [0, 2, 0, 1, 0]
    assert await app.find(key) is None


@pytest.mark.soak
async def test_no_message_is_lost_or_repeated_among_timeouts_races_and_again(bench):
    app, received, senders, each = bench.app, [], 3, 40

    async def keep(value):
        received.append(value)

    @app.job
    async def flow(ctx):
        for number in range(5):
            _, value = await ctx.first(
                one=ctx.receive(f"one-{number}", "one"),
                two=ctx.receive(f"two-{number}", "two", timeout_s=0.02, type=list[int]),
            )
            if value is not None:
                await ctx.step(f"keep-{number}", keep, value)
            if len(received) == senders * each and number == 4:
                return None
        return rota.Again()

    async def send(sender):
        for number in range(each):
            assert await app.send(job, "one" if sender else "two", [sender, number], key=f"{sender}-{number}")
            await asyncio.sleep(number % 7 * 0.005)

    job = await app.enqueue(flow)
    async with working(app):
        await asyncio.gather(*map(send, range(senders)))
        await app.result(job, timeout_s=WAIT_S * 2)
    for sender in range(senders):
        assert [number for one, number in received if one == sender] == list(range(each))


async def test_messages_arrive_in_the_order_of_their_commits_and_open_transactions_block_nothing(bench, connect):
    app = bench.app
    app.job(collect)
    job, slow, undone = await app.enqueue(collect, 3), await connect(), await connect()
    for conn, value in ((slow, "slow"), (undone, "undone")):
        await conn.execute("BEGIN")
        await app.send(job, "chat", value, key=value, conn=conn)
    assert await app.send(job, "chat", "again", key="slow", conn=slow) is False
    async with working(app):
        await suspended(bench, job)
        await app.send(job, "chat", "quick")
        await suspended(bench, job)
        repeats = [asyncio.create_task(app.send(job, "chat", "repeated", key=key)) for key in ("slow", "undone")]
        await slow.execute("COMMIT")
        assert await repeats[0] is False
        await undone.execute("ROLLBACK")
        assert await repeats[1] is True
        assert await app.result(job, timeout_s=WAIT_S) == ["quick", "slow", "repeated"]


async def test_a_sender_with_an_old_snapshot_fails_instead_of_missing_the_wake_up(bench, connect):
    bench.app.job(collect)
    job, conn = await bench.app.enqueue(collect, 1), await connect()
    await conn.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    await bench.app.send(job, "chat", 1, conn=conn)
    async with working(bench.app):
        await suspended(bench, job)
    with pytest.raises(asyncpg.SerializationError):
        await conn.execute("COMMIT")


@pytest.mark.ci
async def test_transactions_that_send_to_the_same_jobs_do_not_deadlock(bench, connect):
    ids = [(await bench.app.enqueue("collect")).id for _ in range(50)]

    async def send(conn, order):
        for _ in range(10):
            await conn.execute("SELECT rota.send(id, 'chat', '1') FROM unnest($1::uuid[]) AS id", order)

    await asyncio.gather(send(await connect(), ids), send(await connect(), ids[::-1]))
    assert await bench.value("SELECT count(*) FROM rota.messages") == 1000


@pytest.mark.ci
async def test_a_job_is_started_and_messaged_by_key_in_one_transaction(bench, migrated_dsn):
    app, key = bench.app, rota.open_key("chat-7")
    app.job(collect)

    def start():
        with psycopg.connect(migrated_dsn) as conn:
            with pytest.raises(rota.JobNotFound, match="No job holds the open key 'chat-7'"):
                app.sync.send(key, "chat", 0, conn=conn)
            app.sync.enqueue(collect, 2, dedupe=key, conn=conn)
            assert app.sync.find(key) is None
            assert app.sync.send(key, "chat", 1, conn=conn) and app.sync.signal(key, "go", conn=conn)
            conn.execute("SELECT rota.send(rota.find('chat-7'), 'chat', '2')")
        return app.sync.find(key)

    job = await asyncio.to_thread(start)
    async with working(app):
        assert await app.result(job, timeout_s=WAIT_S) == [1, 2]
    await bench.conn.execute("DELETE FROM rota.ended_jobs")
    assert await bench.value("SELECT (SELECT count(*) FROM rota.messages) + count(*) FROM rota.mailboxes") == 0


@pytest.mark.ci
async def test_the_number_of_unread_messages_and_signals_is_limited(bench, connect):
    app, conn = bench.app, await connect()
    job = await app.enqueue("collect")
    await conn.execute(
        """WITH box AS (INSERT INTO rota.mailboxes VALUES ($1, $2::integer)),
           sent AS (INSERT INTO rota.messages SELECT $1, n, now(), 'chat', NULL, '1' FROM generate_series(1, $2) AS n)
           INSERT INTO rota.steps (job_id, name, type, state, result)
           SELECT $1, n, 'wait', 'done', '1' FROM generate_series(1, $2) AS n""",
        job.id,
        UNREAD_MAX - 1,
    )
    async with conn.transaction():
        for call, what in ((app.send, "unread messages"), (app.signal, "unreceived signals")):
            assert await call(job, "last", 1, conn=conn)
            with pytest.raises(rota.SignalRefused, match=f"already has 10,000 {what}, which is the limit"):
                await call(job, "too many", 1, conn=conn)
    assert await bench.value("SELECT count(*) FROM rota.messages") == UNREAD_MAX
