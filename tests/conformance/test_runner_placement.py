"""Which of several runners a claim gives a job to: labels, retries, resting and trials."""

from datetime import timedelta

import pytest

from rota.errors import JobTimeout
from rota.queue.io.machines import MachineStore
from rota.runners.records import RUNNER_STOPPED, JobOutcome, RestingRunner
from rota.worker.completions.tracebacks import class_name
from tests.conformance.test_runner_store import fleet  # noqa: F401

# ruff: noqa: F811 - the fixture

EU = ("region=eu",)


async def connect(fleet, name, labels=()):
    await fleet.store.register_gateway("other", "http://other.invalid", now=fleet.now.replace(year=2400))
    await fleet.store.database.fetch(
        "INSERT INTO rota.runner_connections "
        "(runner_id, gateway_instance, target, job_types, output_bytes_max, labels, takes_work, slots) "
        "VALUES ($1, 'other', 'CloudPool', '{video.compile}', 1e12, $2, true, 1)",
        name,
        labels,
    )


async def run(fleet, name, execution, *, fails=None, org="acme"):
    await fleet.add(org, execution=execution)
    lease = (await fleet.one(name)).lease
    error = "GET https://store.invalid/a?X-Amz-Signature=hunter2hunter2"
    outcome = JobOutcome(lease, "failed", error, failure_class=fails) if fails else JobOutcome(lease, "done")
    await fleet.store.end([outcome], now=fleet.now)


async def rest(fleet, org="acme"):
    await connect(fleet, "good")
    for execution in "abc":
        await run(fleet, "bad", execution, fails="runner", org=org)
        await run(fleet, "good", execution, org=org)


async def test_a_required_label_is_checked_beside_the_font_set_and_hides_the_job_from_older_gateways(fleet):
    plain = await fleet.add(required_labels=EU)
    await fleet.add(required_labels=EU, fontset_version="2026", fontset_key=(2026,))
    older = "SELECT FROM rota.runner_jobs WHERE fontset_key IS NULL OR fontset_key <= '{999999999, 9}'"
    assert await fleet.store.database.fetch(older) == []
    assert await fleet.claim(labels=("region=us",), fontset=(2026,)) == []
    assert (await fleet.one(labels=("gpu", *EU), free=2)).lease.job_id == plain.id
    await fleet.one(labels=EU, fontset=(2026,))


async def test_a_preference_holds_only_while_a_preferred_runner_is_idle(fleet):
    await connect(fleet, "eu", EU)
    for _ in range(2):
        await fleet.add(preferred_labels=EU)
    assert await fleet.claim("us") == []
    await fleet.one("eu", labels=EU)
    await fleet.one("us")


@pytest.mark.parametrize(("tries", "claimed"), [(1, 1), (2, 0)])
async def test_only_a_retry_avoids_the_runner_of_an_interrupted_session(fleet, tries, claimed):
    await connect(fleet, "good")
    caller = "INSERT INTO rota.open_jobs (id, kind, payload, tries) VALUES (gen_random_uuid(), 'cut', '{}', $1)"
    ((execution,),) = await fleet.store.database.fetch(f"{caller} RETURNING id::text", tries)
    await fleet.add(execution=execution, work_key="cut")
    lease = (await fleet.one("slow")).lease
    await fleet.store.accept(lease, now=fleet.now)
    await fleet.store.cancel([lease.job_id], now=fleet.now)
    await fleet.store.end([JobOutcome(lease, "cancelled")], now=fleet.now)
    await fleet.add(execution=execution, work_key="cut")
    assert len(await fleet.claim("slow")) == claimed


@pytest.mark.parametrize(
    ("op", "error_class", "blamed"),
    [
        ("ffmpeg", class_name(JobTimeout("")), True),
        ("ffmpeg", "Stalled", True),
        ("ffmpeg", "ChildDied", False),
        ("ffmpeg", None, False),
        (None, "Stalled", False),
    ],
)
async def test_an_interrupted_session_gives_a_strike_only_if_an_op_ran_until_a_timeout(fleet, op, error_class, blamed):
    database = fleet.store.database
    caller = "INSERT INTO rota.open_jobs (id, kind, payload, tries) VALUES (gen_random_uuid(), 'cut', '{}', 2)"
    ((execution,),) = await database.fetch(f"{caller} RETURNING id::text")
    await run(fleet, "slow", "another job", fails="runner")
    await fleet.add(execution=execution, work_key="cut")
    lease = (await fleet.one("slow")).lease
    await fleet.store.accept(lease, now=fleet.now)
    await fleet.store.cancel([lease.job_id], now=fleet.now)
    await fleet.store.end([JobOutcome(lease, "cancelled", interrupted_op=op)], now=fleet.now)
    await database.fetch(
        "INSERT INTO rota.tries (job_id, epoch, started_at, ended_at, holder, ended, error_class) "
        "VALUES ($1::text::uuid, 0, now(), now(), 'worker', 'retry', $2)",
        execution,
        error_class,
    )
    await fleet.add(execution=execution, work_key="cut")
    await fleet.store.end([JobOutcome((await fleet.one("good")).lease, "done")], now=fleet.now)
    ((strikes,),) = await database.fetch("SELECT strikes FROM rota.failing_machines")
    assert bool(strikes) == blamed


async def refuse(fleet, name):
    """Has a runner refuse the queued job, and returns whether its work may run again."""
    lease = (await fleet.one(name)).lease
    await fleet.store.end([JobOutcome(lease, "failed", "Invalid data", failure_class="input")], now=fleet.now)
    return (await fleet.store.job(lease.job_id)).rerun


async def test_input_is_bad_once_each_build_has_refused_it_and_a_later_run_starts_afresh(fleet):
    for name in ("5a", "5b", "7", "9"):
        await connect(fleet, name)
    await fleet.store.database.fetch("UPDATE rota.runner_connections SET build = left(runner_id, 1)")
    await fleet.add(execution="a", work_key="cut")
    assert await refuse(fleet, "5a")
    await fleet.add(execution="a", work_key="cut")
    assert await fleet.claim("5b") == []
    assert await refuse(fleet, "7")
    await fleet.add(execution="a", work_key="cut")
    assert await fleet.claim("5a") == await fleet.claim("7") == []
    assert not await refuse(fleet, "9")
    await fleet.add(execution="a", work_key="cut")
    assert await refuse(fleet, "5b")


@pytest.mark.parametrize("change", ["takes_work = false", "job_types = '{}'", "build = NULL", "build = 'old'"])
async def test_a_refusal_is_final_unless_a_runner_with_another_build_would_take_the_work(fleet, change):
    await connect(fleet, "old")
    await connect(fleet, "new")
    await fleet.store.database.fetch("UPDATE rota.runner_connections SET build = runner_id")
    await fleet.store.database.fetch(f"UPDATE rota.runner_connections SET {change} WHERE runner_id = 'new'")
    await fleet.add()
    assert not await refuse(fleet, "old")


@pytest.mark.parametrize("leaves_first", [False, True])
async def test_refused_work_waits_half_a_minute_for_a_build_that_may_be_restarting(fleet, leaves_first):
    async def leave():
        await fleet.store._fetch("unlist_runners.sql", "other", ["new"])
        await fleet.store._fetch("tidy.sql", 600, 10, None)

    await connect(fleet, "old")
    await connect(fleet, "new")
    await fleet.store.database.fetch("UPDATE rota.runner_connections SET build = runner_id")
    if leaves_first:
        await leave()
    await fleet.add(execution="a", work_key="cut")
    assert await refuse(fleet, "old")
    await fleet.add(execution="a", work_key="cut")
    await leave()
    assert await fleet.claim("old") == []
    await fleet.store.database.fetch("UPDATE rota.runner_connections SET stopped_at = stopped_at - interval '1 hour'")
    assert not await refuse(fleet, "old")
    await leave()
    assert await fleet.store.database.fetch("SELECT FROM rota.runner_connections WHERE runner_id = 'new'") == []


async def test_jobs_without_a_tenant_rest_a_runner_for_all(fleet):
    await connect(fleet, "bad")
    await rest(fleet, "default")
    assert [runner.runner_id for runner in await fleet.store.resting()] == ["bad"]


async def test_a_runner_that_claims_to_stop_again_and_again_gets_twenty_free_runs(fleet):
    reruns = []
    for number in range(21):
        job = await fleet.add(execution="a", work_key=f"cut-{number}")
        await fleet.store.expire((await fleet.one()).lease, reason=RUNNER_STOPPED, stopped=True)
        reruns.append((await fleet.store.job(job.id)).rerun)
    assert reruns == [True] * 20 + [False]


async def test_a_retry_does_not_return_to_a_preferred_runner(fleet):
    await connect(fleet, "eu", EU)
    await connect(fleet, "us")
    await run(fleet, "eu", "a", fails="runner")
    await fleet.add(execution="a", preferred_labels=EU)
    assert await fleet.claim("eu", labels=EU) == []
    await fleet.one("us")


@pytest.mark.parametrize(
    "change",
    [
        "runner_connections SET takes_work = false",
        "runner_connections SET job_types = '{}'",
        "runner_connections SET declined = ARRAY(SELECT id FROM rota.open_jobs)",
        "gateways SET seen_at = now() - interval '1 minute'",
    ],
)
async def test_a_retry_waits_for_a_busy_runner_while_that_one_would_take_it(fleet, change):
    await connect(fleet, "good")
    await fleet.add()
    await fleet.one("good")
    await run(fleet, "bad", "a", fails="runner")
    await fleet.add(execution="a")
    assert await fleet.claim("bad") == []
    await run(fleet, "bad", "behind the retry")
    await fleet.store.database.fetch(f"UPDATE rota.{change}")
    await fleet.one("bad")


async def test_work_that_has_failed_everywhere_runs_anywhere(fleet):
    await connect(fleet, "one")
    await connect(fleet, "two")
    for name in ("one", "two", "two", "one"):
        await run(fleet, name, "a", fails="runner")
    errors = await fleet.store.database.fetch("SELECT last_error FROM rota.failing_machines")
    assert len(errors) == 2 and not any("hunter2" in error for (error,) in errors)


async def test_bad_input_and_an_orderly_stop_are_not_the_runners_fault(fleet):
    await run(fleet, "one", "a", fails="input")
    await fleet.add()
    assert await fleet.store.expire((await fleet.one()).lease, reason=RUNNER_STOPPED, stopped=True)
    assert await fleet.store.database.fetch("SELECT FROM rota.machine_failures") == []


@pytest.mark.parametrize("one_shot", [False, True])
async def test_work_whose_lease_expired_goes_to_another_runner(fleet, one_shot):
    await connect(fleet, "good")
    await fleet.add(execution="a", one_shot=one_shot)
    await fleet.one("bad")
    fleet.advance(46)
    await fleet.store.reap(now=fleet.now)
    if not one_shot:
        await fleet.add(execution="a")
    assert await fleet.claim("bad") == []
    await fleet.one("good")


async def test_a_resting_runner_returns_through_a_single_trial_job(fleet):
    await rest(fleet)
    for _ in range(3):
        await fleet.add()
    assert await fleet.claim("bad", free=3) == []
    fleet.advance(31)
    trial = await fleet.one("bad", free=3)
    assert await fleet.claim("bad", free=3) == []
    await fleet.store.end([JobOutcome(trial.lease, "done")], now=fleet.now)
    assert len(await fleet.claim("bad", free=3)) == 2


async def test_a_resting_runner_takes_work_that_no_other_can(fleet):
    await rest(fleet)
    await fleet.add(required_labels=EU)
    await fleet.one("bad", labels=EU)


async def test_a_last_try_is_never_a_trial(fleet):
    await rest(fleet)
    await fleet.add(last_try=True)
    fleet.advance(31)
    assert await fleet.claim("bad") == []


async def test_a_resting_runner_is_reported_only_while_it_is_connected(fleet):
    await rest(fleet)
    machines = MachineStore(fleet.store.database)
    assert await machines.resting() == await fleet.store.resting() == []
    await connect(fleet, "bad")
    assert [row.machine for row in await machines.resting()] == ["bad"]
    assert await fleet.store.resting() == [], "it takes the jobs of other tenants"
    await fleet.store.database.fetch("UPDATE rota.failing_machines SET only_tenant = NULL")
    assert await fleet.store.resting() == [RestingRunner("bad", "CloudPool", 1)]


async def test_simultaneous_failures_all_count_in_whatever_order_they_get_the_lock(fleet):
    fetch = fleet.store.database.fetch
    for work, earlier in (("a", 0), ("b", 1), ("c", 2)):
        at = fleet.now - timedelta(milliseconds=earlier)
        await fetch("SELECT rota.machine_failed('runner', 'video.compile', 'bad', $1, '', 'hung', $2)", work, at)
    for work in "abc":
        await run(fleet, "good", work)
    assert await fetch("SELECT FROM rota.failing_machines WHERE resting_since IS NOT NULL")
