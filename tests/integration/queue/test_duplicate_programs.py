"""A duplicate stands in only for work that it does: whole programs, on a real worker and in the in-memory queue."""

import asyncio

import pytest

import rota

REPLACING = [rota.replace_key("replace"), rota.debounce_key("debounce", wait_s=0)]


@pytest.mark.parametrize(
    ("key", "succeeds"), [(REPLACING[0], True), pytest.param(REPLACING[1], False, marks=pytest.mark.ci)]
)
async def test_everything_waits_for_the_backup(program, key, succeeds):
    (app, start), events = program, []

    @app.task
    async def alert() -> None:
        events.append("alert")

    @app.task(limit=1, on_failure=alert, fail_on=(ValueError,))
    async def backup(version: int) -> str:
        if version == 1:
            await backup.using(dedupe=key, order_key="disk").aenqueue(2)
            raise ConnectionError("no answer")
        if not succeeds:
            raise ValueError("disk full")
        events.append("backup")
        return f"backup {version}"

    @app.task
    async def delete_originals() -> None:
        events.append("delete")

    @app.task
    async def report(batch: rota.BatchCounts | None = None) -> None:
        events.append(f"{batch.done} done, {batch.failed} failed")

    @app.task(max_tries=1)
    async def parent() -> str:
        return (await rota.current().join("backup", [job], check=True))[0]

    drain = start()
    (job,) = (await app.enqueue_batch([backup.using(dedupe=key, order_key="disk").new(1)], then=report.new())).jobs
    await delete_originals.using(after=job).aenqueue()
    joining = await parent.aenqueue()
    await drain()
    results = await asyncio.gather(app.result(job), app.result(joining), return_exceptions=True)
    if succeeds:
        assert results == ["backup 2", "backup 2"]
        assert (events[0], sorted(events[1:])) == ("backup", ["1 done, 0 failed", "delete"])
    else:
        assert all(isinstance(one, rota.JobFailed) and "disk full" in str(one) for one in results)
        assert sorted(events) == ["0 done, 1 failed", "alert"]


async def test_tasks_that_share_a_key_keep_their_arguments(program):
    app, start = program

    @app.task
    async def email(to: str, cc: list[str] | None = None) -> str:
        return f"email to {to}"

    @app.task
    async def sms(to: str, cc: list[str] | None = None) -> str:
        return f"sms to {to}"

    drain = start()
    calls = [(email, "ada@example.com"), (sms, "555")]
    keys = [*REPLACING, rota.merge_key("merge")]
    jobs = [await task.using(dedupe=key).aenqueue(to) for key in keys for task, to in calls]
    await drain()
    assert [await app.result(job) for job in jobs] == ["email to ada@example.com", "sms to 555"] * 3


async def test_a_merge_extends_only_collections(program):
    (app, start), calls = program, []

    @app.task
    async def resize(ids: tuple[int, ...], tags: set[str], size: tuple[int, int]) -> None:
        calls.append((ids, tags, size))

    drain = start()
    for number, side in enumerate([32, 64, 64]):
        await resize.using(dedupe=rota.merge_key("resize")).aenqueue((number,), {str(side)}, size=(side, side))
    await drain()
    assert calls == [((0, 1, 2), {"32", "64"}, (64, 64))]
