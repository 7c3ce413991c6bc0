"""What real workers store when a try fails, and the `on_failure` jobs that follow."""

import asyncio
import json
import signal
import sys
from pathlib import Path

import pytest

import rota
from rota.queue.job import JobFilter, NewJob, State
from rota.testing import in_memory
from tests.integration.programs import running
from tests.integration.worker import failure_program as program
from tests.integration.worker.test_history import bench, until, working

__all__ = ["bench"]  # a fixture

CLASSES = {
    "raise": "tests.integration.worker.failure_program.Declined",
    "time out": "TimeoutError",
    "fail": "rota.Fail",
    "retry": "rota.Retry",
    "return an object": "InvalidResult",
    17: "InvalidPayload",
}


async def reported(bench, count):
    """Waits for the report jobs, and returns their sorted results."""
    rows = await bench.store.page(JobFilter(kinds=("report",)), limit=100)
    assert len(rows) == count
    return sorted([json.loads((await bench.ends(row)).result) for row in rows])


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["async", "thread", "process"])
async def test_each_way_to_fail_is_stored_and_reported(bench, isolation):
    bench.app.job(program.report)
    handler = program.awaiting if isolation == "async" else program.blocking
    alone = isolation == "thread"
    bench.app.job("pay", isolation=isolation, max_tries=1, limit=1, ends_alone=alone, on_failure=program.report)(
        handler
    )
    classes = CLASSES | ({"die": "ChildDied"} if isolation == "process" else {})
    tries = {}
    async with working(bench.app):
        for do in classes:
            job = await bench.store.enqueue(NewJob("pay", json.dumps({"do": do})))
            assert (await bench.ends(job)).state is State.FAILED
            (tries[do],) = await bench.tries(job)
        results = await reported(bench, len(classes))
    assert results == sorted(f"pay { ({'do': do}) } {name}" for do, name in classes.items())
    assert {do: one.error_class for do, one in tries.items()} == classes
    assert len({one.fingerprint for one in tries.values()}) == len(classes)
    assert {do for do, one in tries.items() if one.traceback} == {"raise", "time out"}
    text = tries["raise"].traceback
    assert "OSError: no route to https://ann:…@bank.example/\\x00\n" in text
    assert text.endswith("Declined: The card was declined") and "rota/worker" not in text
    assert "in charge\n" in tries["time out"].traceback


async def test_an_error_from_an_awaited_future_is_located_in_the_handler(bench):
    @bench.app.job(max_tries=1)
    async def query(ctx: rota.Context):
        future = asyncio.get_running_loop().create_future()
        asyncio.get_running_loop().call_soon(future.set_exception, OSError("The connection was lost"))
        await future

    async with working(bench.app):
        job = await bench.app.enqueue(query)
        assert "(test_failures.py:" in (await bench.ends(job)).last_error
    assert (await bench.tries(job))[0].traceback.endswith("await future\nOSError: The connection was lost")


@pytest.mark.ci
async def test_a_stalled_coroutine_shows_where_it_waited(bench):
    bench.app.job(program.report)
    bench.app.job(lease_s=1, max_tries=1, on_failure=program.report)(program.stalls)
    async with working(bench.app):
        job = await bench.app.enqueue(program.stalls)
        await bench.ends(job)
        stored = (await bench.tries(job))[-1]
        assert await reported(bench, 1) == [f"stalls {{}} {stored.error_class}"]
    # On a busy machine, the sweep may end the lease before the worker has written its completion.
    assert stored.error_class == "LeaseExpired" or (
        stored.error_class == "Stalled" and "await asyncio.Event().wait()" in stored.traceback
    )


@pytest.mark.soak
async def test_a_worker_killed_on_the_last_try_is_reported_by_one_that_declares_nothing(bench, migrated_dsn, tmp_path):
    job = await bench.app.enqueue("build", {"repository": "shop"})
    with running([sys.executable, Path(program.__file__), migrated_dsn], folder=tmp_path) as doomed:
        doomed.says("building")
        doomed.signal(signal.SIGKILL)
    bench.app.job(program.report)
    bench.app.job("build")(program.stalls)
    async with working(bench.app), working(bench.app):
        assert (await bench.ends(job)).last_error == "The lease ran out on the last try"
        assert await reported(bench, 1) == ["build {'repository': 'shop'} LeaseExpired"]


@pytest.mark.ci
async def test_a_periodic_task_is_reported_and_still_runs_again(bench):
    bench.app.job(program.report)

    job_ids = []

    @bench.app.every(hours=1, first_after_s=0, on_failure="report")
    async def nightly(ctx: rota.Context):
        job_ids.append(ctx.job.id)
        return rota.Fail("no data")

    async with working(bench.app):
        await until(lambda: job_ids)
        await bench.ends(rota.Enqueued(job_ids[0], created=True))
        (result,) = await reported(bench, 1)
    assert result.startswith("nightly {'due_at': ") and result.endswith(" rota.Fail")
    assert len(await bench.store.page(JobFilter(kinds=("nightly",), states=(State.QUEUED,)), limit=9)) == 1


async def test_the_in_memory_queue_keeps_tracebacks_and_runs_the_failure_handler():
    app = rota.App()
    app.job(program.report)
    app.job("pay", max_tries=2, on_failure=program.report)(program.awaiting)
    with in_memory(app) as queue:
        job = await app.enqueue("pay", {"do": "time out"})
        runs = await queue.drain(for_s=60)
    assert [run.result for run in runs] == [None, None, "pay {'do': 'time out'} TimeoutError"]
    first, second = queue.tries(job.id)
    assert first.fingerprint == second.fingerprint and first.traceback.endswith("TimeoutError: The bank is slow")


@pytest.mark.parametrize(
    ("on_failure", "message"),
    [
        ("b", "form a loop: 'b' -> 'b'"),
        ("a", "form a loop: 'b' -> 'a' -> 'b'"),
        (print, "on_failure=print, which is not a task of this app"),
        (7, "has on_failure=7; give a task"),
        ("", "has on_failure=''; give a task"),
    ],
)
def test_an_invalid_on_failure_is_refused_where_it_is_declared(on_failure, message):
    app = rota.App()
    app.job("a", on_failure="b")(program.stalls)
    with pytest.raises(rota.SettingsError, match=message):
        app.job("b", on_failure=on_failure)(program.report)
