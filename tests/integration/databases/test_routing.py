"""Which of several databases a call of the library reaches."""

import asyncio

import asyncpg
import pytest
from structlog.testing import capture_logs

import rota
from rota import testing
from rota.errors import DatabaseAway, EnqueueError, JobNotFound, SettingsError
from rota.runners.journal.io.sweep import open_jobs

HOMES = {"acme": "eu", "globex": "us", "initech": "asia"}


def make_app(dsns, *, routed=True, **settings):
    app = rota.App(settings=rota.Settings(databases=dsns, poll_s=0.05, **settings))
    if routed:
        app.tenant_database(HOMES.get)
    return app


@pytest.fixture
async def app(dsns):
    async with make_app(dsns) as started:
        yield started


async def test_on_selects_the_database_whatever_the_tenant(app, stored):
    @app.task
    def mail(number: int): ...

    await app.on("eu").enqueue("a", tenant="globex")
    await asyncio.to_thread(app.on("us").sync.enqueue, "b")
    await app.on("us").enqueue_many([app.new("c")])
    await mail.using(database="eu").aenqueue(1)
    await asyncio.to_thread(mail.using(database="us").enqueue, 2)
    assert stored() == {"eu": ["a", "mail"], "us": ["b", "c", "mail"]}
    with pytest.raises(EnqueueError, match="cannot use database"):
        mail.using(database="eu").new(3)


async def test_the_tenant_outranks_the_database_of_the_process(dsns, stored):
    async with make_app(dsns, database="eu") as app:
        await app.enqueue("routed", tenant="globex")
        await app.enqueue("plain")
        await asyncio.to_thread(app.sync.enqueue_batch, [app.new("part", tenant="globex")], then=("after", {}))
    assert stored() == {"eu": ["plain"], "us": ["part", "routed"]}


async def test_the_tenant_that_a_middleware_sets_decides(app, stored):
    @app.enqueue_middleware
    def set_tenant(job):
        job.tenant = "globex"
        yield

    await app.enqueue("a", tenant="acme")
    await app.on("eu").enqueue("b")
    assert stored("tenant") == {"eu": ["globex"], "us": ["globex"]}


async def test_an_enqueue_on_a_connection_needs_no_other_database(dsns, down_dsn, stored):
    app = make_app({"eu": down_dsn, "us": down_dsn + "2"})
    for name, commits in (("eu", False), ("us", True)):
        conn = await asyncpg.connect(dsns[name])
        try:
            await conn.execute("BEGIN")
            await app.enqueue("one", conn=conn)
            await app.enqueue_many([app.new("many")] * 60, conn=conn)
            await app.enqueue_batch([app.new("part")], conn=conn)
            await app.webhooks.emit("order.paid", conn=conn)
            await conn.execute("COMMIT" if commits else "ROLLBACK")
        finally:
            await conn.close()
    assert stored("DISTINCT kind") == {"eu": [], "us": ["many", "one", "part"]}


async def test_calls_that_select_no_database_or_several_are_refused(app, stored):
    for call in (app.enqueue("a"), app.pause("a"), app.pauses(), app.webhooks.emit("order.paid")):
        with pytest.raises(SettingsError, match=r"several databases \(eu, us\)\. .* app\.on\(name\)"):
            await call
    with pytest.raises(SettingsError, match=r"Unknown database 'asia' from @app.tenant_database .* 'initech'"):
        await app.enqueue("a", tenant="initech")
    with pytest.raises(SettingsError, match="Unknown database None from"):
        await app.enqueue("a", tenant="unheard of")
    with pytest.raises(SettingsError, match=r"Unknown database 'ue'\. The databases are: eu, us"):
        app.on("ue")
    with pytest.raises(EnqueueError, match=r"belong to several databases \(eu, us\)"):
        await app.enqueue_many([app.new("a", tenant="acme"), app.new("a", tenant="globex")])
    with pytest.raises(EnqueueError, match="belong to several databases"):
        await app.enqueue_batch([app.new("a", tenant="acme")], then=app.new("b", tenant="globex"))
    assert stored() == {"eu": [], "us": []}


async def test_one_database_without_a_name_stands_in_for_all(migrated_dsn):
    async with rota.App(dsn=migrated_dsn) as app:
        app.tenant_database(HOMES.__getitem__)

        @app.job(max_tries=1)
        async def first(ctx):
            ctx.enqueue("next", tenant="globex")

        with capture_logs() as logged:
            jobs = await app.enqueue_many([app.new(first, tenant=tenant) for tenant in ("acme", "unheard of")])
            jobs.append(await asyncio.to_thread(app.on("us").sync.enqueue, first))
        assert [entry["event"] for entry in logged if "name" in entry["event"]] == [
            "no database has a name, so all tenants and names use the same one"
        ]
        await testing.drain(app.on("eu"))
        assert [(await app.status(job)).state for job in jobs] == [rota.State.DONE] * 3
        with pytest.raises(SettingsError, match="Unknown database None"):
            app.on(None)


async def test_jobs_and_batches_are_found_by_their_id(app):
    job = await app.enqueue("a", tenant="globex")
    batch = await app.enqueue_batch([app.new("b", tenant="globex")])
    assert await app.move(job.id, priority=3) is rota.State.QUEUED
    assert (await app.batch_status(batch.id)).id == batch.id
    assert len(await app.batch_results(batch.id)) == 1
    assert await asyncio.to_thread(app.sync.cancel, job) is rota.State.CANCELLED
    assert (await app.status(job)).state is rota.State.CANCELLED
    with pytest.raises(rota.JobCancelled):
        await asyncio.to_thread(app.sync.result, job)
    with pytest.raises(JobNotFound):
        await app.on("eu").status(job)
    with pytest.raises(JobNotFound):
        await app.status(batch.id)


async def test_a_database_that_is_down_affects_only_its_own_calls(dsns, down_dsn):
    async with make_app({**dsns, "us": down_dsn}) as app:
        job = await app.enqueue("a", tenant="acme")
        assert (await app.status(job)).state is rota.State.QUEUED
        # The job could be in the database that is down, so "not found" would be wrong.
        for call in (app.cancel("00000000-0000-4000-8000-000000000000"), app.enqueue("a", tenant="globex")):
            with pytest.raises(DatabaseAway) as caught:
                await call
            assert "hunter2" not in str(caught.value)
    with pytest.raises(DatabaseAway):
        await make_app({"eu": down_dsn, "us": down_dsn + "2"}).start()


async def test_pauses_and_webhooks_follow_the_tenant(app, stored):
    await app.pause(tenant="globex")
    assert [len(await app.on(name).pauses()) for name in ("eu", "us")] == [0, 1]
    assert await app.resume(tenant="globex") is not None
    target = await app.webhooks.add("https://hooks.invalid/", tenant="globex")
    await app.webhooks.emit("order.paid", tenant="globex")
    await asyncio.to_thread(app.sync.webhooks.emit, "order.paid", tenant="globex")
    assert [each.id for each in (await app.webhooks.targets(tenant="globex"))] == [target.id]
    assert not await app.on("eu").webhooks.targets()
    assert stored() == {"eu": [], "us": ["rota.webhook"] * 2}


@pytest.mark.soak
async def test_workers_in_one_process_keep_their_jobs_in_their_own_databases(app, stored):
    @app.job
    async def on_loop(ctx):
        await app.enqueue("from_loop")

    @app.job
    def in_thread(ctx):
        app.sync.enqueue("from_thread")

    await app.on("eu").enqueue(on_loop)
    await app.on("us").enqueue(in_thread)
    await asyncio.gather(testing.drain(app.on("eu")), testing.drain(app.on("us")))
    assert stored() == {"eu": ["from_loop"], "us": ["from_thread"]}


@pytest.mark.ci
async def test_lifespan_hooks_use_the_database_of_their_worker(app, stored):
    @app.job
    async def noop(ctx): ...

    @app.lifespan
    async def on_loop():
        await app.enqueue("started")
        yield

    @app.lifespan
    def in_thread():
        yield
        app.sync.enqueue("stopped")

    await app.on("us").enqueue(noop)
    await testing.drain(app.on("us"))
    assert stored() == {"eu": [], "us": ["started", "stopped"]}


def test_a_process_with_a_selected_database_runs_no_worker_for_another(dsns):
    with pytest.raises(SettingsError, match="has selected the database eu, so it cannot run a worker for us"):
        make_app(dsns, database="eu").on("us").worker()


@pytest.mark.ci
async def test_a_follow_up_for_a_tenant_of_another_database_is_refused(app, stored):
    @app.job(max_tries=1)
    async def fan_out(ctx, tenant: str):
        ctx.enqueue("next", tenant=tenant)

    await app.on("eu").enqueue(fan_out, "acme")
    await app.on("eu").enqueue(fan_out, "globex", tenant="globex")
    refused = await app.on("eu").enqueue(fan_out, "globex")
    await testing.drain(app.on("eu"))
    with pytest.raises(rota.JobFailed, match=r"'globex' lives in another database \(us\)"):
        await app.result(refused)
    assert stored("tenant") == {"eu": ["acme", "globex"], "us": []}


async def test_copies_of_one_database_own_different_journals(migrated_dsn):
    # A promoted standby has the identity of its primary, as one database has under two names.
    async with make_app({"eu": migrated_dsn}) as original, make_app({"us": migrated_dsn}) as copy:
        queues = {(await open_jobs(await each._database(), [])).queue for each in (original, copy)}
    assert len(queues) == 2


@pytest.mark.parametrize("databases", [{}, {"eu": "host=/nowhere dbname=eu", "us": "host=/nowhere dbname=us"}])
async def test_the_in_memory_queue_stands_in_for_all_databases(databases):
    app = make_app(databases)

    @app.task
    async def mail():
        await app.on("us").webhooks.emit("mail.sent", tenant=rota.NO_TENANT)

    with testing.in_memory(app) as queue:
        await mail.using(database="eu").aenqueue()
        await mail.using(tenant="globex").aenqueue()
        await queue.drain()
    assert [event.type for event in queue.events] == ["mail.sent"] * 2


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("tenant", ["globex", "unknown"])
async def test_an_inherited_tenant_does_not_send_a_job_to_another_database(app, stored, tenant):
    @app.job(max_tries=1)
    async def start(ctx):
        await app.enqueue("inherits", after=ctx.id)
        await app.enqueue_batch([app.new("named", tenant="globex")])

    await app.on("eu").enqueue(start, tenant=tenant)
    await testing.drain(app.on("eu"))
    assert stored("kind || ' ' || tenant") == {"eu": [f"inherits {tenant}"], "us": ["named globex"]}
