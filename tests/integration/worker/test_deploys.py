"""Old and new workers of a rolling deploy, and the limits of a task with former names."""

import asyncio
from dataclasses import replace

import pytest

import rota
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest
from rota.queue.limits import Chunking, Limits
from rota.queue.monitor.blockers import blockers_of
from rota.queue.monitor.io.queries import MonitorQueries
from rota.testing import drain

TASKS = """
    from dataclasses import dataclass

    @dataclass
    class Line:
        {field}: int

    @app.task(max_tries=1, {options})
    async def coroutine({parameters}):
        return [{parameters}]

    @app.task(at_most_once=True, isolation="process", {options})
    def child({parameters}):
        return [{parameters}]

    @app.chunk_task(wait_s=0)
    def chunk(lines: list[Line]):
        return [line.{field} for line in lines]
"""


def test_an_old_worker_leaves_new_arguments_to_a_new_one_which_also_runs_former_jobs(site):
    site.write(TASKS.format(field="euros", parameters="euros", options=""))
    site.sql("SELECT rota.enqueue(kind, '{\"cents\": 5}') FROM unnest('{coroutine,child}'::text[]) AS kind")
    for item in ('{"item": {"cents": 5}}', '{"item": {"euros": 1}}'):
        site.sql("SELECT rota.enqueue('chunk', %s::jsonb)", item)
    assert site.rota("worker", "shop:app", "--burst").status == 0
    waiting = site.sql("SELECT tries FROM rota.open_jobs WHERE unknown_since IS NOT NULL")
    assert waiting == [(0,)] * 3

    site.write("def settle(cents): return [cents]", name="library.py", header="")
    upgrade = "upgrade=lambda old: {'cents': 100 * old['euros']}"
    site.write(
        TASKS.format(field="cents", parameters="cents", options=upgrade)
        + f"    import library\n    app.task(library.settle, isolation='process', aliases=['pay'], {upgrade})\n"
    )
    site.sql("SELECT rota.enqueue(kind, '{\"euros\": 2}') FROM unnest('{coroutine,child,pay}'::text[]) AS kind")
    site.sql("UPDATE rota.open_jobs SET run_after = now()")
    assert site.rota("worker", "shop:app", "--burst").status == 0
    results = site.sql("SELECT kind, result::text FROM rota.jobs WHERE state = 'done' ORDER BY 1, 2")
    assert sorted(results) == [
        ("child", "[200]"),
        ("child", "[5]"),
        ("chunk", "1"),
        ("chunk", "5"),
        ("coroutine", "[200]"),
        ("coroutine", "[5]"),
        ("pay", "[200]"),
    ]


@pytest.fixture
async def app(migrated_dsn):
    async with rota.App(settings=rota.Settings(dsn=migrated_dsn, poll_s=0.05)) as app:
        yield app


async def test_a_job_that_has_waited_in_vain_fails_like_any_invalid_one(app):
    failures = []

    @app.task
    async def report(failure: rota.JobFailure):
        failures.append((failure.error_class, failure.error))

    @app.task(on_failure=report)
    async def work(): ...

    job = await app.enqueue(rota.NewJob("work", '{"newer": 1}'))
    await drain(app)
    database = await app._database()
    (row,) = await Store(database).show(job.id)
    blocker = next(blockers_of(await MonitorQueries(database).facts(row)))
    assert (row.state, row.tries, blocker.code) == ("queued", 0, "unknown_argument")
    assert "has no parameter 'newer'" in blocker.details[0]

    await database.fetch("UPDATE rota.open_jobs SET unknown_since = now() - interval '599 s'")
    await drain(app, for_s=9)
    assert failures == [("InvalidPayload", "Task work() has no parameter 'newer'.")]


@pytest.mark.parametrize("concurrency", [0, 2])
async def test_the_names_of_a_task_share_its_limit_in_a_worker(app, concurrency):
    app.settings = replace(app.settings, concurrency=concurrency)
    running, counts = set(), []

    @app.task(aliases=["old"], limit=1)
    async def new(number: int):
        running.add(number)
        counts.append(len(running))
        await asyncio.sleep(0.01)
        running.remove(number)

    @app.task
    async def other(): ...

    jobs = [app.new(name, {"number": number}) for number, name in enumerate(["old", "new"] * 4)]
    await app.enqueue_many([*jobs, *(other.new() for _ in range(4))])
    await drain(app)
    assert counts == [1] * 8


async def test_the_names_of_a_task_share_its_limits_across_workers(app):
    rate = rota.Rate(3, per_s=3600)
    cases = {
        f"{name} {chunking}": (limits, chunking)
        for name, limits in {"fleet": Limits(fleet=3), "tenant": Limits(tenant=3), "rate": Limits(rate=rate)}.items()
        for chunking in (None, Chunking(1, 0))
    }
    for name in (*cases, "locked"):
        app.task(lambda: None, name=name, aliases=[f"old {name}"])
    app.task(lambda: None, name="first")
    await app.enqueue("first")
    await drain(app)  # Its worker stores the declarations.
    database = await app._database()
    store = Store(database)

    async def claimed(name, limits, chunking, free):
        await app.enqueue_many([app.new(name, tenant="acme") for _ in range(free)])
        request = ClaimRequest(name, free, 60.0, 3, limits=limits, chunking=chunking)
        claim = store.claim_turns if chunking is None else store.claim_chunks
        found = await claim([request] if chunking is None else request, holder=Holder("test:1:aa"))
        return len(found if chunking is None else found.jobs)

    for name, case in cases.items():
        assert (await claimed(f"old {name}", *case, 2), await claimed(name, *case, 2)) == (2, 1), name
        assert await claimed(f"old {name}", *case, 1) == 0, name
    assert not await store.take_start("rate None", rate)

    # A claim cannot count the jobs of another that has not committed.
    async with database.transaction() as conn:
        await conn.execute("SELECT rota.room_with_aliases('old locked', 3, false, NULL, NULL, now())")
        assert await claimed("locked", Limits(fleet=3), None, 1) == 0
    assert await claimed("locked", Limits(fleet=3), None, 1) == 1
