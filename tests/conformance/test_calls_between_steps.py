"""An enqueue or a message between steps happens once, however often the task is replayed."""

import asyncio
import itertools
from contextlib import ExitStack
from uuid import uuid4

import pytest
import pytest_asyncio

import rota
from rota.steps.io import queue_calls
from rota.testing import drain, in_memory
from tests.conformance.queues import empty


class Program:
    """An app whose task `mail` records its argument."""

    def __init__(self, dsn, stack):
        self.app = rota.App(settings=rota.Settings(dsn=dsn, poll_s=0.05))
        self.memory, self.mails, self.stack = None, [], stack

        @self.app.task
        async def mail(text: str) -> None:
            self.mails.append(text)

        self.mail = mail

    async def drain(self):
        if self.memory is None:
            await drain(self.app, for_s=86400)
        else:
            await self.memory.drain(for_s=86400)

    async def run(self, *tasks):
        """Runs a job of each task to its end, and returns their statuses."""
        if self.app.settings.dsn is None:
            self.memory = self.stack.enter_context(in_memory(self.app, replay_steps=True))
        jobs = [await self.app.enqueue(task) for task in tasks]
        await self.drain()
        return [await self.app.status(job) for job in jobs]


@pytest_asyncio.fixture(loop_scope="module")
async def program(target, pool_of):
    if target is not None:
        await empty(await pool_of(target))
    with ExitStack() as stack:
        program = Program(target and target.dsn, stack)
        yield program
    await program.app.stop()


async def test_every_way_to_enqueue_adds_its_jobs_once(program):
    app, mail, seen = program.app, program.mail, {}

    def note(name, value):
        assert seen.setdefault(name, value) == value

    @app.job(max_tries=1)
    async def coroutine(ctx):
        note("blocking", mail.enqueue("blocking"))
        await ctx.step("inside", mail.aenqueue, "inside")
        for _ in range(2):
            await mail.using(delay_s=len(seen), metadata={"request": str(uuid4())}).aenqueue("twice")
        note("many", await app.enqueue_many([mail.new("many")] * 2))
        note("batch", await app.enqueue_batch([mail.new("batch")], then=app.new("nobody")))
        try:
            await ctx.sleep("pause", 3600)
        finally:
            await mail.aenqueue("finally")

    @app.job(max_tries=1)
    def plain(ctx):
        note("first", mail.enqueue("first"))
        for number in range(2):
            ctx.sleep(f"pause-{number}", 3600)
            note(number, app.sync.enqueue_many([mail.new("loop")]))

    assert [(job.state, job.error) for job in await program.run(coroutine, plain)] == [("done", None)] * 2
    once, twice = ["blocking", "inside", "batch", "finally", "first"], ["twice", "many", "loop"]
    assert sorted(program.mails) == sorted(once + twice * 2)


async def test_equal_calls_that_only_a_retry_reaches_each_add_a_job(program):
    @program.app.job(retry=rota.Fixed(60))
    async def flow(ctx):
        await ctx.step("start", lambda: None)
        await program.mail.aenqueue("same")
        if ctx.job.tries == 1:
            raise rota.Retry
        for _ in range(2):
            await program.mail.aenqueue("same")

    (job,) = await program.run(flow)
    assert (job.state, program.mails) == ("done", ["same"] * 3)


async def test_a_webhook_event_is_emitted_once(program):
    app, seen = program.app, []

    @app.job(max_tries=1)
    async def coroutine(ctx):
        for number in range(2):
            seen.append(await app.webhooks.emit("order.paid", {"order": number}))
            await ctx.sleep(f"pause-{number}", 3600)

    @app.job(max_tries=1)
    def plain(ctx):
        for number in range(2):
            seen.append(app.sync.webhooks.emit("order.paid"))
            ctx.sleep(f"pause-{number}", 3600)

    assert [(job.state, job.error) for job in await program.run(coroutine, plain)] == [("done", None)] * 2
    assert len(seen) > len({emitted.id for emitted in seen}) == 4
    assert program.memory is None or len(program.memory.events) == 4


async def test_only_a_replay_with_a_different_call_fails(program, monkeypatch):
    app, mail, runs = program.app, program.mail, itertools.count()
    monkeypatch.setattr(queue_calls, "EARLY_BYTES_MAX", 1000)

    @app.job
    async def different(ctx):
        await ctx.step("start", lambda: None)
        await mail.aenqueue(f"different {uuid4()}")
        await ctx.sleep("pause", 3600)

    @app.job
    async def too_large(ctx):
        await mail.aenqueue("large " + "x" * 1000)
        await ctx.sleep("pause", 3600)

    @app.job
    async def keyed(ctx):
        await mail.using(dedupe=rota.forever_key("k")).aenqueue(f"keyed {uuid4()}")
        await ctx.sleep("pause", 3600)

    @app.job
    async def reordered(ctx):
        await ctx.step("start", lambda: None)
        step = 1 if next(runs) % 2 else -1
        await asyncio.gather(*map(mail.aenqueue, ["left", "right"][::step]))
        await ctx.sleep("pause", 3600)

    @app.job(retry=rota.Fixed(60))
    async def alerting(ctx):
        await ctx.step("start", lambda: None)
        try:
            if "working" in program.mails and "alert" not in program.mails:
                raise OSError
            await mail.aenqueue("working")
        except OSError:
            await mail.aenqueue("alert")
            raise
        await ctx.sleep("pause", 3600)

    jobs = await program.run(different, too_large, keyed, reordered, alerting)
    assert [job.state for job in jobs] == ["failed", "failed", "done", "done", "done"]
    assert "after step 'start'" in jobs[0].error and "ctx.spawn" in jobs[0].error
    mails = ["alert", "different", "keyed", "large", "left", "right", "working"]
    assert sorted(text.split()[0] for text in program.mails) == mails


async def test_a_keyed_call_may_differ_only_in_its_other_arguments(program):
    app, mail, runs = program.app, program.mail, itertools.count()

    @app.job
    async def random_enqueue(ctx):
        await mail.using(dedupe=rota.forever_key(str(uuid4()))).aenqueue("random")
        await ctx.sleep("pause", 3600)

    @app.job
    async def random_message(ctx):
        await ctx.step("start", lambda: None)
        await app.send(ctx.id, "chat", "hello", key=str(uuid4()))
        await ctx.sleep("pause", 3600)

    @app.job
    async def same_keys(ctx):
        await ctx.step("start", lambda: None)
        run = next(runs)
        for key in ["a", "b"][:: 1 if run % 2 else -1]:
            await mail.using(dedupe=rota.forever_key(key)).aenqueue(f"{key} {run}")
        await app.send(ctx.id, "chat", run, key="once")
        await app.signal(ctx.id, "go", run)
        await ctx.sleep("pause", 3600)

    jobs = await program.run(random_enqueue, random_message, same_keys)
    assert [job.state for job in jobs] == ["failed", "failed", "done"]
    assert all("ctx.spawn" in job.error for job in jobs[:2])
    assert sorted(program.mails) == ["a 0", "b 0", "random"]


@pytest.mark.ci
async def test_a_retry_repeats_only_the_calls_after_the_steps_that_it_repeats(program, caplog):
    app, mail, rounds = program.app, program.mail, []

    @app.job(retry=rota.Fixed(60))
    async def no_steps(ctx):
        await mail.aenqueue("no steps")
        if ctx.job.tries == 1:
            raise rota.Retry

    @app.job(max_tries=1)
    async def flow(ctx):
        await mail.aenqueue("start")
        await ctx.step("a", rounds.append, None)
        await mail.aenqueue("a")
        await ctx.step("b", lambda: None)
        await mail.aenqueue("b")
        if len(rounds) == 1:
            return rota.Again()
        raise rota.Fail("broken")

    _, job = await program.run(no_steps, flow)
    assert sorted(program.mails) == sorted(["no steps", "start", "a", "b"] * 2)
    for choice, mails in [({}, []), ({"from_step": "b"}, ["b"]), ({"restart": True}, ["a", "b", "start"])]:
        program.mails.clear()
        await app.jobs.retry(ids=[job.id], **choice)
        await program.drain()
        assert sorted(program.mails) == mails
    assert "It repeats the enqueues and messages after step 'b'." in caplog.text


async def test_a_message_is_sent_once_and_middleware_enqueues_in_each_run(program):
    app, mail, runs = program.app, program.mail, []

    @app.middleware
    async def audit(ctx):
        if ctx.job.task == "sender":
            runs.append(str(uuid4()))
            await mail.aenqueue(runs[-1])
        yield

    @app.job
    async def recipient(ctx):
        return [await ctx.receive(f"message-{number}", "chat", timeout_s=5000) for number in range(2)]

    @app.job(max_tries=1)
    async def sender(ctx):
        other = await app.enqueue(recipient)
        await ctx.step("start", lambda: None)
        sent = [await app.send(other, "chat", "hello"), await app.signal(other, "go")]
        await ctx.sleep("pause", 3600)
        return [sent, await ctx.join("other", [other])]

    (job,) = await program.run(sender)
    assert job.result == [[True, True], [["hello", None]]]
    assert sorted(program.mails) == sorted(runs)
