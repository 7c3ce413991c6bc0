"""The app's calls on existing jobs, and `drain`, have the same effect on PostgreSQL and in the in-memory queue."""

import asyncio
import re
from uuid import UUID

import pytest

import rota
from tests.conformance.apps import app_on, draining

HOUR_S = 3600


@pytest.fixture
def app(target) -> rota.App:
    return app_on(target)


def without_time(status) -> str | None:
    return status.waiting_for and re.sub(r"in \d.*\)", "in …)", status.waiting_for)


async def test_a_status_names_each_type_of_wait(app) -> None:
    async def down() -> None:
        raise ConnectionError

    @app.job(retry=rota.Fixed(HOUR_S))
    async def flow(ctx, how: str) -> None:
        match how:
            case "sleep":
                await ctx.sleep("nap", HOUR_S)
            case "signal":
                await ctx.wait("approval")
            case "message":
                await ctx.receive("turn", "chat", timeout_s=HOUR_S)
            case "retry":
                await ctx.step("call", down)
            case "join":
                await ctx.join("parts", [await ctx.spawn(part, flow, part) for part in ("nothing", "signal")])

    async with draining(app) as drain:
        jobs = [await app.enqueue(flow, how) for how in ("sleep", "signal", "message", "retry", "join", "nothing")]
        jobs.append(await app.enqueue(flow, "nothing", after=[jobs[0], jobs[1], jobs[-1]]))
        await drain()
        statuses = [await app.status(job) for job in jobs]
        listed = await app.jobs.list(ids=[job.id for job in jobs])
    assert list(map(without_time, reversed(listed))) == list(map(without_time, statuses))
    assert list(map(without_time, statuses)) == [
        "the end of sleep nap (in …)",
        "signal approval",
        "message chat (times out in …)",
        "the next try of step call (in …)",
        "1 of 2 jobs of join parts",
        None,
        "2 of 3 earlier jobs",
    ]


async def test_a_wake_a_signal_and_a_message_each_count_once(app) -> None:
    @app.job
    async def flow(ctx) -> list[str]:
        await ctx.sleep("nap", HOUR_S)
        return [await ctx.wait("approval"), await ctx.receive("first", "chat"), await ctx.receive("second", "chat")]

    def call_sync(job) -> list[bool]:
        return [
            *(app.sync.wake(job, name) for name in ("other", "nap", None)),
            *(app.sync.signal(job, "approval", value) for value in ("ann", "bob")),
            *(app.sync.send(job, "chat", value, key=key) for value, key in ("ak", "bk", "cl")),
        ]

    async def call(job) -> list[bool]:
        return [
            *[await app.wake(job, name) for name in ("other", "nap", None)],
            *[await app.signal(job, "approval", value) for value in ("ann", "bob")],
            *[await app.send(job, "chat", value, key=key) for value, key in ("ak", "bk", "cl")],
        ]

    async with draining(app) as drain:
        first, second = await app.enqueue(flow), await app.enqueue(flow)
        await drain()
        answers = [False, True, False, True, False, True, False, True]
        assert await call(first) == await asyncio.to_thread(call_sync, second) == answers
        await drain()
        for job in (first, second):
            assert await app.result(job, timeout_s=0) == ["ann", "a", "c"]
            assert [step.name for step in await app.steps(job)] == ["nap", "approval", "first", "second"]


async def test_a_drain_skips_only_the_given_time_and_a_late_signal_is_refused(app) -> None:
    @app.job
    async def order(ctx) -> str:
        await ctx.sleep("cool-off", HOUR_S)
        return await ctx.wait("approval", timeout_s=24 * HOUR_S, default="late")

    async with draining(app) as drain:
        job = await app.enqueue(order)
        await drain(for_s=24.5 * HOUR_S)
        assert [(step.name, step.state) for step in await app.steps(job)] == [
            ("cool-off", "done"),
            ("approval", "waiting"),
        ]
        await drain(for_s=HOUR_S)
        assert await app.result(job, timeout_s=0) == "late"
        with pytest.raises(rota.SignalRefused, match="approval"):
            await app.signal(job, "approval")


async def test_a_job_is_in_the_queue_of_its_task_unless_it_names_one(app) -> None:
    @app.job(queue="video")
    async def encode(ctx) -> None: ...

    @app.job
    async def mail(ctx) -> None: ...

    async def ids(**conditions) -> list[UUID]:
        return [job.id for job in reversed(await app.jobs.list(**conditions))]

    async with draining(app) as drain:
        await app.pause(queue="video")
        film, news, clip, ready = [
            (await app.enqueue(task, queue=queue)).id
            for task, queue in ((encode, None), (mail, None), (encode, "urgent"), (mail, "video"))
        ]
        await drain()
        assert await ids(state="queued") == await ids(queue="video") == [film, ready]
        assert (await ids(queue="default"), await ids(queue="urgent")) == ([news], [clip])
        assert await app.move(film, queue="urgent") == "queued"
        assert (await app.jobs.cancel(queue="video")).changed == [ready]
        assert (await app.resume(queue="video")).name == "video"
        assert await app.pauses() == []


async def test_a_batch_without_open_jobs_ends_at_once(app) -> None:
    async with draining(app):
        key = rota.forever_key("k")
        await app.cancel(await app.enqueue("part", dedupe=key))
        for jobs in ([], [app.new("part", dedupe=key)]):
            batch = await app.batch_status((await app.enqueue_batch(jobs, then=("whole", {}))).id)
            assert (batch.jobs, batch.open) == (len(jobs), 0)
            assert (await app.status(batch.then_id)).state == "queued"


async def test_a_follow_up_after_an_unknown_job_fails_its_job(app) -> None:
    @app.job
    async def chain(ctx) -> None:
        ctx.enqueue(chain, after=[UUID(int=1)])

    async with draining(app) as drain:
        job = await app.enqueue(chain)
        await drain()
        with pytest.raises(rota.JobFailed, match=str(UUID(int=1))):
            await app.result(job, timeout_s=0)
        assert await app.jobs.count() == 1


async def test_an_unknown_job_or_batch_is_not_found(app) -> None:
    async with draining(app):
        for call in (app.status, app.result, lambda job: anext(app.stream(job))):
            with pytest.raises(rota.JobNotFound):
                await call(UUID(int=5))
        with pytest.raises(rota.BatchNotFound):
            await app.batch_status(UUID(int=5))
