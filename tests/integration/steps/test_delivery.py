"""Senders at the end of a job, serializable senders, and values that Python cannot decode."""

import asyncio

import asyncpg
import pytest

import rota
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest
from rota.testing import drain
from tests.integration.steps.test_messages import bench, collect, connect
from tests.integration.worker.test_worker import WAIT_S, working

__all__ = ["bench", "connect"]  # fixtures

KEY = rota.open_key("chat")
POST = "SELECT rota.send(id, 'chat', $1) FROM rota.enqueue('chat', dedupe_key => 'chat')"


@pytest.fixture
def chat(bench):
    """A task that receives what is there, and then runs the function `last`."""

    class Chat:
        def __init__(self):
            self.received, self.last = [], None

    state = Chat()

    @bench.app.job("chat")
    async def handler(ctx):
        values = []
        while value := await ctx.receive(f"turn-{len(values)}", "chat", timeout_s=0):
            values.append(value)
        state.received.append(values)
        last, state.last = state.last, None
        if last:
            await last(ctx)

    return state


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("commits", ["before the end", "after the end", "after a new enqueue"])
@pytest.mark.parametrize("way", ["key", "id", "sql"])
async def test_a_message_that_misses_its_job_goes_to_the_next(bench, connect, chat, way, commits):
    app, conn = bench.app, await connect()

    async def post(_):
        await conn.execute("BEGIN")
        if way == "sql":
            await conn.execute(POST, "2")
        else:
            job = await app.enqueue("chat", dedupe=KEY, conn=conn)
            await app.send(KEY if way == "key" else job, "chat", 2, conn=conn)
        if commits == "before the end":
            await conn.execute("COMMIT")

    chat.last = post
    await conn.execute(POST, "1")
    await drain(app)
    if commits == "after a new enqueue":
        await app.enqueue("chat", dedupe=KEY)
    await conn.execute("COMMIT")
    await drain(app)
    assert chat.received == [[1], [2]]
    assert await bench.value("SELECT count(*) FROM rota.standby_enqueues") == 0


@pytest.mark.soak
@pytest.mark.parametrize("isolation", ["read_committed", "repeatable_read"])
async def test_a_sender_commits_while_the_job_ends_in_its_own_transaction(bench, connect, chat, isolation):
    own, other = await connect(), await connect()

    async def last(ctx):
        await other.execute("BEGIN")
        await other.execute(POST, "2")
        async with own.transaction(isolation=isolation):
            await ctx.finish_with(own)
            await other.execute("COMMIT")

    chat.last = last
    await other.execute(POST, "1")
    await drain(bench.app)
    assert chat.received == [[1], [2]]


@pytest.mark.ci
async def test_a_handover_that_is_left_to_a_poll_asks_for_a_worker_and_is_not_overtaken(bench, connect, chat):
    job, conn = await bench.app.enqueue("chat", dedupe=KEY), await connect()
    await Store(await bench.app._database()).claim([ClaimRequest("chat", 1, 3600, 1)], holder=Holder("here:1:aa"))
    await conn.execute(POST, "1")
    async with conn.transaction(isolation="repeatable_read"):
        await conn.execute("SELECT rota.succeed($1, NULL, NULL)", [job.id])
    assert tuple(await conn.fetchrow("SELECT rota.find('chat'), rota.demand()")) == (None, 1)
    await conn.execute(POST, "2")
    await drain(bench.app)
    assert chat.received == [[1, 2]]


@pytest.mark.ci
@pytest.mark.parametrize("isolation", ["read_committed", "repeatable_read", "serializable"])
@pytest.mark.parametrize("snapshot", ["before the message", "before the end", "after the end"])
@pytest.mark.parametrize("starter", ["an enqueue", "a sender"])
async def test_no_message_overtakes_a_handover_whoever_starts_the_successor(
    bench, connect, chat, *, isolation, snapshot, starter
):
    job, conn, other = await bench.app.enqueue("chat", dedupe=KEY), await connect(), await connect()
    await Store(await bench.app._database()).claim([ClaimRequest("chat", 1, 3600, 1)], holder=Holder("here:1:aa"))
    begin = f"BEGIN ISOLATION LEVEL {isolation.replace('_', ' ')}; SELECT 1;"
    first, second, third = (POST.replace("$1", f"'{value}'") + "; COMMIT" for value in (1, 2, 3))
    start = second if starter == "a sender" else "SELECT rota.enqueue('chat', dedupe_key => 'chat'); COMMIT"

    if snapshot == "before the message":
        await other.execute(begin)
    await conn.execute(begin + first)
    if snapshot == "before the end":
        await other.execute(begin)
    await conn.execute("SELECT rota.succeed($1, NULL, NULL)", [job.id])
    if snapshot == "after the end":
        await other.execute(begin)
    try:
        await other.execute(start)
    except asyncpg.SerializationError:
        await other.execute("ROLLBACK")
        await other.execute(begin + start)
    await conn.execute(begin + third)

    await drain(bench.app)
    assert chat.received == [[1, 2, 3] if starter == "a sender" else [1, 3]]
    await conn.execute("DELETE FROM rota.ended_jobs")
    assert await bench.value("SELECT count(*) FROM rota.last_recipients") == 0


async def test_the_loser_of_a_race_before_finish_with_hands_its_message_over(bench, connect, chat):
    conn = await connect()

    async def last(ctx):
        await bench.app.send(KEY, "stop", True)
        await conn.execute(POST, "2")
        await ctx.first(chat=ctx.receive("lost", "chat"), stop=ctx.receive("stop", "stop"))
        await ctx.finish_with(conn)

    chat.last = last
    await conn.execute(POST, "1")
    await drain(bench.app)
    assert chat.received == [[1], [2]]


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("key", "isolation", "code"),
    [(rota.forever_key("chat"), "READ COMMITTED", "22023"), (KEY, "REPEATABLE READ", "40001")],
)
async def test_a_late_commit_that_cannot_start_a_job_is_refused(bench, connect, chat, *, key, isolation, code):
    app, conn = bench.app, await connect()

    async def post(_):
        await conn.execute(f"BEGIN ISOLATION LEVEL {isolation}")
        await app.send(await app.enqueue("chat", dedupe=key, conn=conn), "chat", 1, conn=conn)

    chat.last = post
    await app.enqueue("chat", dedupe=key)
    await drain(app)
    with pytest.raises(asyncpg.PostgresError) as raised:
        await conn.execute("COMMIT")
    assert raised.value.sqlstate == code


@pytest.mark.soak
@pytest.mark.parametrize("isolation", ["read_committed", "serializable"])
async def test_short_jobs_receive_every_accepted_message_once_and_in_order(bench, connect, chat, isolation):
    async def send(conn, values):
        while values:
            try:
                async with conn.transaction(isolation=isolation):
                    await conn.execute(POST, str(values[0]))
                    await asyncio.sleep(values[0] % 5 * 0.004)
                values = values[1:]
            except asyncpg.SerializationError, asyncpg.InvalidParameterValueError:
                continue

    sent = [range(start, start + 40) for start in (1000, 2000, 3000)]
    async with working(bench.app):
        await asyncio.gather(*[send(await connect(), values) for values in sent])
    await drain(bench.app)
    for values in sent:
        assert [one for batch in chat.received for one in batch if one in values] == list(values)


async def test_savepoints_resets_and_immediate_constraints_lose_no_message(bench, connect):
    bench.app.job(collect)
    job = await bench.app.enqueue(collect, 5)
    send = f"SELECT rota.send('{job.id}', 'chat', '%s')"
    await (await connect()).execute(
        f"BEGIN; {send % 1}; SAVEPOINT s; {send % 0}; ROLLBACK TO s; {send % 2}; RESET ALL; {send % 3}; "
        f"SET CONSTRAINTS ALL IMMEDIATE; {send % 4}; {send % 5}; COMMIT"
    )
    await drain(bench.app)
    assert await bench.app.result(job, timeout_s=WAIT_S) == [1, 2, 3, 4, 5]


@pytest.mark.soak
@pytest.mark.parametrize("state", ["new", "suspended"])
@pytest.mark.parametrize("way", ["message", "keyed message", "signal", "enqueue"])
async def test_serializable_senders_to_different_jobs_rarely_conflict(bench, connect, way, state):
    app, conns, failed = bench.app, [await connect() for _ in range(4)], 0

    @app.job
    async def flow(ctx):
        for name in "abc":
            await ctx.step(f"step-{name}", int)
        return (await ctx.first(go=ctx.wait("go"), **{name: ctx.receive(name, name) for name in "abc"}))[1]

    async def send(number, conn):
        key = rota.open_key(str(number))
        if way == "enqueue":
            await app.enqueue(flow, dedupe=key, conn=conn)
        if way == "signal":
            return await app.signal(key, "go", number, conn=conn)
        return await app.send(key, "b", number, key=None if way == "message" else "k", conn=conn)

    jobs = [await app.enqueue(flow, dedupe=rota.open_key(str(number))) for number in range(40)]
    if state == "suspended":
        await drain(app)
    for start in range(0, len(jobs), len(conns)):
        for number, conn in enumerate(conns, start):
            await conn.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
            assert await send(number, conn)
        for number, conn in enumerate(conns, start):
            try:
                await conn.execute("COMMIT")
            except asyncpg.SerializationError:
                failed += 1
                await send(number, None)
    # Senders that share an index page lose three of four commits.
    assert failed <= 8
    if way != "message":
        async with conns[0].transaction(isolation="serializable"):
            assert await send(0, conns[0]) is False
    await drain(app)
    assert [await app.result(job, timeout_s=WAIT_S) for job in jobs] == list(range(len(jobs)))


@pytest.mark.soak
@pytest.mark.parametrize("function", ["send", "signal"])
async def test_the_limits_hold_for_serializable_senders(bench, connect, function):
    job, conn = await bench.app.enqueue("collect"), await connect()
    send = f"SELECT rota.{function}($1, $2, to_jsonb(repeat('x', 262142)))"
    await conn.execute("SET default_transaction_isolation = serializable")
    for number in range(128):
        await conn.execute(send, job.id, str(number))
    with pytest.raises(asyncpg.InvalidParameterValueError, match="limit of 32 MiB"):
        await conn.execute(f"SELECT rota.{function}($1, 'last', '1')", job.id)


def nested(levels):
    return "[" * levels + "]" * levels


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("function", ["send", "signal"])
async def test_sql_refuses_only_what_python_cannot_decode(bench, function):
    refused = [nested(3000), nested(1001), '{"a":' * 1001 + "1" + "}" * 1001, "1e5000", '{"a": [1e4300]}', "-1e4299"]
    accepted = [nested(500), "1e4299", "-1e4298", "1e-5000", f"{10**308}.5", f'"{nested(3000)}{"9" * 5000}"']

    @bench.app.job
    async def flow(ctx):
        names = map(str, range(len(accepted)))
        calls = [ctx.wait(name) if function == "signal" else ctx.receive(name, name) for name in names]
        return [type(await call).__name__ for call in calls]

    job, send = await bench.app.enqueue(flow), f"SELECT rota.{function}($1, $2, $3::text::jsonb)"
    for value in (*refused, f"{2 * 10**308}.5"):
        with pytest.raises(asyncpg.InvalidParameterValueError, match=r"500 levels deep|too many digits"):
            await bench.conn.execute(send, job.id, "0", value)
    for number, value in enumerate(accepted):
        await bench.conn.execute(send, job.id, str(number), value)
    await drain(bench.app)
    assert await bench.app.result(job, timeout_s=WAIT_S) == ["list", "int", "int", "float", "float", "str"]


@pytest.mark.soak
@pytest.mark.parametrize("value", [nested(400_000), "9" * 5000], ids=["deep", "long"])
@pytest.mark.parametrize("is_taken", [False, True])
async def test_a_stored_value_that_cannot_be_decoded_is_rejected(bench, value, is_taken):
    app = bench.app

    @app.job
    async def flow(ctx):
        return [await ctx.receive("turn", "chat"), await ctx.wait("go", timeout_s=0)]

    job = await app.enqueue(flow)
    await drain(app)
    for number in (0, 1):
        await app.send(job, "chat", number)
    await app.signal(job, "go", 0)
    await bench.conn.execute("UPDATE rota.messages SET value = $1 WHERE value = '0'", value)
    await bench.conn.execute("UPDATE rota.steps SET result = $1 WHERE name = 'go'", value)
    if is_taken:
        await bench.conn.execute(
            "SELECT rota.add_turns(rota.write_receive($1, 1, 'turn', 1, 'chat', NULL, now()), 1, 0)", job.id
        )
    await drain(app)
    assert await app.result(job, timeout_s=WAIT_S) == [1, None]
    assert [step.tries for step in await app.steps(job)] == [1, 1]


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("state", ["new", "suspended", "running"])
async def test_the_oldest_message_wins_also_within_one_transaction(bench, connect, state):
    app, conn, topics = bench.app, await connect(), "babbaab"

    async def send():
        async with conn.transaction():
            for number, topic in enumerate(topics):
                await app.send(job, topic, number, conn=conn)

    async def races(ctx):
        return [(await ctx.first(a=ctx.receive(f"a{n}", "a"), b=ctx.receive(f"b{n}", "b")))[1] for n in range(7)]

    @app.job
    async def flow(ctx):
        task = asyncio.create_task(races(ctx))
        if state == "running":
            await ctx.receive("pause", "nothing", timeout_s=0)
            await ctx.step("send", send)
            await ctx.step("stay", lambda: asyncio.shield(task))
        return await task

    job = await app.enqueue(flow)
    if state == "suspended":
        await drain(app)
    if state != "running":
        await send()
    await drain(app)
    assert await app.result(job, timeout_s=WAIT_S) == list(range(7))


@pytest.mark.ci
async def test_a_poll_of_several_topics_returns_every_message_before_a_timeout(bench):
    app = bench.app

    @app.job
    async def flow(ctx):
        polls = ({one: ctx.receive(f"{one}{number}", one, timeout_s=0) for one in "abc"} for number in range(4))
        return [(await ctx.first(**calls))[1] for calls in polls]

    job = await app.enqueue(flow)
    for number, topic in enumerate("cbc"):
        await app.send(job, topic, number)
    await drain(app)
    assert await app.result(job, timeout_s=WAIT_S) == [0, 1, 2, None]


@pytest.mark.ci
async def test_a_sender_that_may_not_enqueue_gets_a_copy_of_the_job(bench, connect, chat):
    conn = await connect()
    await conn.execute("""
        CREATE FUNCTION public.post() RETURNS boolean SECURITY DEFINER LANGUAGE sql AS $$
            SELECT rota.send(id, 'chat', '2') FROM rota.enqueue('chat', dedupe_key => 'chat', priority => -5) $$;
        SET ROLE pg_monitor
    """)
    chat.last = lambda _: conn.execute("SELECT post()")
    await bench.app.enqueue("chat", dedupe=KEY, priority=3)
    await drain(bench.app)
    assert chat.received == [[], [2]]
    assert await bench.value("SELECT array_agg(priority) FROM rota.jobs") == [3, 3]
