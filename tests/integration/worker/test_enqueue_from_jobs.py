"""What a handler may enqueue, and what the new job inherits."""

import importlib

import pytest

import rota
from rota import testing
from tests.integration.worker import enqueue_program


@pytest.fixture
async def program(migrated_dsn, monkeypatch):
    monkeypatch.setenv("ROTA_DSN", migrated_dsn)
    monkeypatch.setenv("ROTA_POLL_S", "0.05")
    async with importlib.reload(enqueue_program).app:
        yield enqueue_program


@pytest.mark.soak
async def test_work_belongs_to_the_tenant_of_the_job_that_starts_it(program):
    app, kinds = program.app, ("in_loop", "in_thread", "in_child")
    jobs = await app.enqueue_many(
        [app.new(kind, choice, tenant=f"{kind} {choice}", priority=7) for kind in kinds for choice in program.TENANTS]
    )
    await testing.drain(app)
    for job in jobs:
        await app.result(job)
    found = {}
    for tenant, way, priority in await (await app._database()).fetch(
        "SELECT tenant, payload->>'way', priority FROM rota.jobs WHERE kind = 'note'"
    ):
        found.setdefault(tenant, []).append(way)
        assert priority == (7 if way == "spawn" else 0), way
    ways = ["middleware", "ctx.enqueue", "app.enqueue", "batch", "then", "task", "step", "spawn"]
    ways += ["built earlier"] * 2
    assert {tenant: sorted(each) for tenant, each in found.items()} == {
        **{f"{kind} default": sorted(ways) for kind in kinds},
        "acme": sorted(ways * 3),
        None: sorted(ways * 3),
    }


@pytest.mark.ci
async def test_a_target_has_the_kind_that_the_running_app_gave_it(program):
    app = program.app
    jobs = [await app.enqueue("thread"), await app.enqueue("child"), await program.tasks[0].aenqueue("2030-01-02")]
    await testing.drain(app)
    for job in jobs:
        await app.result(job)
        rows = await (await app._database()).fetch("SELECT kind FROM rota.jobs WHERE parent_id = $1", job.id)
        assert {row["kind"] for row in rows} == {"first", "second", "ours", "foreign"}


async def test_a_target_without_one_kind_is_refused():
    app = rota.App(settings=rota.Settings())

    @app.job
    async def start(ctx):
        with pytest.raises(rota.EnqueueError, match="as ours and theirs"):
            ctx.enqueue(enqueue_program.shared)
        with pytest.raises(rota.EnqueueError, match="send is not a task"):
            ctx.enqueue(enqueue_program.Mailer().send)

    with testing.in_memory(app) as queue:
        job = await app.enqueue(start, max_tries=1)
        await queue.drain()
        await app.result(job)


async def test_a_child_keeps_a_chosen_priority_and_middleware_sees_the_tenant():
    app, seen = rota.App(settings=rota.Settings()), []
    part = app.task(lambda: None, name="part")

    @app.enqueue_middleware
    def share(job):
        if job.kind == "part":
            seen.append(job.tenant)
            job.tenant = rota.NO_TENANT
        yield

    @app.job
    async def start(ctx):
        await ctx.spawn("option", part, priority=0)
        await ctx.spawn("using", part.using(priority=0).new())
        await ctx.spawn("built", app.new(part), priority=0)
        await part.aenqueue()

    with testing.in_memory(app) as queue:
        await app.enqueue(start, tenant="acme", priority=7)
        await queue.drain()
        queue.assert_enqueued(part, priority=0, tenant=None, count=4)
    assert seen == ["acme"] * 4
