"""A join raises the error of a job that did not succeed, unless it was begun without `check`."""

import pytest

import rota
from rota.queue.steps import Join
from tests.conformance.apps import app_on, draining
from tests.conformance.step_calls import load, started, write


@pytest.mark.parametrize("raises", [False, True])
async def test_the_first_write_decides_whether_a_join_raises(queue, raises):
    lease, other = await started(queue), await queue.add()
    for asked in (raises, not raises):
        assert (await write(queue, Join(lease, "all", 1, (other,), raises=asked))).raises is raises
    assert [step.raises for step in (await load(queue, lease.job_id)).steps] == [raises]


async def test_a_failed_child_fails_its_parent_until_both_are_retried(target):
    app, broken = app_on(target), [True]

    @app.task
    async def child(may_fail: bool) -> int:
        if may_fail and broken:
            raise rota.Fail("no frames")
        return 1

    @app.task
    async def parent(options: dict) -> list[str]:
        ctx = rota.current()
        children = [await ctx.spawn(f"child-{may_fail}", child.new(may_fail)) for may_fail in (False, True)]
        return [type(one).__name__ for one in await ctx.join("all", children, **options)]

    @app.task
    def plain() -> list[int]:
        ctx = rota.current()
        return ctx.join_sync("all", [ctx.spawn_sync("child", child.new(True))])

    async with draining(app) as drain:
        failing = [await app.enqueue(job) for job in (parent.new({}), parent.new({"timeout_s": 3600}), plain.new())]
        tolerant = await app.enqueue(parent.new({"check": False}))
        await drain()
        assert await app.result(tolerant) == ["int", "JobFailed"]
        for job in failing:
            with pytest.raises(rota.JobFailed, match="of step 'all' failed: no frames"):
                await app.result(job)

        broken.clear()
        await app.jobs.retry(ids=[(await app.steps(failing[0]))[1].child_id])
        await app.jobs.retry(ids=[failing[0]])
        await drain()
        assert await app.result(failing[0]) == ["int", "int"]
