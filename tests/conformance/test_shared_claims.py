"""A claim divides a worker's free places among the kinds that compete for them."""

from random import Random

from rota.queue.claims.claim_cursor import ClaimCursor
from rota.queue.job import ClaimRequest, NewJob, SharedClaim
from rota.queue.limits import Limits, Rate
from tests.conformance.queues import HOLDER, Queue


def ask(kind, free=10, **options):
    return ClaimRequest(kind, free, 300.0, 3, **options)


async def fill(queue, **priorities):
    for kind, values in priorities.items():
        for priority in values:
            await queue.add(kind, priority=priority)


async def claim(queue, places, *requests, marks=()):
    return await queue.call("claim_shared", requests, places=places, holder=HOLDER, marks=marks, now=queue.now)


def taken(claimed):
    return [f"{job.kind}{job.priority}" for job in claimed.jobs]


async def test_places_go_by_priority_then_running_jobs_then_position(queue):
    await fill(queue, a=[0] * 5, b=[0] * 5, c=[0] * 5, d=[1] * 5)
    claimed = await claim(queue, 6, ask("c", running=2), ask("b", running=2), ask("a"), ask("d", 2, running=9))
    assert claimed.shares == {"d": 2, "a": 2, "b": 1, "c": 1}
    assert taken(claimed) == ["d1", "d1", "a0", "a0", "b0", "c0"]
    assert taken(await claim(queue, 1, ask("b"), ask("a"), ask("c"))) == ["b0"]


async def test_priorities_are_reported_without_a_place(queue):
    await fill(queue, a=[3, 1], b=[9], c=[-2])
    await queue.add("a", priority=8, delay_s=100)
    claimed = await claim(queue, 0, ask("a"), ask("b", ceiling=4), ask("c", lowest=0), ask("empty"))
    assert claimed == SharedClaim([], {}, {"a": 3, "b": 4, "c": -2})
    assert await claim(queue, 5) == SharedClaim([], {}, {})


async def test_later_jobs_of_a_kind_do_not_overtake_another_kind(queue):
    await fill(queue, a=[9, 5, 1], b=[5])
    claimed = await claim(queue, 3, ask("a", prefetch=5), ask("b"))
    assert (taken(claimed), claimed.shares) == (["a9", "a5"], {"a": 3})


async def test_a_rival_gets_nothing_and_is_not_overtaken(queue):
    await fill(queue, a=[5, 4], b=[4], rival=[5])
    claimed = await claim(queue, 9, ask("a", 2), ask("b"), ask("rival", 0))
    assert (taken(claimed), claimed.shares) == (["a5"], {"a": 2})


async def test_jobs_beyond_the_share_are_prefetched(queue):
    await fill(queue, a=[0] * 5, b=[0] * 5)
    claimed = await claim(queue, 1, ask("a", prefetch=2), ask("b", prefetch=1))
    assert (taken(claimed), claimed.shares) == (["a0", "a0", "a0", "b0"], {"a": 1})
    queue.advance(301)
    await queue.sweep()
    assert [job.tries for job in await queue.claim(ask("a", 3), ask("b", 1))] == [2, 1, 1, 1]


async def test_each_kind_keeps_its_limits_lease_and_tries(queue):
    await fill(queue, c=[0] * 3, b=[0] * 3, a=[0] * 3)
    rated = ClaimRequest("b", 3, 20.0, 5, limits=Limits(rate=Rate(2, 60)))
    claimed = await claim(queue, 9, ask("c", limits=Limits(fleet=1)), rated, ClaimRequest("a", 3, 10.0, 7))
    assert [(job.kind, job.max_tries) for job in claimed.jobs] == [("c", 3)] + [("b", 5)] * 2 + [("a", 7)] * 3
    for kind in "ab":
        queue.advance(11)
        assert {swept.kind for swept in await queue.sweep()} == {kind}


async def test_a_cursor_applies_to_its_own_kind_and_tenant(queue):
    old = [("a", None), ("b", None), ("fair", None), ("fair", "x"), ("fair", "y"), ("fair", "z")]
    await queue.enqueue_many([NewJob(kind, tenant=tenant, run_after=queue.at(-100)) for kind, tenant in old])
    marks = [
        ClaimCursor(kind, 0, age_s=1.0, tenant=tenant) for kind, tenant in [("fair", "y"), ("fair", ""), ("a", "")]
    ]
    claimed = await claim(queue, 2, ask("a"), ask("b"), ask("fair", limits=Limits(fair=True), after="x"), marks=marks)
    assert {job.kind: job.tenant for job in claimed.jobs} == {"b": None, "fair": "z"}
    assert claimed.priorities == {"b": 0, "fair": 0}


async def test_random_claims_match_the_memory_store(queue):
    random, model = Random(1), Queue(random=Random(1))
    for _ in range(60):
        jobs = {kind: random.choices([0, 0, 1, 2], k=random.randrange(3)) for kind in random.sample("abcdef", 4)}
        requests = [
            ask(
                kind,
                random.choice([0, 1, 1, 2, 9, 9]),
                running=random.randrange(3),
                prefetch=random.choice([0, 0, 1]),
                lowest=random.choice([None, None, None, 1]),
                ceiling=random.choice([None, None, None, 0]),
                limits=Limits(fleet=12 if kind == "a" else None),
            )
            for kind in random.sample("abcdef", 6)
        ]
        places, results = random.randrange(9), []
        for store in (queue, model):
            await fill(store, **jobs)
            claimed = await claim(store, places, *requests)
            results.append((taken(claimed), claimed.shares, claimed.priorities))
        assert results[0] == results[1]
