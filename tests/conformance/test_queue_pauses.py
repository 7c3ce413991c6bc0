"""Pausing a queue, and moving jobs between queues."""

import pytest
import pytest_asyncio
from msgspec import structs

from rota.queue.conditions import Conditions
from rota.queue.fleet.declared_kinds import DeclaredKind
from rota.queue.fleet.servers import Server
from rota.queue.limits import Limits
from rota.queue.pause import Pause, PauseScope
from tests.conformance.queues import HOLDER, claim_request
from tests.conformance.test_pauses import pause, pauses, resume

QUEUE = PauseScope.QUEUE


@pytest_asyncio.fixture(autouse=True, loop_scope="module")
async def _roles(queue):
    declared = {"work": DeclaredKind(["media", "video"], {}), "mail": DeclaredKind(["default"], {})}
    server = Server(HOLDER, "here", 1, "1", "all", kinds={}, passes={})
    await queue.call("serve", server, running={}, declared=declared, now=queue.now)


async def claimed(queue, method, limits):
    requests = [structs.replace(claim_request(kind, free=20), limits=limits) for kind in ("mail", "work")]
    if method == "claim_shared":
        jobs = (await queue.call(method, requests, places=40, holder=HOLDER, now=queue.now)).jobs
    else:
        jobs = await queue.call(method, requests, holder=HOLDER, now=queue.now)
    return {job.id for job in jobs}


@pytest.mark.parametrize(
    ("method", "limits"),
    [
        ("claim", Limits()),
        ("claim_shared", Limits()),
        ("claim_turns", Limits(fleet=50)),
        ("claim_turns", Limits(fair=True)),
    ],
)
async def test_a_pause_holds_the_jobs_that_name_the_queue_or_have_its_role(queue, method, limits):
    held, free = set(), set()
    for tenant in (None, "acme"):
        held.add(await queue.add("work", tenant=tenant))
        held.add(await queue.add("mail", tenant=tenant, conditions=Conditions(queue="video")))
        free.add(await queue.add("work", tenant=tenant, conditions=Conditions(queue="urgent")))
        free.add(await queue.add("mail", tenant=tenant))
    await pause(queue, QUEUE, "video")
    assert await claimed(queue, method, limits) == free
    assert (await queue.poll("work", "mail")).next_due_s is None
    await resume(queue, QUEUE, "video")
    assert await claimed(queue, method, limits) == held


async def test_a_queue_pause_is_listed_replaced_and_ends_in_time(queue):
    job_id = await queue.add()
    began = queue.now
    await pause(queue, QUEUE, "media")
    queue.advance(1)
    await pause(queue, QUEUE, "media", note="Disk full", for_s=60.0)
    assert await resume(queue, PauseScope.KIND, "media") is None
    assert await pauses(queue) == [Pause(QUEUE, "media", "Disk full", "me", began, queue.at(60))]
    assert (await queue.poll()).paused == ("queue:media",)
    assert await queue.claim() == []
    queue.advance(60)
    await queue.claim_one(job_id)
    assert await resume(queue, QUEUE, "media") is None


async def test_a_moved_job_follows_the_pause_of_its_new_queue(queue):
    leaves, enters = await queue.add(), await queue.add(conditions=Conditions(queue="urgent"))
    await pause(queue, QUEUE, "video")
    await queue.move(leaves, queue="urgent")
    await queue.move(leaves, priority=1)
    await queue.move(enters, queue="video")
    assert [job.id for job in await queue.claim(free=5)] == [leaves]
