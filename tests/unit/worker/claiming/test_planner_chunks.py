"""The planner's decisions for chunk tasks."""

import pytest
from msgspec import structs

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimRequest, NewJob, as_chunk
from rota.queue.limits import Chunking
from rota.queue.pause import NOTHING_PAUSED
from rota.worker.claiming.events import (
    Admit,
    ChunkRipens,
    Claim,
    Disown,
    Failed,
    GiveBack,
    Notified,
    Polled,
    Relay,
    Replied,
    TimerFired,
    Written,
)
from rota.worker.claiming.offers import STANDBY_S
from rota.worker.claiming.prefetch import SAMPLE_RUNS
from tests.unit.worker.claiming.test_planner import Worker, types

CHUNKING = Chunking(100, 5.0)


def resting(*, limit=10):
    worker = Worker([KindSettings("a", limit=limit, chunking=CHUNKING)])
    worker.after()
    return worker


def test_each_chunk_task_has_a_claim_of_its_own():
    kinds = [KindSettings("a", chunking=CHUNKING), KindSettings("b"), KindSettings("c", chunking=CHUNKING)]
    claims = [[(one.kind, one.chunking) for one in claim.requests] for claim in Worker(kinds).after()[:3]]
    assert claims == [[("b", None)], [("a", CHUNKING)], [("c", CHUNKING)]]


@pytest.mark.parametrize("earlier_reply_s", [1.0, 9.0])
def test_worker_claims_again_when_the_last_reply_says(earlier_reply_s):
    worker = resting()
    assert worker.after(ChunkRipens("a", earlier_reply_s), ChunkRipens("a", 3.0)) == []
    assert worker.after(now=2.9) == []
    assert worker.planner.wake_at == 3.0
    assert types(worker.after(now=3.0)) == [Claim]
    assert worker.after(now=10.0) == []


@pytest.mark.parametrize(("wasted_s", "rest_s"), [(0.01, 0.04), (3.0, 0.25)])
def test_new_jobs_cause_no_stream_of_claims_while_their_chunk_fills(wasted_s, rest_s):
    worker = resting()
    assert worker.after(ChunkRipens("a", 5.0, wasted_s), Notified(["a"])) == []
    assert worker.after(Notified(["a"]), now=0.9 * rest_s) == []
    assert types(worker.after(now=rest_s)) == [Claim]


def test_claim_that_was_cut_short_is_repeated_at_once():
    planner = resting().planner
    planner.handle(Notified(["a"]), 0.0)
    assert isinstance(planner.next(0.0), Claim)
    planner.handle(ChunkRipens("a", 0.0), 0.0)
    planner.handle(Replied([]), 0.0)
    assert isinstance(planner.next(0.0), Claim)


def test_standby_claims_waiting_jobs_itself_and_passes_them_on_only_if_it_is_full():
    worker = resting(limit=1)
    worker.add("a", [0])
    for now, commands in [(0.0, []), (1.0, [Relay(["a"])])]:
        worker.planner.handle(Notified(["a"], "standby"), now)
        assert worker.planner.handle(TimerFired(), now + STANDBY_S) == commands
        worker.after(now=now + STANDBY_S)
        assert len(worker.started) == 1


def test_every_job_of_a_chunk_counts_for_keys_and_for_muting():
    worker = resting()
    worker.store.enqueue_many([NewJob("a")] * 2)
    planner = worker.planner
    planner.handle(Notified(["a"]), 0.0)
    first, second = worker.store.claim(planner.next(0.0).requests, holder="here")
    planner.handle(Replied([as_chunk([first, structs.replace(second, _key_stage="admitted")])]), 0.0)
    assert planner.muting.claimed["a"] == 2
    assert planner.handle(Written(["a"]), 0.0) == [Admit(urgent=True)]


def prefetching():
    """Returns a planner that has a prefetched chunk, with its two jobs."""
    worker = resting(limit=1)
    worker.add("a", [0])
    worker.after(Notified(["a"]))
    worker.store.enqueue_many([NewJob("a")] * 2)
    jobs = worker.store.claim([ClaimRequest("a", 2, 60, 3)], holder="here")
    worker.planner.slots.held.add_prefetched("a", [as_chunk(jobs)], sent_at=0.0, now=0.0)
    return worker.planner, jobs


def test_prefetched_chunk_goes_back_if_any_of_its_jobs_is_cancelled():
    planner, jobs = prefetching()
    assert planner.handle(Polled(NOTHING_PAUSED, [jobs[1].id]), 0.0) == [GiveBack([as_chunk(jobs)])]


def test_failed_claim_disowns_no_job_of_a_prefetched_chunk():
    planner, jobs = prefetching()
    planner.handle(Failed(), 0.0)
    assert planner.next(0.0) == Disown([job.id for job in jobs])


def test_claim_that_only_prefetches_asks_for_chunks():
    prefetcher = resting(limit=2).planner.prefetcher
    for now in 0.0, 0.01:
        prefetcher.record_ends("a", SAMPLE_RUNS, now=now)
    (request,) = prefetcher.extend([], among=["a"], now=0.01)
    assert (request.free, request.prefetch > 0, request.chunking) == (0, True, CHUNKING)
