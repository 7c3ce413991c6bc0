"""Stored tries, overlap, log records, retention by kind, results, and bulk retries."""

from dataclasses import replace
from datetime import timedelta

import pytest

from rota.model.lease import Lease
from rota.queue.failures import fingerprint, from_message
from rota.queue.history.retention import Rule
from rota.queue.history.tries import LOG_RUNS_KEPT, TRIES_KEPT, LogEntry, OverlapReport, Try, TryEnd
from rota.queue.job import Answer, Finish, Outcome, Release, State, forever_key, open_key, queued_key
from tests.conformance.queues import HOLDER, LEASE_S, OTHER, UNKNOWN_ID, Queue, plain

# Tries


async def test_a_job_that_succeeds_on_its_first_try_has_no_try_history(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.finish_one(await queue.claim_one(job_id))
    assert await queue.tries(job_id) == []


@pytest.mark.parametrize(
    ("outcome", "how", "ended"),
    [
        (Outcome.FAILED, None, TryEnd.FAILED),
        (Outcome.CANCELLED, None, TryEnd.CANCELLED),
        (Outcome.RETRY, None, TryEnd.RETRY),
        (Outcome.RETRY, TryEnd.STOPPED, TryEnd.STOPPED),
        (Outcome.FAILED, TryEnd.FENCED, TryEnd.FENCED),
        (Outcome.CANCELLED, TryEnd.KILLED, TryEnd.KILLED),
    ],
)
async def test_unsuccessful_try_is_stored(queue: Queue, outcome: Outcome, how: TryEnd | None, ended: TryEnd) -> None:
    job_id = await queue.add()
    lease, started_at = await queue.claim_one(job_id), queue.now
    queue.advance(20)
    await queue.renew(lease)
    queue.advance(5)
    await queue.finish_one(lease, outcome, error="why", how=how)
    group = None if outcome is Outcome.CANCELLED else fingerprint("work", from_message(None, "why"))
    assert await queue.tries(job_id) == [
        Try(job_id, 1, HOLDER, started_at, queue.at(-5), queue.now, None, ended, "why", 0.0, fingerprint=group)
    ]


async def test_all_runs_are_stored_for_a_job_that_succeeds_later(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.release_one(await queue.claim_one(job_id))
    await queue.release_one(await queue.claim_one(job_id), how=TryEnd.SNOOZED, reason="closed")
    await queue.release_one(await queue.claim_one(job_id), how=TryEnd.YIELDED)
    await queue.finish_one(await queue.claim_one(job_id), Outcome.RETRY, error="no")
    await queue.finish_one(await queue.claim_one(job_id, holder=OTHER))
    kept = await queue.tries(job_id)
    assert [(one.epoch, one.ended, one.error) for one in kept] == [
        (1, TryEnd.GIVEN_BACK, None),
        (2, TryEnd.SNOOZED, "closed"),
        (3, TryEnd.YIELDED, None),
        (4, TryEnd.RETRY, "no"),
        (5, TryEnd.DONE, None),
    ]
    assert [one.holder for one in kept] == [HOLDER] * 4 + [OTHER]


async def test_finishing_many_jobs_stores_only_the_unsuccessful_tries(queue: Queue) -> None:
    ids = [await queue.add() for _ in range(5)]
    leases = [job.lease for job in await queue.claim()]
    await queue.finish(
        Finish(leases[0], Outcome.DONE),
        Finish(leases[1], Outcome.FAILED, how=TryEnd.KILLED),
        Finish(leases[2], Outcome.RETRY, how=TryEnd.STOPPED),
        Finish(leases[3], Outcome.DONE),
    )
    await queue.release(Release(leases[4], how=TryEnd.YIELDED))
    kept = await queue.tries(*ids)
    assert [(one.job_id, one.ended) for one in kept] == [
        (ids[1], TryEnd.KILLED),
        (ids[2], TryEnd.STOPPED),
        (ids[4], TryEnd.YIELDED),
    ]


async def test_expired_lease_is_stored_as_a_lost_try(queue: Queue) -> None:
    """Tries are counted at the claim, so a job that kills its worker eventually fails."""
    job_id = await queue.add(max_tries=2)
    for _ in range(2):
        await queue.claim_one(job_id)
        queue.advance(LEASE_S + 10)
        await queue.sweep()
    first, second = await queue.tries(job_id)
    assert (first.ended, second.ended) == (TryEnd.LOST, TryEnd.LOST)
    assert (second.ended_at, second.stopped_at) == (queue.at(-10), None), "it ended when its lease did"
    assert (first.error or "").startswith("The lease ran out: here:1:aa wrote nothing in time")
    assert second.error == (await queue.row(job_id)).last_error == "The lease ran out on the last try"


async def test_unacknowledged_cancel_ends_the_try_at_the_sweep(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.claim_one(job_id)
    await queue.cancel(job_id)
    queue.advance(40)
    await queue.sweep(grace_s=30.0)
    (one,) = await queue.tries(job_id)
    assert (one.ended, one.ended_at, one.error) == (TryEnd.LOST, queue.now, "Not wanted")


async def test_refused_write_stores_no_try(queue: Queue) -> None:
    job_id = await queue.add()
    old = await queue.claim_one(job_id)
    await queue.release_one(old)
    new = await queue.claim_one(job_id)
    await queue.finish_one(old, Outcome.FAILED)
    await queue.release_one(old)
    assert [one.epoch for one in await queue.tries(job_id)] == [1]
    await queue.finish_one(new, Outcome.RETRY)
    assert [one.epoch for one in await queue.tries(job_id)] == [1, 2]


async def test_only_the_last_runs_are_kept(queue: Queue) -> None:
    job_id = await queue.add()
    for _ in range(TRIES_KEPT + 3):
        await queue.release_one(await queue.claim_one(job_id))
    assert [one.epoch for one in await queue.tries(job_id)] == list(range(4, TRIES_KEPT + 4))


async def test_epochs_are_not_limited_to_32_bits(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.release_one(await queue.claim_one(job_id))
    big = 2**53 + 1
    if queue.memory is not None:
        row = queue.memory.rows.open[job_id]
        queue.memory.rows.open[job_id] = replace(row, lease_epoch=big)
    else:
        await queue.inner.database.fetch("UPDATE rota.open_jobs SET lease_epoch = $1", big)
    lease = await queue.claim_one(job_id)
    assert lease.epoch == big + 1
    assert await queue.renew(lease) == {job_id: False}
    assert await queue.finish_one(lease, Outcome.FAILED) is State.FAILED
    assert [one.epoch for one in await queue.tries(job_id)] == [1, big + 1]


# Overlap


async def _taken_over(queue: Queue) -> Lease:
    """Returns an expired lease of HOLDER, whose job OTHER has been running for ten seconds."""
    lease = await queue.claim_one(await queue.add())
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    await queue.claim_one(lease.job_id, holder=OTHER)
    queue.advance(10)
    return lease


async def test_worker_that_stopped_in_time_has_no_overlap(queue: Queue) -> None:
    lease = await _taken_over(queue)
    assert await queue.overlap_s() == 0
    assert await queue.stopped(OverlapReport(lease, 12.0)) == {lease: 0.0}
    (one,) = await queue.tries(lease.job_id)
    assert (one.stopped_at, one.ended, one.overlap_s) == (queue.at(-12), TryEnd.LOST, 0.0)
    assert await queue.overlap_s() == 0


async def test_worker_that_kept_running_has_overlap(queue: Queue) -> None:
    """Overlap is measured against both running and ended runs, and only while both were running."""
    lease = await _taken_over(queue)
    assert await queue.stopped(OverlapReport(lease, 4.0)) == {lease: 6.0}
    assert await queue.overlap_s() == 6
    assert await queue.stopped(OverlapReport(lease, 0.0)) == {}, "only the first report is stored"
    await queue.finish_one(Lease(lease.job_id, 2), Outcome.RETRY)
    assert await queue.overlap_s() == 6
    assert [one.overlap_s for one in await queue.tries(lease.job_id)] == [6, 0]

    third = await queue.claim_one(lease.job_id, holder=HOLDER)
    assert await queue.overlap_s() == 6, "runs of the same holder do not count"
    await queue.finish_one(third)
    other = await _taken_over(queue)
    await queue.finish_one(Lease(other.job_id, 2))
    queue.advance(100)
    assert await queue.stopped(OverlapReport(other, 0.0)) == {other: 10.0}
    assert await queue.overlap_s() == 16


async def test_only_the_holder_can_report_its_stop(queue: Queue) -> None:
    lease = await _taken_over(queue)
    assert await queue.stopped(OverlapReport(lease, 0.0), holder=OTHER) == {}
    assert await queue.stopped(OverlapReport(Lease(lease.job_id, 2), 0.0)) == {}
    assert await queue.stopped(OverlapReport(Lease(UNKNOWN_ID, 1), 0.0)) == {}
    assert await queue.stopped() == {}
    assert await queue.overlap_s() == 0


# Log records


def entry(
    lease: Lease, number: int, event: str = "said", *, logged_at: float = 0.0, fields: str | None = None
) -> LogEntry:
    return LogEntry(lease, number, logged_at, "info", event, fields)


async def test_log_records_are_returned_in_order(queue: Queue) -> None:
    first, second = await queue.add(), await queue.add()
    one, two = [job.lease for job in await queue.claim()]
    await queue.log(entry(two, 1, "b1"), entry(one, 2, "a2"), clock=10.0)
    await queue.log(entry(one, 1, "a1", logged_at=7.5, fields='{"n": 1, "wort": "日本"}'), clock=10.0)
    lines = await queue.logs(first, second, UNKNOWN_ID)
    assert [(kept.job_id, kept.number, kept.event) for kept in lines] == [
        (first, 1, "a1"),
        (first, 2, "a2"),
        (second, 1, "b1"),
    ]
    assert (lines[0].logged_at, lines[0].fields) == (queue.at(-2.5), plain('{"n": 1, "wort": "日本"}'))
    assert (lines[0].level, lines[0].epoch, lines[2].fields) == ("info", 1, None)
    assert [kept.event for kept in await queue.logs(first, limit=1)] == ["a2"]
    assert [kept.event for kept in await queue.logs(first, second, events=["a2"])] == ["a2"]


async def test_resent_log_record_is_stored_once(queue: Queue) -> None:
    lease = await queue.claim_one(await queue.add())
    for event in ("first", "again"):
        await queue.log(entry(lease, 1, event))
    assert [kept.event for kept in await queue.logs(lease.job_id)] == ["first"]


async def test_log_records_are_accepted_for_ended_jobs_but_not_unknown_ones(queue: Queue) -> None:
    lease = await queue.claim_one(await queue.add())
    await queue.finish_one(lease)
    await queue.log(entry(lease, 1), entry(Lease(UNKNOWN_ID, 1), 1))
    assert len(await queue.logs(lease.job_id)) == 1
    assert await queue.logs(UNKNOWN_ID) == []


async def test_log_records_are_kept_only_for_the_latest_runs(queue: Queue) -> None:
    job_id = await queue.add()
    for _ in range(LOG_RUNS_KEPT + 2):
        lease = await queue.claim_one(job_id)
        await queue.log(entry(lease, 1), entry(lease, 2))
        await queue.release_one(lease)
    assert sorted({kept.epoch for kept in await queue.logs(job_id)}) == [3, 4, 5]


# Retention


async def test_tries_and_log_records_are_pruned_with_their_job(queue: Queue) -> None:
    gone, stays = await queue.add(), await queue.add()
    for lease in [job.lease for job in await queue.claim()]:
        await queue.log(entry(lease, 1))
        await queue.finish_one(lease, Outcome.FAILED)
        queue.advance(60)
    assert await queue.prune(keep_s=90) == 1
    assert await queue.tries(gone) == await queue.logs(gone) == []
    assert len(await queue.tries(stays)) == len(await queue.logs(stays)) == 1


async def test_each_rule_prunes_only_its_own_jobs(queue: Queue) -> None:
    ids = {}
    for kind in ("a", "b"):
        for outcome in (Outcome.DONE, Outcome.FAILED, Outcome.CANCELLED):
            job_id = ids[kind, outcome] = await queue.add(kind)
            await queue.finish_one(await queue.claim_one(job_id, kind=kind), outcome)
    queue.advance(60)

    async def left() -> set[tuple[str, Outcome]]:
        rows = {row.id for row in await queue.rows()}
        return {key for key, job_id in ids.items() if job_id in rows}

    everything = set(ids)
    assert (await queue.prune_by(Rule(None, False, 61, ("a",)))).removed == 0
    pruned = await queue.prune_by(Rule(None, False, 50, ("a",)))
    assert (pruned.removed, pruned.before) == (2, queue.at(-50))
    assert await left() == everything - {("b", Outcome.DONE), ("b", Outcome.CANCELLED)}
    assert (await queue.prune_by(Rule(("a",), True, 50))).removed == 1
    assert await left() == {("a", Outcome.DONE), ("a", Outcome.CANCELLED), ("b", Outcome.FAILED)}
    assert (await queue.prune_by(Rule(("b",), False, 50))).removed == 0
    assert (await queue.prune_by(Rule(None, True, 50))).removed == 1
    assert (await queue.prune_by(Rule(("a",), False, 50), limit=1)).removed == 1


async def test_prune_skips_jobs_that_ended_before_since(queue: Queue) -> None:
    for _ in range(2):
        await queue.finish_one(await queue.claim_one(await queue.add()))
        queue.advance(100)
    rule = Rule(None, False, 50)
    assert (await queue.prune_by(rule, since=queue.at(-150))).removed == 1
    assert (await queue.prune_by(rule, since=queue.at(-150))).removed == 0
    assert (await queue.prune_by(rule)).removed == 1


# Results


async def test_results_report_state_result_and_error(queue: Queue) -> None:
    waiting, running, done, failed, cancelled = [await queue.add() for _ in range(5)]
    await queue.cancel(cancelled, reason="Nobody wants it")
    leases = {job.id: job.lease for job in await queue.claim()}
    await queue.release_one(leases[waiting], reason="later")
    await queue.finish_one(leases[done], result='{"n": 1}')
    await queue.finish_one(leases[failed], Outcome.FAILED, error="no such file")
    assert await queue.results(waiting, running, done, failed, cancelled, UNKNOWN_ID) == {
        waiting: Answer(State.QUEUED, None, None),
        running: Answer(State.LEASED, None, None),
        done: Answer(State.DONE, '{"n": 1}', None),
        failed: Answer(State.FAILED, None, "no such file"),
        cancelled: Answer(State.CANCELLED, None, "Nobody wants it"),
    }


# Bulk retries


async def test_several_failed_jobs_are_retried_together(queue: Queue) -> None:
    async def failed(**options: object) -> Lease:
        lease = await queue.claim_one(await queue.add(**options))
        await queue.finish_one(lease, Outcome.FAILED, error="no")
        return lease

    plain_ones = [(await failed()).job_id for _ in range(2)]
    once = (await failed(dedupe=forever_key("f"))).job_id
    keyed = [(await failed(dedupe=key)).job_id for key in (open_key("o"), queued_key("q"))]
    done = await queue.add()
    await queue.finish_one(await queue.claim_one(done))
    queue.advance(60)
    again = [*plain_ones, once, *keyed]
    assert await queue.retry_many(*again, done, UNKNOWN_ID) == again
    for job_id in again:
        row = await queue.row(job_id)
        assert (row.state, row.tries, row.run_after, row.last_error) == (State.QUEUED, 0, queue.now, "no")
        assert (row.finished_at, row.lease_epoch) == (None, 1)
    assert await queue.states([done]) == [State.DONE]
    assert [job.id for job in await queue.claim()] == again
    assert len(await queue.tries(*again)) == 5, "earlier tries are kept"


async def test_retry_many_wakes_idle_workers(queue: Queue) -> None:
    await queue.listen()
    job_id = await queue.add()
    await queue.finish_one(await queue.claim_one(job_id), Outcome.FAILED)
    await queue.wait(OTHER, kinds=["work"], seconds=timedelta(hours=1).total_seconds())
    await queue.retry_many(job_id)
    assert await queue.notifications() == ["work"]
