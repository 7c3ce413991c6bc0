"""Jobs that wait for each other through keys and results are reported, and the advice frees them."""

import asyncio
import re
from uuid import UUID

import pytest

import rota
from rota.queue.conditions import Conditions
from rota.queue.fleet.handler_waits import HandlerWait
from rota.queue.io.overrides import set_override
from rota.queue.limits import Override
from tests.integration.console.running_worker import working
from tests.integration.console.sites import eventually
from tests.integration.queue.test_waiting_jobs import codes, doctor, why
from tests.integration.waiting import HOLDER, jobs  # noqa: F401 - a fixture

# ruff: noqa: F811

ORDERED = Conditions(order_key="account")
TWO = Conditions(limit_key="shop", key_concurrency=2)


async def start(jobs, conditions):
    await jobs.add(conditions=conditions)
    await jobs.store.admit()
    return await jobs.claim("order")


async def cycles(jobs):
    await jobs.store.admit()
    return [(level, words) for level, words in await doctor(jobs) if "each other" in words]


async def cancel_as_advised(jobs, words):
    await jobs.store.cancel([UUID(one) for one in words.partition("rota jobs cancel ")[2].split()])


async def report(jobs, awaited):
    await jobs.serve("order", "part")
    waits = [HandlerWait(run.id, run.lease.epoch, ids, may_end=False) for run, ids in awaited.items()]
    await jobs.store.report_waits(HOLDER, waits)


async def test_a_workflow_joins_a_grandchild_behind_it_in_its_order_key(jobs):
    parent = await start(jobs, ORDERED)
    await parent.join("child", [await parent.spawn("spawn")])
    await parent.suspend("child")
    child = await jobs.claim("part")
    grandchild = await child.spawn("spawn", conditions=ORDERED)
    behind = await jobs.add(conditions=ORDERED)
    assert not await cycles(jobs)
    await child.join("grandchild", [grandchild])
    await child.suspend("grandchild")
    ((level, words),) = await cycles(jobs)
    assert level == "problem"
    assert f"{parent.id} → {child.id} → {grandchild} → {parent.id}; the order key account is held by" in words
    for job_id in (parent.id, child.id, grandchild, behind):
        gates = await why(jobs, job_id)
        assert gates[0].words.startswith("It depends on" if job_id == behind else "It is one of")
        assert not re.search(r"\d{5} d\b|9999-01", str(gates))
    await cancel_as_advised(jobs, words)
    assert not await cycles(jobs)
    assert (await jobs.claim("part")).id == grandchild


async def test_a_cycle_passes_through_after_and_several_keys(jobs):
    first, second = await start(jobs, ORDERED), await start(jobs, mutex := Conditions(limit_key="m", key_concurrency=1))
    after = await jobs.add("part", after=(await jobs.add("part", conditions=mutex),))
    await first.join("after", [after])
    await first.suspend("after")
    assert not await cycles(jobs)
    await report(jobs, {second: [await jobs.add("part", conditions=ORDERED, delay_s=3600)]})
    ((_, words),) = await cycles(jobs)
    assert f"key m is used up by {second.id}; the order key account is held by {first.id}" in words


async def test_a_concurrency_is_a_cycle_only_when_all_its_jobs_wait(jobs):
    first, second = await start(jobs, TWO), await start(jobs, TWO)
    child, free = await jobs.add("part", conditions=TWO), await jobs.add("part")
    for others in ({}, {second: [free]}, {second: [child, free]}):
        await report(jobs, {first: [child], **others})
        assert not await cycles(jobs)
        assert "cycle" not in await codes(jobs, child)
    await report(jobs, {first: [child], second: [child]})
    ((_, words),) = await cycles(jobs)
    assert f"used up by {first.id}, {second.id}" in words and "rota keys limit shop --concurrency 3" in words
    assert await codes(jobs, second.id) == ["cycle", "running"]
    await second.suspend()
    assert not await cycles(jobs)


@pytest.mark.parametrize(("other", "levels"), [("timer", ["note"]), ("healthy", [])])
async def test_another_wait_may_end_a_cycle(jobs, other, levels):
    run = await start(jobs, ORDERED)
    await run.join("behind", [await jobs.add(conditions=ORDERED)])
    await (run.sleep(other, 60) if other == "timer" else run.join(other, [await jobs.add()]))
    await run.suspend("behind", other)
    assert [level for level, _ in await cycles(jobs)] == levels


async def test_a_worker_reports_results_streams_and_polled_batches(jobs):
    app = rota.App(dsn=jobs.dsn)
    mutex = rota.KeyLimit("mutex", concurrency=1)

    @app.task
    def child() -> None: ...

    @app.task
    def in_thread() -> None:
        app.sync.result(child.using(key_limit=mutex).enqueue())

    @app.task
    async def reads() -> None:
        async for _ in app.stream(child.using(order_key="reads").enqueue()):
            pass

    @app.task
    async def polls() -> None:
        async with app.batch() as batch:
            batch.add(child, order_key="polls")
        while (await app.batch_status(batch.id)).open:
            await asyncio.sleep(0.1)

    async def three_cycles():
        return len(await cycles(jobs)) == 3

    async with app, working(app):
        keys = {in_thread: {"key_limit": mutex}, reads: {"order_key": "reads"}, polls: {"order_key": "polls"}}
        for task, key in keys.items():
            task.using(**key).enqueue()
        await eventually(three_cycles)
        found = await cycles(jobs)
        assert [level for level, _ in found] == ["problem", "problem", "note"]
        for _, words in found:
            await cancel_as_advised(jobs, words)
        for key in keys.values():
            await app.result(child.using(**key).enqueue(), timeout_s=60)
        await eventually(lambda: jobs.database.fetch("SELECT FROM rota.servers WHERE handler_waits IS NULL"))


async def test_a_job_ahead_with_a_lower_limit_closes_a_cycle(jobs):
    run = await start(jobs, TWO)
    ahead = await jobs.add(conditions=Conditions(limit_key="shop", key_concurrency=1))
    await report(jobs, {run: [child := await jobs.add("part", conditions=TWO)]})
    ((_, words),) = await cycles(jobs)
    assert "rota keys limit shop --concurrency 2" in words
    assert f"Job {ahead} is first in line, and has a lower limit." in (await why(jobs, child))[1].details
    await jobs.store.set_key_limit(rota.KeyLimit("shop", concurrency=2))
    assert not await cycles(jobs)


async def test_why_names_a_hold_and_the_limit_of_the_kind_of_a_parked_job(jobs):
    await jobs.serve("order")
    run = await start(jobs, TWO)
    await set_override(jobs.database, "order", Override(fleet=1), set_by="test")
    await jobs.store.hold_key("shop", for_s=600, by_job=run.id)
    parked = await jobs.add(conditions=TWO)
    await jobs.store.admit()
    key, fleet = await why(jobs, parked)
    assert key.details[0].startswith(f"Job {run.id} holds the key back") and fleet.code == "fleet_limit"
