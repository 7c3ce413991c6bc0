"""`Store._refill`, which ends jobs, claims the next ones and records their starts in one commit."""

from datetime import timedelta

import pytest

from rota.model.ids import Holder
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimRequest, Conditions, Finish, Outcome, Release, State
from rota.queue.pause import PauseScope
from rota.worker.claiming.events import Claim
from rota.worker.claiming.io.claimer import Claimer
from tests.integration import waiting
from tests.integration.waiting import HOLDER

jobs = waiting.jobs
OTHER = Holder("web:2:bb")
KINDS = (KindSettings("a"), KindSettings("b"), KindSettings("once", at_most_once=True))
any_claim = pytest.mark.parametrize("requested", ["", "a"], ids=["by queue", "by kind"])


async def add(jobs, kind="a", queue="first", **options):
    return await jobs.add(kind, conditions=Conditions(queue=queue), **options)


async def refill(jobs, requested=(), *, kinds=KINDS, lowest=None, **options):
    options = {"places": 20, "holder": HOLDER, "number": 1, "queues": ["first", "another"]} | options
    requests = [ClaimRequest(kind, 20, 300.0, 3, lowest) for kind in requested]
    return await jobs.store._refill(requests, kinds=KindGroups(kinds), **options)


async def one_by_one(jobs, requested=(), **options):
    ids = []
    while claimed := (await refill(jobs, requested, places=1, **options)).jobs:
        (job,) = claimed
        ids.append(job.id)
    return ids


async def columns(jobs, job_id, names):
    (row,) = await jobs.database.fetch(f"SELECT {names} FROM rota.open_jobs WHERE id = $1", job_id)
    return tuple(row)


async def update(jobs, job_id, values):
    await jobs.database.fetch(f"UPDATE rota.open_jobs SET {values} WHERE id = $1", job_id)


async def test_a_claim_by_queue_goes_by_priority_then_queue_then_age(jobs):
    low, later_queue = await add(jobs, priority=-(2**31) + 1), await add(jobs, queue="another")
    older, newer, oldest = await add(jobs, "b"), await add(jobs), await add(jobs)
    await update(jobs, oldest, "run_after = now() - interval '1 hour'")
    high = await add(jobs, queue="another", priority=2**31 - 1)
    for kind, queue in [("unknown", "first"), ("a", "unserved"), ("a", None)]:
        await add(jobs, kind, queue, priority=5)
    assert await one_by_one(jobs) == [high, oldest, older, newer, later_queue, low]


async def test_requests_are_filled_in_order_down_to_their_lowest_priority(jobs):
    last, second, first = await add(jobs), await add(jobs, "b", None), await add(jobs, "b", priority=1)
    await add(jobs, "b", priority=-1)
    assert await one_by_one(jobs, "ba", lowest=0) == [first, second, last]


@any_claim
async def test_future_and_paused_jobs_are_skipped(jobs, requested):
    for options in ({"delay_s": 3600}, {"queue": "another"}, {"tenant": "paused"}):
        await add(jobs, priority=1, **options)
    await jobs.store.pause(PauseScope.QUEUE, "another", paused_by="test")
    await jobs.store.pause(PauseScope.TENANT, "paused", paused_by="test")
    due = await add(jobs, tenant="active")
    assert await one_by_one(jobs, requested) == [due]


async def test_each_kind_gets_its_own_options_whatever_its_name(jobs):
    names = ['say "hi"', "a,b", "back\\slash\\", "{it's}", "NULL", " é ", '\\"']
    kinds = [KindSettings(name, lease_s=100.0 + n % 3, max_tries=2 + n % 3) for n, name in enumerate(names)]
    ids = [await add(jobs, name) for name in names]
    assert await one_by_one(jobs, kinds=kinds) == ids
    stored = [await columns(jobs, job_id, "lease_until - started_at, max_tries, once_epoch") for job_id in ids]
    assert stored == [(timedelta(seconds=kind.lease_s), kind.max_tries, None) for kind in kinds]


@pytest.mark.parametrize("history", ["max_tries = 7", "redeliveries = 2, tries = 2, lease_epoch = 4"])
async def test_the_recorded_start_equals_that_of_record_start(jobs, history):
    for _ in range(2):
        await update(jobs, await add(jobs, "once"), history)
    separate = await jobs.claim("once")
    assert await jobs.store.record_start(separate.lease, once=True)
    (job,) = (await refill(jobs)).jobs
    names = "state, leased_by, lease_epoch, once_epoch, solo_epoch, tries, max_tries, counted"
    assert job._start_recorded
    assert await columns(jobs, job.id, names) == await columns(jobs, separate.id, names)


@pytest.mark.parametrize(("history", "once_epoch"), [("crashes = 1", None), ("once_epoch = 1, lease_epoch = 1", 1)])
async def test_no_start_is_recorded_after_a_crash_or_an_earlier_start(jobs, history, once_epoch):
    await update(jobs, await add(jobs, "once"), history)
    (job,) = (await refill(jobs)).jobs
    assert not job._start_recorded
    assert await columns(jobs, job.id, "once_epoch, start_claim") == (once_epoch, None)


async def test_a_claim_by_kind_records_no_start(jobs):
    await add(jobs, "once")
    (job,) = (await refill(jobs, ["once"])).jobs
    assert (job._start_recorded, *await columns(jobs, job.id, "once_epoch")) == (False, None)


async def test_a_lost_refill_does_not_withdraw_the_start_of_another_workers_job(jobs, monkeypatch):
    await add(jobs, "once")
    claim = Claim([], 1, refill=KindGroups(KINDS))
    earlier, later = (Claimer(jobs.store, holder=HOLDER, queues=["first"]) for _ in range(2))
    (job,) = (await earlier.run(claim)).jobs
    monkeypatch.setattr(jobs.store, "_refill", None)
    with pytest.raises(TypeError):
        await later.run(claim)
    await later.disown()
    assert await columns(jobs, job.id, "once_epoch") == (1,)


async def test_successes_are_written_with_their_results(jobs):
    successes = [Finish((await jobs.start()).lease, Outcome.DONE, result=result) for result in ("[1]", None, '"b"')]
    following = await add(jobs)
    reply = await refill(jobs, successes=successes[::-1])
    assert [job.id for job in reply.jobs] == [following]
    assert set(reply.ended) == {one.lease.job_id for one in successes}
    rows = await jobs.database.fetch("SELECT state, result::text FROM rota.ended_jobs ORDER BY id")
    assert list(map(tuple, rows)) == [("done", one.result) for one in successes]


async def test_a_success_is_left_out_if_its_lease_is_lost_or_it_may_have_to_wait(jobs):
    changes = ["lease_epoch = 2", f"leased_by = '{OTHER}'", "awaited = true", "batch_id = id"]
    plain, locked, released, *changed = runs = [await jobs.start() for _ in range(3 + len(changes))]
    await jobs.store.release([Release(released.lease)])
    for run, change in zip(changed, changes, strict=True):
        await update(jobs, run.id, change)
    async with jobs.database.acquire() as conn, conn.transaction():
        await conn.execute("SELECT FROM rota.open_jobs WHERE id = $1 FOR UPDATE", locked.id)
        reply = await refill(jobs, successes=[Finish(run.lease, Outcome.DONE) for run in runs])
    assert reply.ended == [plain.id]
    assert [run for run in runs if (await jobs.row(run.id)).state is State.DONE] == [plain]


async def test_no_job_overtakes_a_more_urgent_arrival(jobs):
    low, equal = await add(jobs), await add(jobs, priority=5)
    for options in ({"priority": 5}, {"priority": 2}, {"priority": 9, "delay_s": 3600}):
        await add(jobs, "b", **options)
    reply = await refill(jobs, "a", arrivals_s=3600)
    assert ([job.id for job in reply.jobs], reply.arrivals) == ([equal], {"a": 5, "b": 5})
    reply = await refill(jobs, "a", arrivals_s=-1)
    assert ([job.id for job in reply.jobs], reply.arrivals) == ([low], {})


@pytest.mark.parametrize("has_expired", [False, True])
async def test_disown_withdraws_only_the_starts_of_the_lost_claims_and_only_once(jobs, has_expired):
    lost, *others = [await add(jobs, "once") for _ in range(3)]
    for holder, number in [(HOLDER, 1), (HOLDER, 2), (OTHER, 1)]:
        await refill(jobs, places=1, holder=holder, number=number)
    if has_expired:
        await update(jobs, lost, "lease_until = now() - interval '1 second'")
    assert [await jobs.store.disown(HOLDER, known=[], before=None, claims=[1, 3]) for _ in range(2)] == [1, 0]
    await jobs.store.sweep()
    stored = [await columns(jobs, job_id, "state, tries, once_epoch") for job_id in (lost, *others)]
    assert stored == [("queued", 0, None), ("leased", 1, 1), ("leased", 1, 1)]
