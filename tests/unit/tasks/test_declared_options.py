"""A task's `priority` and `options` apply in each way to enqueue it."""

from datetime import UTC, datetime, timedelta

import pytest

import rota
from rota import testing
from rota.cli.queue.job_builder import JobBuilder, JobFields

LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)
DECLARED = (15, "acme", "wb:acme:7")
ARGUMENTS = {"org": "acme", "item": 7}


def options(org, item):
    return {"tenant": org, "dedupe": rota.queued_key(f"wb:{org}:{item}")}


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


@pytest.fixture
def task(app):
    blueprint = rota.Blueprint()

    @blueprint.task(priority=15, options=options)
    async def write_back(org: str, item: int):
        return rota.current().job.priority, rota.current().job.tenant

    app.include(blueprint)
    return write_back


def job_of(queue, task):
    (job,) = [job for job in queue.jobs if job.kind == task.name]
    return job


def stored(queue, task):
    job = job_of(queue, task)
    return job.priority, job.tenant, job.dedupe_key


WAYS = {
    "aenqueue": lambda app, task: task.aenqueue("acme", item=7),
    "by name": lambda app, task: app.enqueue("write_back", ARGUMENTS),
    "by task": lambda app, task: app.enqueue(task, ARGUMENTS),
    "many": lambda app, task: app.enqueue_many([task.new("acme", 7), task.new("acme", 7)]),
    "batch": lambda app, task: app.enqueue_batch([task.new("acme", 7)]),
    "follow-up": lambda app, task: rota.current().enqueue(task, ARGUMENTS),
    "spawn": lambda app, task: rota.current().spawn("child", task.new("acme", 7)),
}


@pytest.mark.parametrize("way", WAYS)
async def test_they_override_what_a_job_inherits(app, task, way):
    @app.task
    async def parent():
        await WAYS[way](app, task)

    @app.enqueue_middleware
    def unchanged(job):
        yield

    with testing.in_memory(app) as queue:
        parent.using(priority=3, tenant="other").enqueue()
        await queue.drain()
        assert stored(queue, task) == DECLARED


@pytest.mark.parametrize(
    ("using", "expected"),
    [
        ({"max_tries": 2}, DECLARED),
        ({"priority": 0}, (0, "acme", "wb:acme:7")),
        ({"tenant": rota.NO_TENANT}, (15, None, "wb:acme:7")),
        ({"dedupe": None}, (15, "acme", None)),
    ],
)
def test_using_overrides_them(app, task, using, expected):
    with testing.in_memory(app) as queue:
        task.using(**using).enqueue("acme", 7)
        assert stored(queue, task) == expected


@pytest.mark.parametrize(("declared", "priority"), [({"priority": 0}, 0), ({"options": lambda: {"max_tries": 2}}, 3)])
async def test_a_child_inherits_the_priority_unless_its_task_has_one(app, declared, priority):
    child = app.task(lambda: None, name="child", **declared)

    @app.task
    async def parent():
        await rota.current().spawn("child", child.new())

    with testing.in_memory(app) as queue:
        parent.using(priority=3).enqueue()
        await queue.drain()
        assert job_of(queue, child).priority == priority


def test_a_declared_merge_key_merges(app):
    @app.task(options=lambda: {"dedupe": rota.merge_key("k")})
    def collect(ids: list[int], size: tuple[int, int]): ...

    with testing.in_memory(app) as queue:
        collect.enqueue([1], (1, 1))
        collect.enqueue([2], (2, 2))
        queue.assert_enqueued(collect, payload={"ids": [1, 2], "size": [2, 2]})


def test_a_chunk_task_passes_the_item(app):
    @app.chunk_task(priority=2, options=lambda item: {"tenant": item.upper()})
    def embed(texts: list[str]): ...

    assert (embed.new("a").tenant, embed.new("a").priority) == ("A", 2)


@pytest.mark.parametrize(
    ("flags", "line", "priority"), [({}, "", 15), ({"priority": 0}, "", 0), ({}, ',"priority":0', 0)]
)
def test_they_apply_to_json_lines(app, task, flags, line, priority):
    builder = JobBuilder(app, JobFields("", **flags), program="shop", whole_jobs=True)
    job = builder.build(f'{{"task":"write_back","payload":{{"org":"acme","item":7}}{line}}}')
    assert (job.priority or 0, job.tenant, job.dedupe.key) == (priority, *DECLARED[1:])


async def test_a_test_queue_runs_a_task_with_them(app, task):
    with testing.in_memory(app) as queue:
        assert list((await queue.run_one(task, ARGUMENTS)).result) == [15, "acme"]
        assert list((await queue.run_one(task, ARGUMENTS, priority=0, tenant="b")).result) == [0, "b"]


async def test_a_key_is_not_dropped_where_it_cannot_be_kept(app, task):
    with testing.in_memory(app):
        with pytest.raises(rota.EnqueueError, match="cannot keep the option dedupe"):
            await app.schedules.set("s", task.using(dedupe=rota.open_key("k"), tenant="a").new("acme", 7), every_s=60)
        with pytest.raises(rota.EnqueueError, match=r"using\(dedupe=None\)"):
            await app.enqueue_batch([app.new("other")], then=(task, ARGUMENTS))


@pytest.mark.parametrize(
    "declared", [{"dedupe": rota.merge_key("k")}, {"dedupe": rota.debounce_key("k", wait_s=5)}, {"delay_s": 5}]
)
def test_a_stored_schedule_has_its_own_key_and_timing(app, declared):
    task = app.task(lambda ids: None, name="digest", priority=15, options=lambda: declared)
    with testing.in_memory(app) as queue:
        assert app.sync.schedules.set("s", task.new([1]), every_s=60).priority == 15
        app.sync.schedules.run("s")
        assert job_of(queue, task).dedupe_key == "schedule:0::s"


def test_a_declared_tenant_does_not_hide_a_stored_schedule(app, task):
    with testing.in_memory(app):
        for job in ((task.new("acme", 7),), (task, ARGUMENTS)):
            with pytest.raises(rota.EnqueueError, match="Pass tenant='acme'"):
                app.sync.schedules.set("s", *job, every_s=60)
        for tenant in ("acme", "other", rota.NO_TENANT):
            stored = app.sync.schedules.set("s", task.new("acme", 7), tenant=tenant, every_s=60)
            assert app.sync.schedules.get("s", tenant=tenant) == stored


@pytest.mark.parametrize("start", [{"delay_s": 0}, {"run_after": timedelta(0)}, {"run_after": LONG_AGO}])
@pytest.mark.parametrize("is_duplicate", [False, True])
def test_a_start_time_overrides_the_wait_of_a_declared_debounce_key(app, start, is_duplicate):
    task = app.task(lambda n: n, name="save", options=lambda: {"dedupe": rota.debounce_key("k", wait_s=500)})
    with testing.in_memory(app) as queue:
        if is_duplicate:
            task.enqueue(1)
        task.using(**start).enqueue(2)
        job = job_of(queue, task)
        assert job.run_after <= job.created_at
        assert [ran.result for ran in queue.sync.drain()] == [2]


async def test_the_tenant_of_a_stored_schedule_overrides_them(app):
    task = app.task(lambda org: None, name="digest", options=lambda org: {"tenant": org})
    with testing.in_memory(app):
        assert (await app.schedules.set("s", task, {"org": "a"}, tenant="b", every_s=60)).tenant == "b"


@pytest.mark.parametrize(("own", "priority"), [({}, 15), ({"priority": 0}, 0)])
def test_a_schedule_in_the_code_has_the_priority_of_its_task(app, own, priority):
    app.every(60, **own)(app.task(lambda: None, name="first", priority=15))
    app.cron("@daily", **own)(app.task(lambda: None, name="second", priority=15))
    assert [declared.priority for declared in app._passes.values()] == [priority] * 2


async def test_an_on_failure_job_has_the_priority_of_its_task(app):
    report = app.task(lambda: None, name="report", priority=0)
    build = app.task(lambda: rota.Fail("no"), name="build", priority=3, on_failure=report)
    with testing.in_memory(app) as queue:
        build.enqueue()
        await queue.drain()
        assert job_of(queue, report).priority == 0
