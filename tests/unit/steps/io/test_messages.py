"""`ctx.receive`, rejected values and jobs by key, on the in-memory queue."""

import asyncio
from contextlib import ExitStack
from functools import partial

import pytest

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App()


@pytest.fixture(params=[False, True], ids=["plain", "replayed"])
def start(app, request):
    """Opens the queue, once the test has declared its handler."""
    with ExitStack() as stack:
        yield lambda: stack.enter_context(in_memory(app, replay_steps=request.param))


async def test_a_task_receives_messages_that_came_early_late_and_after_a_timeout(app, start):
    @app.task
    def chat() -> list[str]:
        ctx = rota.current()
        return [ctx.receive_sync(f"turn-{n}", "chat", timeout_s=60, type=str, default="nothing") for n in range(4)]

    key = rota.open_key("chat-7")
    queue = start()
    job = await app.enqueue("chat", {}, dedupe=key)
    assert (await app.find(key)).id == job.id
    assert [await app.send(key, "chat", "a", key="k") for _ in range(2)] == [True, False]
    await app.send(key, "chat", "b")
    await queue.drain(for_s=90)
    assert (await app.status(job)).waiting_for == "message chat (times out in 30 s)"
    await app.send(job, "chat", "c")
    await queue.drain()
    assert await app.result(job) == ["a", "b", "nothing", "c"]


@pytest.mark.parametrize("ending", ["step", "again", "error"])
async def test_the_loser_of_a_race_leaves_its_message_for_the_next_receive(app, start, ending):
    runs = []

    @app.job(retry=rota.Fixed(1))
    async def flow(ctx):
        if "again" not in runs:
            winner = await ctx.first(stop=ctx.receive("stop", "stop"), chat=ctx.receive("lost", "chat"))
            assert winner == ("stop", True)
            if ending not in runs:
                runs.append(ending)
                if ending == "again":
                    return rota.Again()
                if ending == "error":
                    raise ConnectionError
        return [await ctx.receive(f"turn-{n}", "chat", timeout_s=0) for n in range(3)]

    queue = start()
    job = await app.enqueue(flow)
    for name, value in (("stop", True), ("chat", 1), ("chat", 2)):
        await app.send(job, name, value)
    await queue.drain(for_s=10)
    assert await app.result(job) == [1, 2, None]


async def test_concurrent_receives_take_messages_in_the_order_of_the_calls(app, start):
    @app.job
    async def flow(ctx):
        return await asyncio.gather(*(ctx.receive(name, "chat") for name in "cba"))

    queue = start()
    job = await app.enqueue(flow)
    for value in range(3):
        await queue.drain()
        await app.send(job, "chat", value)
    await queue.drain()
    assert await app.result(job) == [0, 1, 2]


@pytest.mark.parametrize("comes_first", [True, False])
@pytest.mark.parametrize("what", ["signal", "message"])
async def test_a_rejected_value_is_logged_and_leaves_the_timeout(app, start, caplog, what, comes_first):
    @app.job
    async def flow(ctx):
        options = {"timeout_s": 60, "type": int, "default": "nothing"}
        return await (ctx.wait("go", **options) if what == "signal" else ctx.receive("go", "go", **options))

    queue = start()
    job = await app.enqueue(flow)
    if not comes_first:
        await queue.drain(for_s=20)
    await (app.signal if what == "signal" else app.send)(job, "go", "one")
    await queue.drain(for_s=59 if comes_first else 39)
    (step,) = await app.steps(job)
    assert (step.state, step.tries, step.result) == ("waiting", 1, None) and "Expected `int`" in step.error
    assert caplog.text.count(f"{what} rejected") == 1
    await queue.drain(for_s=1)
    assert await app.result(job) == "nothing"


@pytest.mark.parametrize("what", ["signal", "message"])
async def test_a_value_that_was_received_is_not_rejected_by_changed_code(app, start, what):
    types = [str]

    @app.job
    async def flow(ctx):
        await (ctx.wait("go", type=types[-1]) if what == "signal" else ctx.receive("go", "go", type=types[-1]))
        await ctx.sleep("pause", 60)

    queue = start()
    job = await app.enqueue(flow)
    await (app.signal if what == "signal" else app.send)(job, "go", "one")
    await queue.drain()
    types.append(int)
    await queue.drain(for_s=60)
    with pytest.raises(rota.JobFailed, match=f"StepError: The {what} of step 'go' does not fit its type"):
        await app.result(job)


async def test_bad_input_is_named(app, start):
    @app.job
    async def flow(ctx):
        await ctx.receive("turn", 7)

    queue = start()
    job = await app.enqueue(flow)
    for name, value, key, expected in (
        ("", 1, None, "Invalid message name ''"),
        ("a", 1, 7, "Invalid message key 7"),
        ("a", 1, "\0", "message key"),
        ("a", object(), None, "value of message 'a'"),
    ):
        with pytest.raises(rota.SignalRefused, match=expected):
            await app.send(job, name, value, key=key)
    with pytest.raises(rota.EnqueueError, match=r"'order-7' is not a key: .* rota.open_key"):
        await app.find("order-7")
    with pytest.raises(rota.JobNotFound, match="only until it starts"):
        await app.signal(rota.queued_key("order-7"), "go")
    await queue.drain()
    with pytest.raises(rota.JobFailed, match="StepError: Step 'turn' has the topic 7"):
        await app.result(job)


@pytest.mark.parametrize("way", ["first", "typed", "wait", "plain"])
@pytest.mark.parametrize("suspended", [False, True])
async def test_the_oldest_message_of_several_topics_wins(app, start, way, suspended):
    topics, runs = "cbbacabc", []

    async def race(ctx, number):
        calls = {one: ctx.receive(f"{one}{number}", one, type=int if way == "typed" else None) for one in "abc"}
        if way != "wait":
            return (await ctx.first(**calls))[1]
        (done,), rest = await asyncio.wait(map(asyncio.create_task, calls.values()), return_when="FIRST_COMPLETED")
        for task in rest:
            task.cancel()
        return done.result()

    async def flow(ctx):
        runs.append([await race(ctx, number) for number in range(len(topics))])
        await ctx.sleep("replay", 60)

    def plain(ctx):
        races = [{one: partial(ctx.receive, f"{one}{number}", one) for one in "abc"} for number in range(len(topics))]
        runs.append([ctx.first_sync(**calls)[1] for calls in races])
        ctx.sleep_sync("replay", 60)

    app.job("flow")(plain if way == "plain" else flow)
    queue, job = start(), await app.enqueue("flow")
    if suspended:
        await queue.drain()
    for number, topic in enumerate(topics):
        await app.send(job, topic, number)
    await queue.drain(for_s=60)
    await app.result(job)
    assert len(runs) > 1 and runs == [list(range(len(topics)))] * len(runs)


@pytest.mark.parametrize("plain", [False, True])
async def test_a_message_that_came_in_time_beats_the_timeout_of_another_receive(app, start, plain):
    runs = []

    def calls(ctx):
        return {topic: partial(ctx.receive, topic, topic, timeout_s=0) for topic in "ab"}

    async def flow(ctx):
        runs.append(await ctx.first(**calls(ctx)))
        await ctx.sleep("replay", 60)

    def plain_flow(ctx):
        runs.append(ctx.first_sync(**calls(ctx)))
        ctx.sleep_sync("replay", 60)

    app.job("flow")(plain_flow if plain else flow)
    queue, job = start(), await app.enqueue("flow")
    await app.send(job, "b", "text")
    await queue.drain(for_s=60)
    await app.result(job)
    assert len(runs) > 1 and runs == [("b", "text")] * len(runs)


@pytest.mark.parametrize(("sent_s", "winner"), [(5, "b"), (15, "a")])
async def test_a_late_run_decides_between_a_message_and_a_timeout_by_their_times(app, sent_s, winner):
    @app.job
    async def flow(ctx):
        return (await ctx.first(a=ctx.receive("a", "a", timeout_s=10), b=ctx.receive("b", "b")))[0]

    with in_memory(app, replay_steps=False) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=0)
        queue.clock.advance(sent_s)
        await app.send(job, "b", "text")
        queue.clock.advance(20)
        await queue.drain()
        assert await app.result(job) == winner


async def test_a_receive_that_waits_in_memory_wins_with_an_older_message(app):
    @app.job
    async def flow(ctx):
        waiting = asyncio.create_task(ctx.receive("b", "b"))
        await ctx.receive("pause", "nothing", timeout_s=0)
        for topic in "ba":
            await app.send(ctx.job.id, topic, topic, key=topic)
        return [await one for one in asyncio.as_completed([waiting, ctx.receive("a", "a")])]

    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        assert await app.result(job) == ["b", "a"]


async def test_a_message_that_is_sent_with_an_enqueue_during_the_last_step_starts_a_successor(app, start):
    key, received = rota.open_key("chat"), []

    async def post(text):
        conn = object()
        await app.enqueue(chat, dedupe=key, conn=conn)
        await app.send(key, "chat", text, conn=conn)

    async def answer(text):
        received.append(text)
        if text == "first":
            await post("late")

    @app.job
    async def chat(ctx):
        await ctx.step("answer", answer, await ctx.receive("turn", "chat"))

    queue = start()
    await post("first")
    await queue.drain()
    assert (received, await app.find(key)) == (["first", "late"], None)
