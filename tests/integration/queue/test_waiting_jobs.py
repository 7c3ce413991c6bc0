"""What `why`, `doctor` and `App` report about jobs that wait at a step or for other jobs."""

import asyncio
from datetime import UTC, datetime
from uuid import UUID, uuid4

import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.queue.job import Outcome, Release
from rota.queue.monitor.explain import explain
from rota.queue.monitor.facts import Facts
from rota.queue.monitor.io.health import check_waits
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.waits import is_deferred
from rota.queue.steps import NEVER
from tests.conformance.endings import end
from tests.conformance.queues import Queue
from tests.conformance.test_start_conditions import start_only
from tests.integration.waiting import jobs  # noqa: F401 - a fixture

# ruff: noqa: F811


async def why(jobs, job_id):
    return explain(await MonitorQueries(jobs.database).facts(await jobs.row(job_id))).gates


async def codes(jobs, job_id):
    return [gate.code for gate in await why(jobs, job_id)]


async def doctor(jobs):
    return [(check.level, f"{check.words} → {check.advice}") for check in await check_waits(jobs.database)]


async def test_why_names_every_event_that_a_job_waits_for(jobs):
    await jobs.serve("order")
    run = await jobs.start()
    await run.wait("approval", 3600)
    await run.sleep("for-ever", until=datetime.max.replace(tzinfo=UTC))
    await run.failed_try("bank", 600)
    child = await run.spawn("first", "prat")
    await run.join("parts", [child])
    await jobs.store.steps.signal(run.id, "Aproval", "true")
    signal, sleep, retry, join = await why(jobs, await run.suspend("approval", "for-ever", "bank", "parts"))
    assert "signal approval" in signal.words and "times out" in signal.words
    assert "Was Aproval meant to be approval?" in signal.details[0]
    assert signal.opens == f"rota jobs signal {run.id} approval"
    assert sleep.words == "It is sleeping in step for-ever until it is cancelled."
    assert "Step bank failed on try 1" in retry.words and "the bank is down" in retry.details[0]
    assert "join parts" in join.words
    assert str(child) in join.details[0] and "no live worker runs its task" in join.details[0]
    (after,) = await why(jobs, await jobs.add(after=(run.id,)))
    assert after.code == "after" and f"{run.id}  order  waiting for signal approval" in after.details[0]


async def test_why_names_the_duplicate_that_a_job_waits_for(jobs):
    queue, key = Queue(jobs.store), rota.replace_key("k")
    earlier = await queue.add("earlier")
    first = await queue.add("work", dedupe=key, after=[earlier])
    await end(queue, earlier)
    lease = await start_only(queue, first)
    twin = await queue.add("work", dedupe=key)
    await queue.finish_one(lease, Outcome.RETRY, keyed=True)
    await jobs.serve("work")
    (after,) = await why(jobs, first)
    assert after.words == "It is waiting for 1 earlier job to end." and str(twin) in after.details[0]


async def test_a_job_that_was_postponed_after_its_signal_is_not_waiting(jobs):
    await jobs.serve("order")
    job_id = await jobs.awaiting_approval()
    await jobs.store.steps.signal(job_id, "approval", "true")
    await jobs.store.move([job_id], delay_s=3600)
    assert await codes(jobs, job_id) == ["not_due"]
    assert [level for level, _ in await doctor(jobs)] == ["ok"]


async def test_why_names_the_time_to_which_a_sleeping_job_was_postponed(jobs):
    await jobs.serve("order")
    run = await jobs.start()
    await run.sleep("nap", 3600)
    assert await codes(jobs, await run.suspend("nap")) == ["sleep"]
    await jobs.store.move([run.id], delay_s=86_400)
    assert await codes(jobs, run.id) == ["sleep", "not_due"]


async def test_doctor_reports_a_sleep_without_an_end(jobs):
    run = await jobs.start()
    await run.sleep("for-ever", until=datetime.max.replace(tzinfo=UTC))
    await run.suspend("for-ever")
    ((level, words),) = await doctor(jobs)
    assert level == "note" and "sleeping without an end" in words and f"cancel {run.id}" in words


async def test_doctor_does_not_count_postponed_jobs_without_steps_as_waiting(jobs):
    for _ in range(2):
        run = await jobs.start()
        await jobs.store.release([Release(run.lease)])
        await jobs.store.move([run.id], delay_s=3600)
    assert await check_waits(jobs.database, examined_max=2) == []
    await jobs.awaiting_approval(3600)
    assert [check.level for check in await check_waits(jobs.database, examined_max=2)] == ["ok"]


async def test_a_role_that_cannot_read_steps_is_told_that_the_job_waits(jobs, psql):
    job, role = await jobs.row(await jobs.awaiting_approval()), f"reader_{uuid4().hex}"
    psql(jobs.dsn, f"CREATE ROLE {role} LOGIN; GRANT USAGE ON SCHEMA rota TO {role}")
    database = Database(Target(jobs.dsn.replace("//rota@", f"//{role}@")), size=1)
    try:
        blocker = explain(Facts(job, waiting=await WaitQueries(database).facts(job))).gates[0]
        assert blocker.code == "step" and "cannot read the steps" in blocker.details[0]
        assert "GRANT SELECT" in (await check_waits(database))[0].advice
    finally:
        await database.stop()
        psql(jobs.dsn, f"DROP OWNED BY {role}; DROP ROLE {role}")


async def test_a_wait_without_a_timeout_is_a_note_and_later_a_warning(jobs):
    assert await doctor(jobs) == []
    await jobs.awaiting_approval(3600)
    assert [level for level, _ in await doctor(jobs)] == ["ok"]
    oldest, _ = await jobs.awaiting_approval(), await jobs.awaiting_approval()
    ((level, words),) = await doctor(jobs)
    assert level == "note" and "2 jobs of task order" in words and f"rota jobs signal {oldest} approval" in words
    await jobs.database.fetch("UPDATE rota.steps SET started_at = started_at - interval '8 days'")
    assert [level for level, _ in await doctor(jobs)] == ["warning"]
    first_two = [check.words for check in await check_waits(jobs.database, examined_max=2)]
    assert first_two[0].startswith("1 job of task order") and "only the oldest 2" in first_two[1]


@pytest.mark.parametrize(("sent", "level"), [("approve", "warning"), ("shipped", "note")])
async def test_doctor_reports_a_signal_under_another_name(jobs, sent, level):
    await jobs.store.steps.signal(await jobs.awaiting_approval(3600), sent, "true")
    ((found, words),) = await doctor(jobs)
    assert found == level and f"waiting for signal approval, but got {sent}" in words


async def test_doctor_reports_an_awaited_job_that_no_worker_runs(jobs):
    waiter = await jobs.add(after=(await jobs.add("prat"),))
    await jobs.serve("order")
    ((level, words),) = await doctor(jobs)
    assert level == "warning" and "task prat" in words and str(waiter) in words
    await jobs.serve("order", "prat")
    assert [level for level, _ in await doctor(jobs)] == ["ok"]


async def test_a_cycle_is_reported_until_one_of_its_jobs_is_cancelled(jobs):
    await jobs.serve("order")
    first, second = await jobs.start(), await jobs.start()
    third = await jobs.add(after=(second.id,))
    await first.join("third", [third])
    await second.join("first", [first.id])
    await first.suspend("third")
    assert [level for level, _ in await doctor(jobs)] == ["ok"]
    await second.suspend("first")
    outside = await jobs.add(after=(third,))
    ((level, words),) = await doctor(jobs)
    assert level == "problem" and f"{first.id} → {third} → {second.id} → {first.id}" in words
    assert (await why(jobs, third))[0].words.startswith("It is one of several jobs that wait for each other")
    assert (await why(jobs, outside))[0].words.startswith("It depends on jobs that wait for each other")
    await jobs.store.cancel([first.id], reason="stuck")
    assert [level for level, _ in await doctor(jobs)] == ["ok"]


@pytest.mark.parametrize("event", ["signal", "join"])
async def test_a_lost_wake_up_is_reported_and_a_retry_repairs_it(jobs, event):
    await jobs.serve("order", "part")
    if event == "signal":
        job_id = await jobs.awaiting_approval()
        await jobs.store.steps.signal(job_id, "approval", "true")
    else:
        run = await jobs.start()
        await run.join("parts", [await run.spawn("first")])
        job_id = await run.suspend("parts")
        await (await jobs.claim("part")).end()
    assert await doctor(jobs) == []
    await jobs.database.fetch("UPDATE rota.open_jobs SET run_after = $1", NEVER)
    assert await codes(jobs, job_id) == ["not_woken"]
    ((level, words),) = await doctor(jobs)
    assert level == "problem" and words.endswith(f"rota jobs retry {job_id}")
    await jobs.store.retry(job_id)
    assert await doctor(jobs) == []


async def test_an_end_that_the_triggers_missed_is_reported_with_a_repair_that_works(jobs):
    await jobs.serve("order")
    first = await jobs.start()
    second = await jobs.add(after=(first.id,))
    await jobs.database.fetch("ALTER TABLE rota.open_jobs DISABLE TRIGGER USER")
    await first.end()
    await jobs.database.fetch("ALTER TABLE rota.open_jobs ENABLE TRIGGER USER")
    assert await codes(jobs, second) == ["not_woken", "after"]
    ((level, words),) = await doctor(jobs)
    assert level == "problem"
    await jobs.database.fetch(words.partition("as their owner: ")[2])
    assert not is_deferred(await jobs.row(second))


async def test_a_change_that_was_left_to_a_poll_needs_no_repair(jobs):
    await jobs.serve("order")
    first = await (await jobs.start()).end()
    async with jobs.database.acquire() as conn, conn.transaction(isolation="repeatable_read"):
        second = await conn.fetchval("SELECT id FROM rota.enqueue_after(ARRAY[$1::uuid], 'order')", first)
    assert await codes(jobs, second) == ["after"]
    assert [level for level, _ in await doctor(jobs)] == ["ok"]


async def test_waiting_jobs_are_counted_by_event_and_are_not_due(jobs):
    await jobs.add(after=(await jobs.awaiting_approval(), await jobs.awaiting_approval(3600)))
    await jobs.add(delay_s=3600)
    assert str(await WaitQueries(jobs.database).counts()) == "2 for a signal, 1 for earlier jobs"
    (count,) = await MonitorQueries(jobs.database).counts(ended=False)
    assert (count.count, count.due, count.oldest_due_s) == (4, 0, None)


async def test_an_app_reports_steps_and_waits(jobs):
    job_id = await jobs.awaiting_approval()
    async with rota.App(dsn=jobs.dsn) as app:
        await app.signal(job_id, "note", {"a": 1})
        steps = await asyncio.to_thread(app.sync.steps, str(job_id))
        assert [(step.number, step.name, step.state, step.result) for step in steps] == [
            (1, "charge", "done", {"amount": 7}),
            (2, "approval", "waiting", None),
            (None, "note", "done", {"a": 1}),
        ]
        status = await app.status(job_id)
        assert (status.state, status.waiting_for, status.run_after) == ("queued", "signal approval", None)
        assert await app.position(job_id) is None
        await app.signal(job_id, "approval")
        assert (await app.status(job_id)).waiting_for is None
        assert await app.steps(await app.enqueue("plain")) == []
        with pytest.raises(rota.JobNotFound):
            await app.steps(UUID(int=1))
