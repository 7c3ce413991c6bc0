"""The pauses and limits of an inherited tenant."""

from dataclasses import replace
from uuid import uuid4

import pytest
from msgspec import structs

import rota
from rota.queue.conditions import Conditions
from rota.queue.job import ClaimRequest, NewJob
from rota.queue.limits import Limits
from rota.queue.new_job import inheriting
from rota.queue.pause import PauseScope


async def test_a_job_with_an_inherited_tenant_is_stored_and_checked_like_any_other(queue):
    job = NewJob("work", "[1]", 2, "a", delay_s=3, max_tries=4, trace="t", parent_id=uuid4(), timeout_s=5)
    heir = structs.replace(job, _tenant_from=uuid4())
    plain, inherited = [await queue.row((await queue.call("enqueue", one, now=queue.now)).id) for one in (job, heir)]
    assert replace(inherited, id=plain.id, now=plain.now) == plain
    for invalid in ({"max_tries": 0}, {"timeout_s": 0}):
        with pytest.raises(rota.EnqueueError, match="job 2 of this enqueue"):
            await queue.enqueue_many([heir, structs.replace(heir, **invalid)])


async def claim(queue, limits):
    await queue.call("admit", now=queue.now)
    method = "claim" if limits == Limits() else "claim_turns"
    return await queue.call(method, [ClaimRequest("work", 10, 300, 3, limits=limits)], holder="worker", now=queue.now)


@pytest.mark.parametrize("limits", [Limits(), Limits(fleet=9), Limits(tenant=2)])
@pytest.mark.parametrize("conditions", [None, Conditions(limit_key="shop", key_concurrency=9)])
async def test_a_pause_lets_only_the_heirs_of_its_job_pass(queue, limits, conditions):
    await queue.enqueue_many([NewJob("work", tenant="a")] * 2)
    pausing, other = await claim(queue, limits)
    job = NewJob("work", conditions=conditions)
    heir, *_ = await queue.enqueue_many([inheriting(job, pausing), inheriting(job, other), NewJob("work", tenant="a")])
    for options in ({}, {"by_job": pausing.id, "for_s": 60}):
        await queue.call("pause", PauseScope.TENANT, "a", now=queue.now, paused_by="test", **options)
        assert await claim(queue, limits) == []
    await queue.call("pause", PauseScope.TENANT, "a", now=queue.now, paused_by="test", by_job=pausing.id)
    for _generation in range(3):
        (running,) = await claim(queue, limits)
        assert (running.id, running.tenant) == (heir.id, "a")
        heir = await queue.enqueue(inheriting(job, running))
    await queue.call("resume", PauseScope.TENANT, "a")
    await queue.call("pause", PauseScope.TENANT, "a", now=queue.now, paused_by="operator")
    assert await claim(queue, limits) == []


async def test_a_tenant_exceeds_its_limit_only_while_all_its_jobs_wait(queue):
    limits = Limits(tenant=2)
    await queue.enqueue_many([NewJob("work", tenant="a")] * 3)
    children = []
    for parent in await claim(queue, limits):
        assert await claim(queue, limits) == []
        children.append((await queue.enqueue(inheriting(NewJob("work"), parent))).id)
        await queue.call("await_result", parent.id, children[-1])
    (child,) = await claim(queue, limits)
    assert child.id in children
    assert await claim(queue, limits) == []
