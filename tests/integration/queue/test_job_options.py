"""Every job option goes through every way of enqueueing, ending and retrying a job.

The options come from the declaration and the columns from the database.
A new option fails here until `samples` has it.
"""

import asyncio
import dataclasses
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

import rota
from rota import testing
from rota.model import stored_options
from rota.queue.client.io.bulk import COPY_JOBS_MIN
from rota.queue.new_job import JobOptions, build_job
from rota.tasks.io.schedules import RunOptions
from tests.integration.queue.job_paths import PATHS, follow, stored_row

OPTIONS = {option.name: option for option in stored_options.OPTIONS}
IN_AN_HOUR = "abs(extract(epoch FROM run_after - created_at) - 3600) < 60"


def samples(other):
    """Returns options, each with a condition on the stored job. `other` is the ID of a queued job."""
    key = uuid4()
    waits = f"SELECT cancels FROM rota.dependencies WHERE job_id = job.id AND awaited_id = '{other}'"
    return [
        ({"priority": 7}, "priority = 7"),
        ({"tenant": "acme"}, "tenant = 'acme'"),
        ({"tenant": rota.NO_TENANT}, "tenant IS NULL"),
        ({"dedupe": rota.open_key(str(key))}, f"dedupe_key = '{key}' AND dedupe_scope = 'open'"),
        ({"run_after": datetime(2200, 1, 1, tzinfo=UTC)}, "run_after = '2200-01-01Z'"),
        ({"run_after": timedelta(hours=1)}, IN_AN_HOUR),
        ({"delay_s": 3600}, IN_AN_HOUR),
        ({"max_tries": 9}, "max_tries = 9"),
        ({"timeout_s": timedelta(seconds=90)}, "timeout_s = 90"),
        ({"parent": other}, f"parent_id = '{other}'"),
        ({"metadata": {"request": 7}}, "split_part(trace, chr(10), 2)::jsonb = jsonb_build_object('request', 7)"),
        (
            {"queue": "build:big", "expires": 3600, "order_key": "a", "key_limit": rota.KeyLimit("b", concurrency=2)},
            "(queue, order_key, limit_key, key_concurrency) = ('build:big', 'a', 'b', 2) "
            "AND abs(extract(epoch FROM expires_at - created_at) - 3600) < 60",
        ),
        (
            {"expires": datetime(2200, 1, 1, tzinfo=UTC), "key_limit": rota.KeyLimit("c", rate=rota.Rate(3, 4.5))},
            "(expires_at, limit_key, key_rate_count, key_rate_s) = ('2200-01-01Z', 'c', 3, 4.5)",
        ),
        ({"after": other}, f"({waits})"),
        ({"after": other, "if_failed": "run"}, f"NOT ({waits})"),
    ]


async def in_block(app, task, payload, options):
    async with app.batch() as batch:
        batch.add(task, payload, **options)


async def on_connection(app, task, payload, options):
    async with (await app._database()).acquire() as conn:
        await app.enqueue(task, payload, conn=conn, **options)


def in_bulk(app, task, payload, options):
    filler = app.new("filler", **{name: options[name] for name in options.keys() - {"dedupe", "after"}})
    return app.enqueue_many([app.new(task, payload, **options), *[filler] * COPY_JOBS_MIN])


WAYS = {
    "app.enqueue": lambda app, task, p, o: app.enqueue(task, p, **o),
    "on a connection": on_connection,
    "app.enqueue_many": lambda app, task, p, o: app.enqueue_many([app.new(task, p, **o), app.new("filler")]),
    "in bulk": in_bulk,
    "app.batch": in_block,
    "then": lambda app, task, p, o: app.enqueue_batch([app.new("member")], then=app.new(task, p, **o)),
    "sync.enqueue": lambda app, task, p, o: asyncio.to_thread(app.sync.enqueue, task, p, **o),
    "sync.enqueue_many": lambda app, task, p, o: asyncio.to_thread(app.sync.enqueue_many, [task.using(**o).new(**p)]),
    "sync.enqueue_batch": lambda app, task, p, o: asyncio.to_thread(app.sync.enqueue_batch, [app.new(task, p, **o)]),
    "task.enqueue": lambda app, task, p, o: asyncio.to_thread(task.using(**o).enqueue, **p),
    "task.aenqueue": lambda app, task, p, o: task.using(**o).aenqueue(**p),
    "middleware": lambda app, task, p, o: app.enqueue(task, p, **o),
    "ctx.enqueue": lambda app, task, p, o: rota.current().enqueue(task, p, **o),
    "ctx.finish_with": lambda app, task, p, o: rota.current().enqueue(task.using(**o).new(**p)),
    "ctx.spawn": lambda app, task, p, o: rota.current().spawn(p["mark"], task, p, **o),
}
REFUSED = {
    "then": stored_options.LEFT_OUT["then"].keys(),
    "ctx.spawn": {name for name, option in OPTIONS.items() if option.child == "fixed"},
}


def test_every_option_has_a_sample_and_is_in_every_type():
    assert {name for options, _ in samples(None) for name in options} == OPTIONS.keys()
    assert JobOptions.__optional_keys__ == OPTIONS.keys()
    assert build_job("work", **{name: option.default for name, option in OPTIONS.items()}) == build_job("work")
    fields = {field.name for field in dataclasses.fields(rota.PendingJob)}
    assert fields - {"kind", "payload"} == OPTIONS.keys() - {"parent"}
    assert RunOptions.__optional_keys__ | {"tenant"} == OPTIONS.keys() - stored_options.LEFT_OUT["schedule"].keys()


@pytest.fixture
async def app(migrated_dsn):
    async with rota.App(settings=rota.Settings(dsn=migrated_dsn, poll_s=0.05)) as started:
        yield started


@pytest.mark.ci
@pytest.mark.parametrize("way", WAYS)
async def test_every_option_is_stored(app, way):
    store, other, expected = await app._store(), await app.enqueue("other"), {}
    app.job("member")(lambda: None)

    @app.task
    async def marked(mark: str): ...

    if way == "middleware":

        @app.enqueue_middleware
        def unchanged(job):
            yield

    @app.job(max_tries=1)
    async def start(ctx):
        for number, (options, condition) in enumerate(samples(other.id)):
            if options.keys() & REFUSED.get(way, ()):
                with pytest.raises(rota.RotaError, match="cannot have"):
                    await WAYS[way](app, marked, {"mark": str(number)}, options)
            else:
                await WAYS[way](app, marked, {"mark": str(number)}, options)
                expected[str(number)] = condition
        if way == "ctx.finish_with":
            async with ctx.connection() as conn:
                await ctx.finish_with(conn)

    await app.pause(marked)
    started = await app.enqueue(start, tenant="globex")
    await testing.drain(app)
    await app.result(started)
    for mark, condition in expected.items():
        query = f"SELECT {condition} FROM rota.open_jobs job WHERE payload->>'mark' = $1"
        assert [row[0] for row in await store.database.fetch(query, mark)] == [True], condition


@pytest.mark.soak
async def test_every_option_is_kept_when_the_job_ends_and_is_retried(app):
    store, other = await app._store(), await app.enqueue("other")
    for path in PATHS:
        for options, _ in samples(other.id):
            await follow(store, (await app.enqueue("work", **options)).id, path)


async def test_a_child_gets_the_options_of_its_parent_as_declared(app):
    store, limit = await app._store(), rota.KeyLimit("b", concurrency=2, rate=rota.Rate(3, 4))
    given = {name: check.type(60) for name, check in stored_options.CHECKS.items()}
    given |= {"tenant": "acme", "metadata": {"a": 1}, "expires": 3600, "key_limit": limit}

    @app.job(max_tries=1)
    async def parent(ctx):
        child = await ctx.spawn("plain", "child")
        rows = [await stored_row(store, job_id) for job_id in (ctx.job.id, child.id)]
        refused = []
        for name, value in given.items():
            try:
                await ctx.spawn(name, "child", **{name: value})
            except rota.RotaError:
                refused.append(name)
        same = {
            of.name for column, of in stored_options.COLUMNS.items() if rows[0][column.name] == rows[1][column.name]
        }
        return {"inherited": sorted(same), "different": sorted(refused)}

    started = await app.enqueue(parent, dedupe=rota.open_key("a"), **given)
    await testing.drain(app)
    for rule, names in (await app.result(started)).items():
        assert names == sorted(name for name, option in OPTIONS.items() if option.child == rule)
