"""Jobs that tenants share through a key, and the pauses and limits of an inherited tenant."""

import json
from collections import defaultdict
from dataclasses import replace
from random import Random
from uuid import uuid4

import pytest
from msgspec import structs

import rota
from rota.queue.conditions import Conditions
from rota.queue.job import ClaimRequest, NewJob, OnDuplicate
from rota.queue.limits import Limits
from rota.queue.new_job import inheriting
from rota.queue.pause import PauseScope

KEYS = [
    rota.open_key,
    rota.queued_key,
    rota.forever_key,
    rota.merge_key,
    rota.replace_key,
    lambda key: rota.debounce_key(key, wait_s=5),
    lambda key: rota.throttle_key(key, window_s=60),
]


async def enqueue_somehow(queue, job, random):
    match random.randrange(5):
        case 0:
            return (await queue.enqueue_many([NewJob("other"), job]))[1]
        case 1:
            return (await queue.enqueue_many([job, job]))[0]
        case 2:
            job = structs.replace(job, after=(await queue.add(),))
        case 3:
            job = structs.replace(job, conditions=Conditions(order_key="line"))
    return await queue.enqueue(job)


@pytest.mark.parametrize("seed", range(3))
async def test_a_job_keeps_its_tenant_unless_it_is_shared(queue, seed):
    random, sources = Random(seed), defaultdict(list)
    for number in range(150):
        tenant, kinds = random.choice(["a", "a", "b", None]), [KEYS[number // 3 % 7]] * 20 + KEYS
        job = NewJob(
            "work",
            json.dumps([tenant]),
            tenant=tenant,
            dedupe=random.choice(kinds)(str(number // 3)),
            _tenant_from=tenant and random.choice([None, uuid4()]),
        )
        sources[(await enqueue_somehow(queue, job, random)).id].append(job)
    for job_id, (first, *later) in sources.items():
        row, others = await queue.row(job_id), [job for job in later if job.tenant != first.tenant]
        assert row.tenant is None or set(json.loads(row.payload)) == {row.tenant}
        is_shared = any(
            job.dedupe.twin is not OnDuplicate.KEEP or (job.tenant and first._tenant_from) for job in others
        )
        assert row.tenant == (None if is_shared else first.tenant), (first, later)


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
