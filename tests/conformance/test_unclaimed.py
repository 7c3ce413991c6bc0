"""Counting the unclaimed jobs that are ahead of a job."""

from collections.abc import Sequence

from rota.model.ids import JobId
from tests.conformance.queues import UNKNOWN_ID, Queue


async def unclaimed(queue: Queue, job_id: JobId, kinds: Sequence[str] = ("film", "clip")) -> int:
    return sum((await queue.call("unclaimed", job_id, kinds=kinds, now=queue.now)).values())


async def test_queued_job_is_behind_higher_priorities_and_older_jobs(queue: Queue) -> None:
    first = await queue.add("film")
    queue.advance(1)
    clip = await queue.add("clip")
    last = await queue.add("film")
    urgent = await queue.add("clip", priority=5)
    await queue.add("other", priority=9)
    await queue.add("film", priority=9, run_after=queue.at(60))
    assert [await unclaimed(queue, job_id) for job_id in (urgent, first, clip, last)] == [0, 1, 2, 3]
    by_kind = await queue.call("unclaimed", last, kinds=["film", "clip", "other"], now=queue.now)
    assert by_kind == {"film": 1, "clip": 2, "other": 1}
    assert await unclaimed(queue, last, ["film"]) == 1
    assert await unclaimed(queue, last, []) == 0


async def test_claimed_job_is_only_behind_higher_priorities(queue: Queue) -> None:
    """Its call already waits at the exec server, so later calls of the same priority queue behind it."""
    old = await queue.add("film")
    mine = await queue.add("film", priority=3)
    await queue.claim_one(mine, kind="film")
    assert await unclaimed(queue, mine) == 0
    await queue.add("clip", priority=3)
    await queue.add("clip", priority=4)
    assert await unclaimed(queue, mine) == 1, "the one that is more urgent"
    assert await unclaimed(queue, old) == 2, "what was claimed is counted elsewhere"


async def test_unclaimed_above_counts_higher_priorities(queue: Queue) -> None:
    for priority in (2, 3, 4, 5):
        await queue.add("film", priority=priority)
    await queue.add("clip", priority=4)
    await queue.add("other", priority=9)
    await queue.add("film", priority=9, run_after=queue.at(60))
    claimed = await queue.add("clip", priority=8)
    await queue.claim_one(claimed, kind="clip")
    counts = [
        await queue.call("unclaimed_above", priority, kinds=kinds, now=queue.now)
        for priority, kinds in ((3, ["film", "clip"]), (3, ["film"]), (9, ["film"]), (-1, []))
    ]
    assert counts == [3, 2, 0, 0]


async def test_unknown_job_has_nothing_ahead(queue: Queue) -> None:
    await queue.add("film", priority=9)
    assert await unclaimed(queue, UNKNOWN_ID) == 0
