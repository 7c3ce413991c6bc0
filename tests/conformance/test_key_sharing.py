"""A unique key never gives a tenant the job of another, nor a caller the result of another task."""

import asyncio
import inspect
import re
from decimal import Decimal
from importlib.resources import files
from itertools import product

import asyncpg
import pytest
import pytest_asyncio

import rota
from rota.errors import EnqueueError
from rota.queue.arguments.metadata import sent_metadata, with_metadata
from rota.queue.job import NewJob, OnDuplicate, Outcome, Scope, State
from rota.queue.key_sharing import key_in_use
from tests.conformance.apps import app_on, draining
from tests.conformance.endings import end
from tests.conformance.queues import UNKNOWN_ID, empty
from tests.watching import all_of

KEYS = {
    "open_key": rota.open_key,
    "queued_key": rota.queued_key,
    "replace_key": rota.replace_key,
    "merge_key": rota.merge_key,
    "debounce_key": lambda key: rota.debounce_key(key, wait_s=0.001),
    "throttle_key": lambda key: rota.throttle_key(key, window_s=1000),
    "forever_key": rota.forever_key,
}
LASTING = ["throttle_key", "forever_key"]
CALLERS = ["a", "b", "a inherited", "b inherited", ""]
REFUSED = "put the tenant in the key, or .* tenant=rota.NO_TENANT"
APP_CALLS_WITH_A_KEY = {"find", "signal", "send"}
CALLS_WITH_OUTPUT = {"result", "status", "steps", "stream", "watch"}
CALLS_WITHOUT_OUTPUT = {"cancel", "position", "send", "signal", "wake"}


def job(caller, key, payload="[1]", kind="work", metadata=None):
    tenant, _, inherited = caller.partition(" ")
    origin = UNKNOWN_ID if inherited else None
    trace = with_metadata(None, metadata or {})
    return NewJob(
        kind, payload, tenant=tenant or None, dedupe=key, delay_s=key.wait_s, trace=trace, _tenant_from=origin
    )


def quietly(target):
    return {"reraise": False} if target is None else {}


def test_every_key_and_every_call_that_takes_one_is_covered():
    assert {name for name in rota.__all__ if name.endswith("_key")} == KEYS.keys()
    assert {key("k").word for key in KEYS.values()} >= {*Scope, *OnDuplicate} - {OnDuplicate.KEEP}
    methods = inspect.getmembers(rota.App, inspect.isfunction)
    annotations = {name: inspect.get_annotations(method, format=4) for name, method in methods if name[0] != "_"}
    assert {name for name, types in annotations.items() if "Dedupe" in str(types)} == APP_CALLS_WITH_A_KEY
    with_job = {name for name, types in annotations.items() if re.search(r"Enqueued\b", str(types | {"return": None}))}
    assert with_job == CALLS_WITH_OUTPUT | CALLS_WITHOUT_OUTPUT


@pytest.mark.parametrize("name", KEYS)
async def test_tenants_share_a_job_only_if_none_is_named_and_the_calls_are_equal(queue, name):
    calls = [{}, {"payload": "[true]"}, {"kind": "other"}]
    for number, (first, second, call) in enumerate(product(["a", "a inherited", ""], CALLERS, calls)):
        key = KEYS[name](str(number))
        holder, duplicate = job(first, key), job(second, key, **call)
        if call and holder.tenant != duplicate.tenant and {first, second} & {"a", "b"}:
            continue  # Even the equal call is refused.
        job_id = (await queue.enqueue(holder)).id
        if holder.tenant == duplicate.tenant:
            await queue.enqueue(duplicate)
        elif not call and not {first, second} & {"a", "b"}:
            assert (await queue.enqueue(duplicate)).id == job_id
            assert not (holder.tenant and duplicate.tenant and (await queue.row(job_id)).tenant)
        else:
            with pytest.raises(EnqueueError, match=REFUSED) as refused:
                await queue.enqueue(duplicate)
            assert str(refused.value) == f"rota: job 1 of this enqueue {key_in_use(key.key, duplicate.tenant)}"


async def test_a_job_without_a_tenant_has_no_metadata_of_only_one_tenant(queue):
    common, typed = {"source": "shop"}, {"price": Decimal("9.90")}
    a, b, public = ({"user": user, **common, **typed} for user in ("a", "b", "nobody"))
    cases = [(name, {"a inherited": a, "b inherited": b}, common) for name in KEYS] + [
        ("replace_key", {"a inherited": a, "b inherited": b, "c inherited": {"user": "c"}}, common),
        ("replace_key", {"a inherited": typed, "b inherited": typed}, typed),
        ("replace_key", {"a inherited": {"user": 1}, "b inherited": {"user": True}}, {}),
        ("replace_key", {"a inherited": a, "": {}}, {}),
        ("replace_key", {"a inherited": a, "": public}, public),
        ("replace_key", {"": public, "a inherited": a}, public),
        ("replace_key", {"a inherited": a, "a": b}, b),
    ]
    for number, (name, callers, expected) in enumerate(cases):
        key = KEYS[name](str(number))
        first, *_ = await queue.enqueue_many([job(who, key, metadata=given) for who, given in callers.items()])
        assert sent_metadata((await queue.row(first.id)).trace) == expected, (name, callers)


async def test_a_job_that_ends_with_another_tenants_duplicate_loses_its_metadata(queue):
    key = rota.replace_key("k")
    first = (await queue.enqueue(job("a inherited", key, metadata={"user": "a"}))).id
    lease = await queue.claim_one(first)
    second = (await queue.enqueue(job("b inherited", key, metadata={"user": "b"}))).id
    await queue.finish_one(lease, Outcome.RETRY, keyed=True)
    await end(queue, second)
    row = await queue.row(first)
    assert (row.state, row.tenant, row.trace) == (State.DONE, None, None)


@pytest.mark.parametrize("name", KEYS)
async def test_a_conflict_within_one_enqueue_adds_nothing(queue, name):
    key = KEYS[name]("k")
    with pytest.raises(EnqueueError, match=f"job 3 .*{REFUSED}"):
        await queue.enqueue_many([NewJob("work"), job("a", key), job("b", key)])
    assert await queue.rows() == []
    jobs = [job(f"{tenant} inherited", key) for tenant in ("ab" if name == "merge_key" else "abc")]
    assert len({added.id for added in await queue.enqueue_many(jobs)}) == 1


@pytest.mark.parametrize("name", KEYS)
async def test_a_key_is_in_use_while_its_job_runs_and_as_long_as_it_outlives_the_job(queue, name):
    key = KEYS[name]("k")
    job_id = (await queue.enqueue(job("a inherited", key))).id
    queue.advance(1)
    lease = await queue.claim_one(job_id)
    other = job("b inherited", key, "[2]")
    with pytest.raises(EnqueueError, match=REFUSED):
        await queue.enqueue(other)
    await queue.finish_one(lease, result='"secret"')
    queue.advance(10)
    assert await queue.prune(keep_s=1) == 1
    if name in LASTING:
        with pytest.raises(EnqueueError, match=REFUSED):
            await queue.enqueue(other)
        assert (await queue.call("find", key, now=queue.now)).tenant == "a"
        for same in (job("a", key, "[2]"), job("b inherited", key)):
            assert (await queue.enqueue(same)).id == job_id
    if name != "forever_key":
        queue.advance(1000)
        assert (await queue.enqueue(other)).created
        with pytest.raises(EnqueueError, match=REFUSED):
            await queue.enqueue(job("a inherited", key))


@pytest.mark.parametrize("outcome", [Outcome.RETRY, Outcome.AGAIN])
async def test_a_retried_job_of_another_tenant_does_not_take_over(queue, outcome):
    key = rota.queued_key("k")
    failed = (await queue.enqueue(job("a", key))).id
    await end(queue, failed, "failure")
    lease = await queue.claim_one((await queue.enqueue(job("b", key))).id)
    await queue.retry(failed)
    await queue.finish_one(lease, outcome, keyed=True)
    for _ in range(2):
        (claimed,) = await queue.claim()
        await queue.finish_one(claimed.lease, result=f'"{claimed.tenant}"')
    assert {(row.tenant, row.result) for row in await queue.rows()} == {("a", '"a"'), ("b", '"b"')}


async def test_a_tenants_job_reaches_no_job_of_another_and_only_it_fails(target):
    app, key = app_on(target), rota.forever_key("k")

    @app.task
    async def report() -> None: ...

    own = report.using(dedupe=key)
    ways = {
        "enqueue": lambda ctx: own.aenqueue(),
        "enqueue_many": lambda ctx: app.enqueue_many([own.new()]),
        "enqueue_batch": lambda ctx: app.enqueue_batch([own.new()]),
        "spawn": lambda ctx: ctx.spawn("child", own.new()),
        "follow-up": lambda ctx: asyncio.sleep(0, ctx.enqueue(own.new())),
        "find": lambda ctx: app.find(key),
        "signal": lambda ctx: app.signal(key, "go"),
        "send": lambda ctx: app.send(key, "chat", "Hello"),
        "find any": lambda ctx: app.find(key, tenant=rota.NO_TENANT),
    }
    assert ways.keys() >= APP_CALLS_WITH_A_KEY | {name for name in dir(app) if name.startswith("enqueue")} - {
        "enqueue_middleware"
    }

    @app.task(max_tries=1)
    async def attempt(way: str) -> None:
        await ways[way](rota.current())

    async with draining(app) as drain:
        holder = await own.using(tenant="umbrella", delay_s=3600).aenqueue()
        jobs = {
            (way, tenant): await attempt.using(tenant=tenant).aenqueue(way)
            for way in ways
            for tenant in ("acme", "umbrella")
        }
        await drain(**quietly(target))
        for (way, tenant), added in jobs.items():
            status = await app.status(added)
            if tenant == "umbrella" or way == "find any":
                assert status.state is State.DONE, way
            else:
                assert status.state is State.FAILED and "put the tenant in the key" in status.error, way
                assert "umbrella" not in status.error and str(holder.id) not in status.error
        assert await app.find(key) == await app.find(key, tenant="umbrella")
        with pytest.raises(EnqueueError, match="another tenant"):
            await app.find(key, tenant="acme")


async def test_tasks_may_share_a_key_but_not_a_result(target):
    app, key = app_on(target), rota.forever_key("k")

    @app.task
    async def invoice() -> str:
        return await rota.current().step("write", str, "invoice")

    @app.task
    async def report() -> str:
        return "report"

    @app.task(max_tries=1)
    async def parent(name: str, in_step: bool) -> list[str]:
        ctx, new = rota.current(), app.new(name, {}, dedupe=key)
        child = await (ctx.step("add", app.enqueue, new) if in_step else ctx.spawn("add", new))
        await ctx.sleep("replay", 0.001)
        return await ctx.join("wait", [child])

    async with draining(app) as drain:
        holder, same, other = [await task.using(dedupe=key).aenqueue() for task in (invoice, invoice, report)]
        assert same == other and dict(other) == {"id": str(holder.id), "created": False}
        new = report.using(dedupe=key).new()
        batch, many = await app.enqueue_batch([new]), await app.enqueue_many([new])
        parents = {call: await parent.aenqueue(*call) for call in product(["invoice", "report"], [False, True])}
        await drain(for_s=1, **quietly(target))
        assert await app.result(same) == await app.result(other.id) == "invoice"
        for dropped in (other, *batch.jobs, *many):
            with pytest.raises(EnqueueError, match=r"report was dropped.* of the task invoice held its key"):
                await app.result(dropped)
        status, (step,) = await app.status(other), await app.steps(other)
        assert (status.task, status.state, dict(status)["result"], step.name) == ("invoice", "done", None, "write")
        (watched,) = await all_of(app.watch(other))
        for result in (status.result, step.result, watched.result):
            with pytest.raises(EnqueueError, match="report was dropped"):
                str(result)
        with pytest.raises(EnqueueError, match="report was dropped"):
            await anext(app.stream(other))
        for own in (same, other.id):
            assert (await app.status(own)).result == (await app.steps(own))[0].result == "invoice"
            assert [item async for item in app.stream(own)] == []
        (entry,) = await app.batch_results(batch.id)
        assert (entry.kind, entry.state, entry.result) == ("report", State.CANCELLED, None)
        for in_step in (False, True):
            assert await app.result(parents["invoice", in_step]) == ["invoice"]
            with pytest.raises(rota.JobFailed, match="report was dropped"):
                await app.result(parents["report", in_step])


@pytest_asyncio.fixture(loop_scope="module")
async def connect(stored, pool_of):
    database = await pool_of(stored)
    await empty(database)
    return database.acquire


async def add_in_sql(conn, tenant, scope="open"):
    return await conn.fetchval(
        "SELECT id FROM rota.enqueue('work', '[1]', tenant => $1, dedupe_key => 'k', dedupe_scope => $2, "
        "dedupe_window_s => CASE $2 WHEN 'throttle' THEN 60 END, delay_s => 1)",
        tenant,
        scope,
    )


@pytest.mark.parametrize("scope", [key("k").word for key in KEYS.values()])
async def test_a_transaction_that_has_waited_for_another_tenants_key_is_refused(connect, scope):
    async with connect() as first, connect() as second:
        async with first.transaction():
            await add_in_sql(first, "a", scope)
            waiting = asyncio.create_task(add_in_sql(second, "b", scope))
            while not await first.fetchval("SELECT pg_blocking_pids($1)", second.get_server_pid()):
                assert not waiting.done()
        with pytest.raises(asyncpg.InvalidParameterValueError, match=REFUSED):
            await waiting


async def test_messages_are_not_handed_over_to_the_job_of_another_tenant(connect):
    async with connect() as conn:
        first = await add_in_sql(conn, "a")
        async with conn.transaction():
            await conn.execute("SELECT rota.send($1, 'chat', '\"secret\"')", await add_in_sql(conn, "a"))
        # The job ends, and its handover is still pending when another tenant takes the key.
        async with conn.transaction():
            await conn.execute(
                "WITH ended AS (DELETE FROM rota.open_jobs RETURNING *) "
                "INSERT INTO rota.ended_jobs SELECT done.* FROM ended, "
                "rota.as_done(jsonb_populate_record(NULL::rota.open_jobs, to_jsonb(ended)), NULL) AS done"
            )
            await conn.execute("SELECT rota.hand_over($1, $2, NULL)", first, await add_in_sql(conn, "b"))
        assert await conn.fetchval("SELECT array_agg(job_id) FROM rota.messages") == [first]


@pytest.mark.parametrize("scope", ["forever", "throttle"])
async def test_the_migration_gives_a_key_the_tenant_of_its_job(connect, scope):
    migration = (files("rota") / "schema/migrations/0110_safe_defaults_rows.sql").read_text()
    (update,) = re.findall(rf"UPDATE [^;]*{scope}_keys[^;]*", migration.replace(':"schema"', "rota"))
    for tenant in ("a", None):
        async with connect() as conn:
            await conn.execute(f"DELETE FROM rota.{scope}_keys")
            await add_in_sql(conn, tenant, scope)
            expected = await conn.fetch(f"SELECT * FROM rota.{scope}_keys")
            await conn.execute(f"UPDATE rota.{scope}_keys SET has_owner = false, tenant = NULL, shared_call = NULL")
            await conn.execute(update)
            assert await conn.fetch(f"SELECT * FROM rota.{scope}_keys") == expected
