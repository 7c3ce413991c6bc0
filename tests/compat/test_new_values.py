"""A worker of the last release leaves to a new worker each job with a value that it would misread."""

import pytest

from bench.upgrade.deployment import LAST_RELEASE
from tests.compat.deployment import CURRENT, environ_of
from tests.integration.programs import until

pytestmark = pytest.mark.ci

PROGRAM = """
    from pathlib import Path  # The last release reads a path without an annotation as a string.

    def saw(value):
        # The file shows what a task has got, even if its run stores nothing.
        Path(f"{rota.__version__} saw {value}").touch()
        return value

    async def gate(name):
        Path(f"at {name}").touch()
        while not Path(name).exists():
            rota.current().progress()  # Otherwise the job stalls if the test takes as long as its lease.
            await asyncio.sleep(0.02)

    task = app.task(max_tries=1, lease_s=3)

    @task
    async def echo(value):
        return saw(value)

    @app.task(max_tries=1, fleet_limit=1)
    async def limited(value):
        return saw(value)

    @task
    async def quiet(value):
        return Path(value)

    @task
    async def replay():
        value = await rota.current().step("first", lambda: Path("step"))
        await rota.current().wait("go")
        return saw(value)

    @task
    async def report():
        return saw(*[job.result for job in await rota.current().batch_results()])

    @task
    async def join(job_id):
        return saw(*await rota.current().join("join", [rota.JobId(job_id)]))

    @task
    async def join_caught(job_id):
        try:
            await rota.current().join("join", [rota.JobId(job_id)])
        except rota.JobCancelled:
            return saw("raised")
        return saw("returned")

    @task
    async def wait():
        return saw(await rota.current().wait("go"))

    @task
    def wait_for_number():
        asyncio.run(gate("open"))
        return saw(rota.current().wait_sync("go", type=int))

    @task
    async def receive():
        await gate("open")
        return [saw(await rota.current().receive(f"turn-{turn}", "go")) for turn in range(3)]

    @task
    async def wait_in_memory():
        async with asyncio.timeout(50):
            return saw(await rota.current().wait("go"))

    @task
    async def wait_beside_step():
        ctx = rota.current()
        return saw((await ctx.first(signal=ctx.wait("go"), step=ctx.step("endless", gate, "never")))[1])

    @task
    async def wait_after_gate():
        if Path("closed").exists():
            await gate("open")
        return saw(await rota.current().wait("go"))
"""


@pytest.fixture
def site(site_of):
    site = site_of(CURRENT)
    site.write(PROGRAM)
    return site


def enqueue(site, task, payload="{}"):
    return str(site.sql("SELECT id FROM rota.enqueue(%s, %s)", task, payload)[0][0])


def signal(site, job, source="Path('new')"):
    site.run(f"assert app.sync.signal('{job}', 'go', {source})")


def send(site, job, *sources):
    site.run(f"for value in [{', '.join(sources)}]: assert app.sync.send('{job}', 'go', value)")


def old_worker(site):
    return site.worker(**environ_of(LAST_RELEASE))


def burst(site, release):
    done = site.rota("worker", "shop:app", "--burst", **environ_of(release))
    assert done.status == 0, done.err


def seen_by_old_workers(site):
    return {file.name.rpartition(" ")[2] for file in site.folder.glob(f"{LAST_RELEASE} saw *")}


def open_jobs(site):
    return site.sql("SELECT state, lease_epoch, tries FROM rota.open_jobs ORDER BY id")


def results(site, *jobs):
    return [site.outcomes(f"id = '{job}'")[0] for job in jobs]


@pytest.mark.parametrize("options", [(), ("--concurrency", "1")])
def test_it_claims_no_job_with_a_new_argument_or_metadata_and_runs_those_behind_them(site, options):
    jobs = site.run("""
        merging = echo.using(dedupe=rota.merge_key("key"))
        merging.enqueue(["plain"])
        app.sync.schedules.set("daily", echo.using(metadata={"a": Path("a")}).new("new"), every_s=86400)
        for job in (
            echo.enqueue(Path("new")),
            limited.enqueue(Path("new")),
            echo.using(metadata={"a": Path("a")}).enqueue("new"),
            app.sync.schedules.run("daily"),
            merging.enqueue([Path("new")]),
        ):
            print(job.id)
    """).split()
    for task in ("echo", "limited") * 10:
        site.sql("""SELECT rota.enqueue(%s, '{"value": "old"}', trace => %s)""", task, '\n{"is_new":true}')

    # A burst worker exits only if it finds no job due.
    done = site.rota("worker", "shop:app", "--burst", *options, **environ_of(LAST_RELEASE))
    assert done.status == 0, done.err
    assert (seen_by_old_workers(site), open_jobs(site)) == ({"old"}, [("queued", 0, 0)] * 5)

    burst(site, CURRENT)
    assert results(site, *jobs) == [("done", "new")] * 4 + [("done", ["plain", "new"])]


def test_it_reads_no_new_result_of_a_step_or_of_another_job_but_its_client_does(site):
    replay, child = enqueue(site, "replay"), enqueue(site, "quiet", '{"value": "child"}')
    burst(site, CURRENT)
    site.run("app.sync.enqueue_batch([quiet.new('member')], then=report.new().__replace__(delay_s=3600))")
    burst(site, CURRENT)
    ((report,),) = site.sql("UPDATE rota.open_jobs SET run_after = now() WHERE kind = 'report' RETURNING id")
    signal(site, replay, "True")
    join = enqueue(site, "join", f'{{"job_id": "{child}"}}')

    burst(site, LAST_RELEASE)
    assert (seen_by_old_workers(site), open_jobs(site)) == (set(), [("queued", epoch, 0) for epoch in (1, 0, 1)])
    read = f"print(app.sync.result('{child}'), len(asyncio.run(app.jobs.list())))"
    assert site.run(read, **environ_of(LAST_RELEASE)) == "child 5"

    burst(site, CURRENT)
    assert results(site, replay, report, join) == [("done", "step"), ("done", "member"), ("done", "child")]


def test_a_join_does_what_the_release_that_began_it_does(site):
    child = enqueue(site, "unserved")
    old = enqueue(site, "join_caught", f'{{"job_id": "{child}"}}')
    burst(site, LAST_RELEASE)
    new = enqueue(site, "join_caught", f'{{"job_id": "{child}"}}')
    burst(site, CURRENT)
    site.run(f"app.sync.cancel('{child}')")
    site.sql("UPDATE rota.open_jobs SET run_after = 'infinity' WHERE id = %s", old)

    burst(site, LAST_RELEASE)
    assert (seen_by_old_workers(site), open_jobs(site)) == (set(), [("queued", 1, 0)] * 2)

    site.sql("UPDATE rota.open_jobs SET run_after = now()")
    burst(site, CURRENT)
    assert results(site, old, new) == [("done", "returned"), ("done", "raised")]


def test_it_claims_no_job_that_has_a_new_signal_or_message(site):
    suspended = enqueue(site, "wait")
    burst(site, LAST_RELEASE)
    early, receive = enqueue(site, "wait"), enqueue(site, "receive")
    signal(site, suspended)
    signal(site, early)
    send(site, receive, "Path('new')")
    burst(site, LAST_RELEASE)
    assert open_jobs(site) == [("queued", epoch, 0) for epoch in (1, 0, 0)]


def test_it_suspends_a_running_job_at_a_new_signal_or_message_and_discards_none(site):
    typed, receive = enqueue(site, "wait_for_number"), enqueue(site, "receive")
    old_worker(site)
    site.wait_until("count(*) = 2 FROM rota.open_jobs WHERE state = 'leased'")
    signal(site, typed)
    send(site, receive, "'old'", "Path('new')", "'last'")
    (site.folder / "open").touch()
    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE state = 'leased'")
    assert (seen_by_old_workers(site), open_jobs(site)) == ({"old"}, [("queued", 1, 0)] * 2)
    assert site.sql("SELECT result FROM rota.steps WHERE job_id = %s", typed) == [('"new"',)]

    burst(site, CURRENT)
    assert results(site, receive) == [("done", ["old", "new", "last"])]


def test_a_new_signal_between_its_claim_and_its_first_step_call_goes_to_a_new_worker(site):
    job = enqueue(site, "wait_after_gate")
    burst(site, LAST_RELEASE)
    (site.folder / "closed").touch()
    site.sql("UPDATE rota.open_jobs SET run_after = now()")
    old_worker(site)
    until((site.folder / "at open").exists, "the job runs")
    signal(site, job)
    (site.folder / "open").touch()
    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE state = 'leased'")
    assert (seen_by_old_workers(site), open_jobs(site)) == (set(), [("queued", 2, 0)])

    burst(site, CURRENT)
    assert results(site, job) == [("done", "new")]


def test_a_run_that_waits_in_its_memory_moves_to_a_new_worker_without_using_a_try(site):
    old_worker(site)
    jobs = [enqueue(site, task) for task in ("wait_in_memory", "wait_beside_step", "wait_in_memory")]
    site.wait_until("count(*) = 2 FROM rota.steps WHERE name = 'go' AND watched_epoch = 1")
    site.wait_until("count(*) = 3 FROM rota.steps WHERE name = 'go'")
    signal(site, jobs[0])
    signal(site, jobs[1])
    signal(site, jobs[2], "'old'")
    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE state = 'leased'")
    assert (seen_by_old_workers(site), open_jobs(site)) == ({"old"}, [("queued", 1, 0)] * 2)

    burst(site, CURRENT)
    assert results(site, *jobs) == [("done", "new"), ("done", "new"), ("done", "old")]
