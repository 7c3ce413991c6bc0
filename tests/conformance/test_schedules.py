"""Stored schedules: when they enqueue a run, and what a change does to it."""

import inspect
import json
from dataclasses import dataclass, replace
from datetime import UTC, datetime

import pytest

from rota import KeyLimit, Rate
from rota.queue.arguments.metadata import metadata_of, sent_metadata
from rota.queue.job import Outcome, State
from rota.queue.new_job import build_job
from rota.queue.periodic import Declared, reconcile
from rota.queue.schedules import (
    DeleteSchedule,
    GetSchedule,
    ListSchedules,
    PauseSchedule,
    RunSchedule,
    define,
    describe,
)
from rota.queue.steps import Wait
from tests.conformance.step_calls import suspend, write


async def call(queue, method, *args):
    result = getattr(queue.inner.schedules, method)(*args, now=queue.now)
    return await result if inspect.isawaitable(result) else result


async def apply(queue, request):
    return [describe(row) for row in await call(queue, "apply", request)]


async def put(queue, payload=1, /, *, name="s", timing=None, **options):
    return (await apply(queue, define(name, build_job("work", payload, **options), **timing or {"every_s": 60})))[0]


async def after(queue, seconds, tenant=""):
    """Lets time pass, and returns the run that was enqueued at the end, if any."""
    (old,) = await apply(queue, GetSchedule(tenant, "s"))
    queue.advance(seconds)
    await call(queue, "enqueue_due")
    (new,) = await apply(queue, GetSchedule(tenant, "s"))
    assert new.error is None
    return None if new.last_job_id == old.last_job_id else await queue.row(new.last_job_id)


async def complete(queue, run):
    await queue.finish_one(await queue.claim_one(run.id))


def due_at(run):
    return datetime.fromisoformat(metadata_of(run.trace)["schedule"]["due_at"])


@dataclass
class Owner:
    since: datetime


async def test_the_metadata_of_each_run_has_its_classes(queue):
    owner = Owner(datetime(2020, 1, 1, tzinfo=UTC))
    stored = await put(queue, metadata={"by": owner, "for": owner})
    assert stored.metadata == {key: {"since": "2020-01-01T00:00:00Z"} for key in ("by", "for")}
    due = await after(queue, 60)
    await complete(queue, due)
    (row,) = await call(queue, "apply", RunSchedule("", "s"))
    for run in (due, await queue.row(row.run.id)):
        metadata = sent_metadata(run.trace)
        assert metadata.pop("schedule")["name"] == "s"
        assert metadata == {"by": owner, "for": owner}


async def test_a_run_is_enqueued_once_at_its_time_with_the_options(queue):
    stored = await put(queue, {"a": 1}, tenant="acme", priority=4, max_tries=2, timeout_s=9, metadata={"by": "ann"})
    assert (stored.next_run_at, stored.payload, stored.metadata) == (queue.at(60), {"a": 1}, {"by": "ann"})
    assert await after(queue, 59, "acme") is None
    run = await after(queue, 1, "acme")
    assert (json.loads(run.payload), run.tenant, run.priority, run.max_tries, run.timeout_s) == (
        {"a": 1},
        "acme",
        4,
        2,
        9,
    )
    assert metadata_of(run.trace) == {"by": "ann", "schedule": {"name": "s", "due_at": queue.now.isoformat()}}
    await complete(queue, run)
    assert await after(queue, 0, "acme") is None


async def test_missed_times_become_one_run_even_if_the_schedule_is_stored_again(queue):
    first = (await put(queue)).next_run_at
    queue.advance(610)
    await put(queue)
    run = await after(queue, 0)
    assert due_at(run) == first
    await complete(queue, run)
    assert await after(queue, 49) is None
    assert await after(queue, 1)


async def test_a_run_expires_from_its_due_time_and_the_next_one_follows(queue):
    await put(queue, expires=60, queue="bulk")
    run = await after(queue, 610)
    assert (run.queue, due_at(run), run.expires_at) == ("bulk", queue.at(-10), queue.at(50))
    assert await after(queue, 51) is None
    assert list((await queue.call("admit", now=queue.now)).expired) == [run.id]
    assert due_at(await after(queue, 0)) == queue.at(-1)


async def test_the_run_of_a_pass_expires_too(queue):
    async def deadline(expires_s):
        declared = {"work": Declared("every 60 s", expires_s=expires_s)}
        for step in reconcile(await queue.call("passes", now=queue.now), declared=declared, now=queue.now):
            await queue.call("put_pass", step, now=queue.now)
        (row,) = await queue.call("passes", now=queue.now)
        return (await queue.row(row.open_id)).expires_at

    assert [await deadline(seconds) for seconds in (5, None, 20)] == [queue.at(65), None, queue.at(80)]
    queue.advance(610)
    assert (await queue.call("admit", now=queue.now)).expired
    assert await deadline(20) == queue.at(10)
    await queue.finish_one((await queue.claim())[0].lease, follows="work")
    assert await deadline(20) == queue.at(70)


async def test_times_during_a_run_are_skipped(queue):
    await put(queue)
    lease = await queue.claim_one((await after(queue, 60)).id)
    assert await after(queue, 60) is None
    queue.advance(70)
    await queue.finish_one(lease)
    assert await after(queue, 1) is None
    assert await after(queue, 49)


@pytest.mark.parametrize("retrying", [False, True])
async def test_new_arguments_replace_the_queued_run(queue, retrying):
    await put(queue)
    old = await after(queue, 60)
    if retrying:
        await queue.finish_one(await queue.claim_one(old.id), Outcome.RETRY, error="no")
    await put(queue)
    assert (await queue.row(old.id)).state is State.QUEUED
    await put(queue, 2)
    new = await after(queue, 1)
    assert ((await queue.row(old.id)).state, new.payload, due_at(new)) == (State.CANCELLED, "2", due_at(old))


async def test_a_new_interval_counts_from_the_last_run_and_never_runs_at_once(queue):
    await put(queue)
    await complete(queue, await after(queue, 60))
    queue.advance(25)
    assert (await put(queue, timing={"every_s": 10})).next_run_at == queue.at(5)
    assert await after(queue, 4) is None
    assert await after(queue, 1)


async def test_a_pause_withdraws_the_run_and_outlasts_a_change(queue):
    await put(queue)
    run = await after(queue, 60)
    await apply(queue, PauseSchedule("", "s", True))
    assert (await queue.row(run.id)).state is State.CANCELLED
    assert (await put(queue, 2)).paused
    assert await after(queue, 10) is None
    await apply(queue, PauseSchedule("", "s", False))
    assert await after(queue, 49) is None
    assert (await after(queue, 1)).payload == "2"


HOUR = 3600
MIDNIGHT = datetime(2130, 1, 1, tzinfo=UTC)
AT_EIGHT = [{"cron": "0 8 * * *"}, {"every_s": 8 * HOUR}]


@pytest.mark.parametrize("timing", AT_EIGHT)
@pytest.mark.parametrize("by_set", [False, True])
@pytest.mark.parametrize("seen_by_a_worker", [False, True])
async def test_the_times_of_a_pause_get_no_run(queue, timing, by_set, seen_by_a_worker):
    queue.now = MIDNIGHT
    await put(queue, timing=timing)
    if seen_by_a_worker:
        await after(queue, 0)
    await apply(queue, PauseSchedule("", "s", True))
    queue.advance(25 * HOUR)
    await (put(queue, timing=timing | {"paused": False}) if by_set else apply(queue, PauseSchedule("", "s", False)))
    assert await after(queue, 0) is None
    assert due_at(await after(queue, 7 * HOUR)) == queue.now


@pytest.mark.parametrize("timing", AT_EIGHT)
@pytest.mark.parametrize("payload", [1, 2])
@pytest.mark.parametrize("last_poll", [None, 0, 8])
async def test_a_due_run_outlasts_changes_of_the_timing(queue, timing, payload, last_poll):
    queue.now = MIDNIGHT
    eight = (await put(queue, timing=timing)).next_run_at
    if last_poll is not None:
        await after(queue, last_poll * HOUR)
    queue.now = eight
    for changed in ({"every_s": 5}, {"cron": "0 8,20 * * *", "tz": "Asia/Tokyo"}, {"cron": "0 8,20 * * *"}):
        queue.advance(1)
        await put(queue, payload, timing=changed)
    await apply(queue, PauseSchedule("", "s", False))
    await after(queue, 0)
    (run,) = await queue.claim(free=5)
    assert (due_at(run), run.payload) == (eight, str(payload))
    await queue.finish_one(run.lease)
    assert (await put(queue, timing={"cron": "0 21 * * *"})).next_run_at == eight.replace(hour=21)


async def test_a_new_timing_gets_no_run_for_a_time_before_the_change(queue):
    queue.now = MIDNIGHT
    await put(queue, timing={"cron": "0 8 * * *"})
    queue.advance(7 * HOUR)
    await put(queue, timing={"cron": "0 6 * * *"})
    assert await after(queue, 22 * HOUR) is None
    assert await after(queue, HOUR)


async def test_deleting_cancels_the_queued_run(queue):
    await put(queue, tenant="zoë", priority=4, max_tries=2, timeout_s=9, queue="bulk")
    run = await after(queue, 60, "zoë")
    assert not await apply(queue, DeleteSchedule("", "s"))
    assert await apply(queue, DeleteSchedule("zoë", "s"))
    ended = await queue.row(run.id)
    assert replace(ended, finished_at=None, last_error=None) == replace(run, state=State.CANCELLED)
    assert await apply(queue, ListSchedules()) == []


@pytest.mark.parametrize("state", [State.LEASED, State.QUEUED])
async def test_a_running_or_suspended_run_continues_and_its_successor_does_not_overlap(queue, state):
    await put(queue)
    lease = await queue.claim_one((await after(queue, 60)).id)
    if state is State.QUEUED:
        await write(queue, Wait(lease, "go", 1))
        await suspend(queue, lease, "go")
    await apply(queue, DeleteSchedule("", "s"))
    await put(queue)
    assert await after(queue, 60) is None
    assert (await queue.row(lease.job_id)).state is state


@pytest.mark.parametrize(("month", "day", "expected"), [(3, 31, "01:00"), (10, 27, "00:30")])
async def test_a_daily_schedule_runs_once_when_the_clocks_change(queue, month, day, expected):
    queue.now = datetime(2030, month, day, tzinfo=UTC)
    await put(queue, timing={"cron": "30 2 * * *", "tz": "Europe/Berlin"})
    times = []
    for _ in range(6):
        if run := await after(queue, 1800):
            times.append(f"{queue.now:%H:%M}")
            await complete(queue, run)
    assert times == [expected]


async def test_each_tenant_has_its_own_names_and_runs(queue):
    names = [(None, "B"), (None, "a"), ("a", "a"), ("a", "b:c"), ("a:b", "c")]
    for tenant, name in reversed(names):
        await put(queue, name=name, tenant=tenant)
    for request, expected in (
        (ListSchedules(), names),
        (ListSchedules(""), names[:2]),
        (ListSchedules("a", "b"), names[3:4]),
        (ListSchedules(prefix="%"), []),
        (ListSchedules(None, "", "", "B", 2), names[1:3]),
    ):
        assert [(one.tenant, one.name) for one in await apply(queue, request)] == expected
    queue.advance(60)
    await call(queue, "enqueue_due")
    assert len(await queue.claim(free=10)) == len(names)


async def run_now(queue):
    return (await call(queue, "apply", RunSchedule("", "s")))[0].run


async def test_a_manual_run_is_like_a_scheduled_one_and_moves_no_time(queue):
    limit = KeyLimit("b", concurrency=2, rate=Rate(3, 4.5))
    stored = await put(queue, queue="bulk", expires=30, metadata={"by": "ann"}, order_key="a", key_limit=limit)
    assert (stored.order_key, stored.key_limit) == ("a", limit)
    queue.advance(20)
    first, second = await run_now(queue), await run_now(queue)
    assert (first.created, second.created, second.id) == (True, False, first.id)
    (stored,) = await apply(queue, GetSchedule("", "s"))
    assert (stored.last_job_id, stored.last_run_at, stored.next_run_at) == (first.id, queue.now, queue.at(40))
    for wait_s in (None, 40):
        run = await (after(queue, wait_s) if wait_s else queue.row(first.id))
        assert (run.tenant, run.queue, run.expires_at, run.order_key) == (None, "bulk", queue.at(30), "a")
        assert (run.limit_key, run.key_concurrency, run.key_rate_count, run.key_rate_s) == ("b", 2, 3, 4.5)
        assert metadata_of(run.trace) == {"by": "ann", "schedule": {"name": "s", "due_at": queue.now.isoformat()}}
        await queue.call("admit", now=queue.now)
        await complete(queue, run)


async def test_a_manual_run_of_a_paused_schedule_gets_new_arguments(queue):
    queue.now = MIDNIGHT  # The trigger has the real time, which must be earlier.
    await put(queue, timing={"every_s": 60, "paused": True})
    await run_now(queue)
    await put(queue, 2)
    assert (await put(queue, 3)).paused
    assert [run.payload for run in await queue.claim(free=5)] == ["3"]


async def test_a_new_order_key_replaces_the_queued_run_and_frees_the_old_key(queue):
    queue.now = MIDNIGHT
    await put(queue, order_key="a")
    await after(queue, 60)
    queue.advance(1)
    behind = await queue.call("enqueue", build_job("work", order_key="a"), now=queue.now)
    await queue.call("admit", now=queue.now)
    await put(queue, order_key="b")
    run = await after(queue, 1)
    await queue.call("admit", now=queue.now)
    assert (run.order_key, {job.id for job in await queue.claim(free=5)}) == ("b", {run.id, behind.id})
