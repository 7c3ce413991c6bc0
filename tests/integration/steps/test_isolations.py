"""Steps behave alike in coroutines, threads and child processes, with a real worker and database."""

import json

import pytest

import rota
from rota.queue.steps import NEVER
from tests.integration.steps import steps_program as program
from tests.integration.worker.test_worker import bench, until, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture

PLACES = {
    "coroutine": (program.awaiting, "async"),
    "thread": (program.blocking, "thread"),
    "own loop": (program.with_own_loop, "thread"),
    "child": (program.blocking, "process"),
    "coroutine in a child": (program.awaiting, "process"),
}


def lines(path):
    return path.read_text().splitlines() if path.exists() else []


async def start(bench, place, scenario, trail):
    handler, isolation = PLACES[place]
    options = {"limit": 1, "retry": rota.Fixed(0.01), "fail_on": program.Declined}
    bench.app.job("flow", isolation=isolation, **options)(handler)
    bench.app.job(program.render)
    return (await bench.app.enqueue("flow", [scenario, str(trail)])).id


async def result_of(bench, job):
    row = await bench.ends(job)
    assert (row.state, row.tries) == ("done", 1), row.last_error
    return json.loads(row.result)


@pytest.mark.matrix
@pytest.mark.parametrize("place", PLACES)
async def test_a_handler_continues_after_a_sleep_and_a_signal(bench, place, tmp_path):
    job = await start(bench, place, "order", tmp_path / "trail")
    async with working(bench.app):
        waiting = await bench.reaches(job, lambda row: row.run_after == NEVER or row.finished_at)
        assert (waiting.state, waiting.tries, waiting.last_error) == ("queued", 0, None)
        await bench.app.signal(job, "approval", {"cents": 3, "tags": ["ann"]})
        assert await result_of(bench, job) == "[(1, 2), Receipt(cents=3, tags=('ann',)), 'nobody']"
    trail = lines(tmp_path / "trail")
    assert [line for line in trail if line in ("charge", "pack")] == ["charge", "pack"]
    assert trail.count("Receipt(cents=7, tags=('card',))") == len(trail) - 2 >= 3


@pytest.mark.soak
@pytest.mark.parametrize("place", ["coroutine", "thread", "child"])
async def test_a_join_returns_typed_results_and_failures_in_order(bench, place, tmp_path):
    job = await start(bench, place, "family", tmp_path / "trail")
    async with working(bench.app):
        result = await result_of(bench, job)
    assert result == "[Receipt(cents=2, tags=('part',)), 'JobFailed', Receipt(cents=1, tags=('part',))]"
    assert await bench.value("SELECT count(*) FROM rota.ended_jobs WHERE parent_id = $1", job) == 3


@pytest.mark.matrix
@pytest.mark.parametrize("place", ["coroutine", "thread", "child"])
async def test_tries_count_per_step_under_one_idempotency_key(bench, place, tmp_path):
    job = await start(bench, place, "retries", tmp_path / "trail")
    async with working(bench.app):
        assert await result_of(bench, job) == [
            3,
            3,
            "Step 'c' failed after 2 tries: ConnectionError: try 2",
            "Step 'd' failed after 1 try: Declined: no funds",
        ]
    calls = [line.split() for line in lines(tmp_path / "trail")]
    assert [name + tries for name, tries, _ in calls] == ["a1", "a2", "a3", "b1", "b2", "b3", "c1", "c2"]
    assert len({(name, key) for name, _, key in calls}) == len({key for _, _, key in calls}) == 3
    first = (await bench.store.tries([job]))[0]
    assert first.error.startswith("Step 'a' failed (try 1 of 3): ConnectionError: try 1 (steps_program.py:")
    assert first.error_class == "ConnectionError" and "in flaky\n" in first.traceback


@pytest.mark.matrix
@pytest.mark.parametrize("place", ["coroutine", "thread", "child", "coroutine in a child"])
async def test_catching_a_suspension_neither_runs_later_steps_nor_completes_the_job(bench, place, tmp_path):
    job = await start(bench, place, "swallowed", tmp_path / "trail")
    async with working(bench.app):
        row = await bench.reaches(job, lambda row: row.run_after == NEVER or row.finished_at)
    assert (row.state, lines(tmp_path / "trail")) == ("queued", ["caught", "caught"])


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("handler", "isolation"),
    [(program.slow_awaiting, "async"), (program.slow_blocking, "thread"), (program.slow_blocking, "process")],
    ids=["coroutine", "thread", "child"],
)
async def test_a_step_that_finishes_during_a_shutdown_is_recorded(bench, handler, isolation, tmp_path, monkeypatch):
    monkeypatch.setattr("rota.worker.io.execution.job_run.KILL_GRACE_S", 60)
    monkeypatch.setattr("rota.worker.io.execution.steps.database_steps.LAST_WRITES_S", 60)
    monkeypatch.setattr("rota.worker.io.worker.CANCEL_WAIT_S", 60)
    trail = tmp_path / "trail"
    bench.app.job("slow", isolation=isolation)(handler)
    job = (await bench.app.enqueue("slow", str(trail))).id
    async with working(bench.app) as worker:
        await until(trail.exists, what="the step has begun")
        (run,) = worker._executor._running.values()
        worker.stop(now=True)
        await until(lambda: run.given_back, what="the job was asked to stop")
        trail.with_suffix(".go").touch()
    steps = (await bench.store.steps.load(job)).steps
    assert (steps[0].name, steps[0].result) == ("slow", '"finished"')
    # A child process may start the next step before the request reaches it.
    assert isolation == "process" or (len(steps), (await bench.row(job)).state) == (1, "queued")


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("handler", "isolation"),
    [(program.stores_awaiting, "async"), (program.stores_blocking, "thread"), (program.stores_blocking, "process")],
    ids=["coroutine", "thread", "child"],
)
async def test_the_data_of_a_step_commits_with_its_record(bench, handler, isolation):
    await bench.conn.execute("CREATE TABLE data (try integer)")
    bench.app.job("store", isolation=isolation, retry=rota.Fixed(0))(handler)
    job = (await bench.app.enqueue("store")).id
    async with working(bench.app):
        assert await result_of(bench, job) == "inserted"
    rows = await bench.conn.fetch("SELECT try, data.xmin::text = steps.xmin::text FROM data, rota.steps")
    assert [tuple(row) for row in rows] == [(2, True)]
