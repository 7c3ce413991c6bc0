"""Workflows and schedules continue when a deploy or a rollback changes the name or the arguments of a task."""

from contextlib import AsyncExitStack
from dataclasses import dataclass, make_dataclass
from random import Random

import pydantic
import pytest

import rota
from rota.cli.doctor_code import check_code, code_of
from rota.model.ids import Holder
from rota.queue.fleet.declared_kinds import declared_kinds
from rota.queue.fleet.servers import Server
from rota.queue.io.store import Store
from rota.queue.pause import PauseScope
from rota.testing import drain
from rota.worker.io.registration import Registration


@pytest.fixture
async def apps(migrated_dsn):
    async with AsyncExitStack() as stack:
        yield [await stack.enter_async_context(rota.App(dsn=migrated_dsn)) for _ in range(2)]


def to_amount(arguments):
    return {"amount": arguments["euros"]}


def declare(old, new):
    """Returns the tasks of each version: one is renamed, one is upgraded, and one is both."""

    def with_euros():
        async def task(euros: int):
            return euros

        return task

    def with_amount():
        async def task(amount: int):
            return amount

        return task

    return (
        [old.task(with_euros(), name=name) for name in ("bill", "convert", "pay")],
        [
            new.task(with_euros(), name="charge", aliases=["older", "bill"]),
            new.task(with_amount(), name="convert", upgrade=to_amount),
            new.task(with_amount(), name="settle", aliases=["pay"], upgrade=to_amount),
        ],
    )


@pytest.mark.parametrize("change", ["deploy", "deploy over 0.7.0", "rollback"])
async def test_a_workflow_continues_without_enqueueing_again(apps, migrated_dsn, psql, change):
    def workflow(app, tasks):
        async def flow():
            ctx = rota.current()
            jobs = [await task.aenqueue(1) for task in tasks]
            jobs += [await ctx.spawn(f"child-{number}", task.new(2)) for number, task in enumerate(tasks)]
            jobs += [await task.aenqueue(amount) for task in tasks for amount in (3, 4)]
            jobs += (await app.enqueue_batch([task.new(5) for task in tasks], then=tasks[0].new(6))).jobs
            keyed = tasks[0].using(dedupe=rota.forever_key("once"))
            holder = await keyed.aenqueue(7)
            duplicates = [await keyed.aenqueue(7), await ctx.spawn("duplicate", keyed.new(7))]
            # The former code cannot know that the holder of the key has a name of its own task.
            jobs += [holder, *(one.id if change == "rollback" else one for one in duplicates)]
            await ctx.wait("go")
            return await ctx.join("all", jobs)

        return flow

    (old, new), (former, current) = apps, declare(*apps)
    old.task(workflow(old, former), name="flow")
    new.task(workflow(new, current), name="flow", aliases=["journey"])
    first, second = (new, old) if change == "rollback" else (old, new)
    job = await first.enqueue("flow")
    await drain(first)
    if change == "deploy over 0.7.0":
        psql(migrated_dsn, "UPDATE rota.recorded_calls SET former_digests = NULL, outlines = NULL, version = NULL")
    await second.signal(job, "go")
    await drain(second)
    assert await second.result(job, timeout_s=0) == [1, 1, 1, 2, 2, 2, 3, 4, 3, 4, 3, 4, 5, 5, 5, 7, 7, 7]
    assert psql(migrated_dsn, "SELECT count(*) FROM rota.jobs") == "18"


async def test_a_replay_with_other_work_is_still_refused(apps):
    (old, new), (former, current) = apps, declare(*apps)
    runs = {
        "renamed, other arguments": [former[0].new(1), current[0].new(2)],
        "upgraded, another task": [former[0].new(1), current[1].new(1)],
        "same version, other arguments": [current[1].new(1), current[1].new(2)],
    }

    def workflow(index):
        async def flow(case: str):
            await rota.current().step("first", lambda: None)
            await (new if index or case.startswith("same") else old).enqueue(runs[case][index])
            await rota.current().wait("go")

        return flow

    flow = old.task(workflow(0), name="flow")
    new.task(workflow(1), name="journey", aliases=["flow"], max_tries=1)
    jobs = [await flow.aenqueue(case) for case in runs]
    await drain(old)
    for job in jobs:
        await new.signal(job, "go")
    await drain(new)
    for job in jobs:
        assert "does not match" in (await new.status(job)).error


async def worker_of(app):
    """Returns the registration of a worker, which maintains the schedules."""
    kinds = [handler.kind for handler in app._handlers.values()]
    holder = Holder(f"worker-{id(app)}")
    server = Server(holder, "host", 1, rota.__version__, "all", {kind.name: 1 for kind in kinds}, app._passes)
    store = Store(await app._database(), holder=holder)
    return Registration(store, server, random=Random(1), declared=declared_kinds(kinds, table={}))


async def test_a_schedule_has_one_run_and_keeps_its_time_and_its_pause(apps, migrated_dsn, psql):
    old, new = apps
    old.every(3600)(old.task(lambda: None, name="purge"))
    new.every(3600)(new.task(lambda: None, name="clean", aliases=["purge"]))
    store, former, current = await old._store(), await worker_of(old), await worker_of(new)

    async def refresh(*workers):
        for worker in workers:
            await worker.refresh({}, now=True)
        runs = psql(migrated_dsn, "SELECT kind FROM rota.open_jobs").split()
        rows = [row for row in await store.passes() if row.removed_at is None]
        assert [row.name for row in rows] == runs
        return [(row.name, row.open_run_after, row.paused) for row in rows]

    ((_, due_at, _),) = await refresh(former)
    assert await refresh(current, former, current) == [("purge", due_at, False)]
    await store.pause(PauseScope.KIND, "purge", paused_by="ada")
    await former.leave()
    psql(migrated_dsn, "UPDATE rota.open_jobs SET tries = 1")
    assert await refresh(current, current, current) == [("purge", due_at, True)], "a started run ends first"
    psql(migrated_dsn, "UPDATE rota.open_jobs SET tries = 0; UPDATE rota.passes SET missing_since = NULL")
    assert await refresh(current) == [("clean", due_at, True)]

    assert await refresh(former) == [("clean", due_at, True)], "the pause goes first"
    assert await refresh(former, current, former) == [("purge", due_at, True)]
    assert [pause.name for pause in await store.pauses()] == ["purge"]


async def test_the_former_name_gets_the_schedule_even_if_the_new_one_came_first(apps, migrated_dsn, psql):
    old, new = apps
    old.cron("0 3 * * *")(old.task(lambda: None, name="purge"))
    new.cron("0 3 * * *")(new.task(lambda: None, name="clean", aliases=["purge"]))
    former, current = await worker_of(old), await worker_of(new)
    for worker in (current, former, current, former):
        await worker.refresh({}, now=True)
    assert psql(migrated_dsn, "SELECT kind FROM rota.open_jobs") == "purge"

    await former.leave()
    await (await old._store()).run_pass("purge")
    await drain(new)
    assert psql(migrated_dsn, "SELECT count(*) FROM rota.open_jobs") == "1", "a run under the alias adds the next"


async def problems(app):
    return {check.words.partition(" (")[0] for check in await check_code(app, code_of(app)) if check.level == "problem"}


async def test_the_doctor_names_a_pause_and_an_override_that_a_rename_escapes(apps, migrated_dsn, psql):
    _, new = apps
    declare(*apps)
    new.every(3600)(new.task(lambda: None, name="clean", aliases=["purge"]))
    store = await new._store()
    for name in ("bill", "pay", "settle", "purge"):
        await store.pause(PauseScope.KIND, name, paused_by="ada")
    psql(migrated_dsn, "INSERT INTO rota.limit_overrides (kind, fleet_limit, set_by) VALUES ('pay', 1, 'ada')")
    assert await problems(new) == {
        "bill is paused, which does not apply to its new name charge",
        "pay has overridden limits, which does not apply to its new name settle",
    }


@dataclass
class Line:
    cents: int


class Order(pydantic.BaseModel):
    cents: int


async def test_the_doctor_finds_a_new_required_field_in_a_step_result(apps, monkeypatch):
    app, _ = apps
    steps = {
        "declared": (lambda: Line(1), Line),
        "in_list": (lambda: [Line(1)], list[Line] | None),
        "dataclass": (lambda: Line(1), None),
        "model": (lambda: Order(cents=1), None),
        "in_dict": (lambda: {"order": Order(cents=1)}, None),
    }

    def workflow(function, declared):
        async def flow():
            await rota.current().step("first", function, type=declared)
            await rota.current().wait("never")

        return flow

    for name, step in steps.items():
        await app.task(workflow(*step), name=name).aenqueue()
    await drain(app)
    assert await problems(app) == set()

    def add_field(*default):
        line = make_dataclass("Line", [("cents", int), ("tax", int, *default)], module=__name__)
        order = pydantic.create_model("Order", cents=int, tax=(int, *(default or [...])), __module__=__name__)
        monkeypatch.setitem(globals(), "Line", line)
        monkeypatch.setitem(globals(), "Order", order)

    add_field(0)
    assert await problems(app) == set()
    add_field()
    found = await problems(app)
    assert {words.split()[4] for words in found if words.endswith("the field tax is missing")} == steps.keys(), found
