"""The poll of an idle worker, and the notifications that wake it."""

import json

import pytest

from rota.queue.job import NewJob, Outcome, Poll, open_key
from tests.conformance.queues import HOLDER, LEASE_S, OTHER, Queue

NOTHING = Poll(None, expired=False, cancels=())


async def test_poll_of_an_empty_queue(queue: Queue) -> None:
    assert await queue.poll() == NOTHING
    assert await queue.call("poll", [], holder=HOLDER, now=queue.now) == NOTHING


async def test_poll_reports_the_next_due_job_of_the_given_kinds(queue: Queue) -> None:
    await queue.add("a", priority=9, run_after=queue.at(60))
    await queue.add("a", priority=-9, run_after=queue.at(30))
    await queue.add("a", priority=0, run_after=queue.at(90))
    await queue.add("b", run_after=queue.at(-45))
    first = {kind: min(row.run_after for row in await queue.rows() if row.kind == kind) for kind in ("a", "b")}
    queue.advance(1)
    assert (await queue.poll("a")).next_due_s == pytest.approx((first["a"] - queue.now).total_seconds())
    assert (await queue.poll("a", "b", "c")).next_due_s == pytest.approx((first["b"] - queue.now).total_seconds())
    assert (await queue.poll("c")).next_due_s is None


async def test_poll_reports_zero_for_a_job_that_is_due_now(queue: Queue) -> None:
    await queue.add()
    assert (await queue.poll()).next_due_s == 0.0


async def test_a_poll_with_a_horizon_reports_only_the_jobs_within_it(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", priority=priority, delay_s=600) for priority in range(100)])
    assert (await queue.poll(within_s=60)).next_due_s is None
    await queue.add(priority=20, delay_s=30)
    await queue.add(priority=10, delay_s=20)
    assert (await queue.poll(within_s=60)).next_due_s == pytest.approx(20, abs=0.01)
    await queue.add(priority=5)
    assert (await queue.poll(within_s=60)).next_due_s == 0.0


async def test_poll_ignores_running_and_ended_jobs(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work")] * 2)
    first, _ = await queue.claim()
    await queue.finish_one(first.lease)
    assert await queue.poll() == NOTHING


async def test_poll_reports_an_expired_lease(queue: Queue) -> None:
    await queue.add("other")
    await queue.claim(kind="other", holder=OTHER)
    queue.advance(LEASE_S)
    assert not (await queue.poll()).expired
    queue.advance(0.001)
    assert (await queue.poll()).expired
    await queue.sweep()
    assert not (await queue.poll()).expired


async def test_each_holder_sees_its_own_cancels(queue: Queue) -> None:
    ids = sorted([await queue.add() for _ in range(5)])
    mine = [job.lease for job in await queue.claim(free=2)]
    await queue.claim(free=2, holder=OTHER)
    await queue.cancel(*ids)
    assert (await queue.poll()).cancels == tuple(ids[:2])
    assert (await queue.poll(holder=OTHER)).cancels == tuple(ids[2:4])
    await queue.finish_one(mine[0], Outcome.CANCELLED)
    assert (await queue.poll()).cancels == (ids[1],)


async def test_poll_reports_a_cancel_past_its_grace_period_to_every_worker(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.claim_one(job_id, holder=OTHER)
    await queue.cancel(job_id)
    queue.advance(30)
    assert not (await queue.poll(grace_s=30.0)).expired
    queue.advance(0.001)
    assert (await queue.poll(grace_s=30.0)).expired
    await queue.sweep(grace_s=30.0)
    assert await queue.poll(grace_s=30.0) == NOTHING


async def test_polling_writes_nothing(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.claim_one(job_id)
    await queue.cancel(job_id)
    queue.advance(10 * LEASE_S)
    before = await queue.rows()
    await queue.poll()
    assert await queue.rows() == before


# Notifications


async def test_no_notification_without_an_idle_worker(queue: Queue) -> None:
    await queue.listen()
    await queue.add()
    await queue.enqueue_many([NewJob("work")] * 3)
    assert await queue.notifications() == []


async def test_idle_worker_is_notified_of_its_kinds(queue: Queue) -> None:
    await queue.listen()
    await queue.wait(HOLDER, kinds=["work", "more"], seconds=3600)
    await queue.add()
    assert await queue.notifications() == ["work"]
    await queue.add("other")
    assert await queue.notifications() == []
    await queue.enqueue_many([NewJob("work"), NewJob("other"), NewJob("work")])
    assert await queue.notifications() == ["work"]


async def test_future_job_sends_no_notification(queue: Queue) -> None:
    await queue.listen()
    await queue.wait(HOLDER, kinds=["work"], seconds=3600)
    await queue.add(delay_s=5)
    await queue.add(run_after=queue.at(5))
    await queue.enqueue_many([NewJob("work", delay_s=5.0)] * 2)
    assert await queue.notifications() == []
    await queue.add(run_after=queue.at(-5))
    assert await queue.notifications() == ["work"]


async def test_job_with_a_key_sends_a_notification(queue: Queue) -> None:
    await queue.listen()
    await queue.wait(HOLDER, kinds=["work"], seconds=3600)
    await queue.add(dedupe=open_key("a"))
    assert await queue.notifications() == ["work"]


async def test_removed_or_expired_registration_gets_no_notification(queue: Queue) -> None:
    await queue.listen()
    await queue.wait(HOLDER, kinds=["work"], seconds=3600)
    await queue.wait(OTHER, kinds=["work"], seconds=-3600)
    await queue.awake(HOLDER)
    await queue.awake(HOLDER)
    await queue.add()
    assert await queue.notifications() == []


async def test_registering_again_replaces_the_kinds(queue: Queue) -> None:
    await queue.listen()
    await queue.wait(HOLDER, kinds=["a"], seconds=3600)
    await queue.wait(HOLDER, kinds=["b"], seconds=3600)
    await queue.add("a")
    await queue.add("b")
    assert await queue.notifications() == ["b"]


async def test_manual_retry_sends_a_notification(queue: Queue) -> None:
    await queue.listen()
    ended, later = await queue.add(), await queue.add(delay_s=3600.0)
    await queue.finish_one(await queue.claim_one(ended), Outcome.FAILED)
    await queue.wait(HOLDER, kinds=["work"], seconds=3600)
    await queue.retry(ended)
    assert await queue.notifications() == ["work"]
    await queue.retry(later)
    assert await queue.notifications() == ["work"]


# Muted kinds


async def test_registering_returns_the_number_of_idle_workers(queue: Queue) -> None:
    assert await queue.call("wait", OTHER, kinds=["a"], seconds=-1) == 1
    assert await queue.call("wait", HOLDER, kinds=["a"], seconds=3600) == 1
    for _ in range(2):
        assert await queue.call("wait", OTHER, kinds=["b"], seconds=3600) == 2


async def notified_kinds(queue: Queue) -> list[str]:
    return [json.loads(payload)[0] if payload.startswith("[") else payload for payload in await queue.notifications()]


async def test_a_muted_kind_notifies_no_worker(queue: Queue) -> None:
    await queue.listen()
    for holder in (HOLDER, OTHER):
        await queue.wait(holder, kinds=["a", "b", "c"], seconds=3600)
    await queue.call("mute", HOLDER, kinds=["a"], seconds=3600)
    await queue.call("mute", OTHER, kinds=["b"], seconds=3600)
    await queue.wait(HOLDER, kinds=["a", "b", "c"], seconds=3600)
    await queue.add("a")
    await queue.enqueue_many([NewJob("a"), NewJob("b")])
    assert await queue.notifications() == []
    await queue.enqueue_many([NewJob("a"), NewJob("b"), NewJob("c")])
    assert await notified_kinds(queue) == ["c"]


@pytest.mark.parametrize("end", ["replaced", "expired", "unregistered"])
async def test_only_one_worker_mutes_a_kind_until_its_muting_ends(queue: Queue, end: str) -> None:
    await queue.listen()
    assert await queue.call("mute", HOLDER, kinds=["a"], seconds=3600) == set()
    for holder in (HOLDER, OTHER):
        await queue.wait(holder, kinds=["a", "b"], seconds=3600)
    for _ in range(2):
        assert await queue.call("mute", HOLDER, kinds=["a"], seconds=3600) == {"a"}
    assert await queue.call("mute", OTHER, kinds=["a", "b"], seconds=3600) == {"b"}
    if end == "unregistered":
        await queue.awake(HOLDER)
    else:
        await queue.call(
            "mute", HOLDER, kinds=[] if end == "replaced" else ["a"], seconds=-1 if end == "expired" else 9
        )
    await queue.add("a")
    assert await notified_kinds(queue) == ["a"]
    assert await queue.call("needs_polling", HOLDER, kinds=["a"]) == set()
    assert await queue.call("mute", OTHER, kinds=["a"], seconds=3600) == {"a"}


async def test_a_relay_notifies_of_the_muted_kinds_that_other_workers_wait_for(queue: Queue) -> None:
    await queue.listen()
    await queue.wait(HOLDER, kinds=["a", "b"], seconds=3600)
    await queue.wait(OTHER, kinds=["a"], seconds=3600)
    await queue.call("mute", HOLDER, kinds=["a", "b"], seconds=3600)
    await queue.call("relay", HOLDER, kinds=["a", "b"])
    assert await queue.notifications() == ["a"]
