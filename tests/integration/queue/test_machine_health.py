"""The rule by which exec servers and runners rest, in the schema and in the simulations' model of it."""

from datetime import UTC, datetime
from random import Random

import asyncpg
import pytest

from tests.reference.machines import ReferenceMachines

OCR = ("exec", "ocr")


def resting(machines, tenant=None):
    return [row.machine for row in machines.failing(0) if row.rests_for(tenant)]


def retry_elsewhere(machines, jobs, *, tenant=None, call=""):
    for job in jobs:
        machines.failed(*OCR, "bad", job, "", "no data", 0)
        machines.succeeded(*OCR, "good", job, call, tenant, 0)


def test_a_machine_rests_when_the_same_calls_of_three_jobs_succeed_elsewhere():
    machines = ReferenceMachines()
    retry_elsewhere(machines, "aabb")
    retry_elsewhere(machines, "cde", call="another")
    assert resting(machines) == []
    retry_elsewhere(machines, "f")
    assert resting(machines) == resting(machines, "acme") == ["bad"]


def test_a_failure_before_the_last_success_of_a_machine_is_no_strike():
    machines = ReferenceMachines()
    for job in "abc":
        machines.failed(*OCR, "one", job, "", "outage", 0)
    machines.succeeded(*OCR, "one", "d", "", None, 1)
    machines.failed(*OCR, "one", "e", "", "bad input", 2)
    for job in "abc":
        machines.succeeded(*OCR, "two", job, "", None, 3)
    assert resting(machines) == []


def test_one_tenant_rests_a_machine_only_for_itself():
    machines = ReferenceMachines()
    retry_elsewhere(machines, "abcdef", tenant="acme")
    assert (resting(machines, "acme"), resting(machines, "other"), resting(machines)) == (["bad"], [], [])
    retry_elsewhere(machines, "g", tenant="other")
    assert resting(machines, "third") == ["bad"]


def test_trials_are_single_and_back_off_until_one_succeeds():
    machines = ReferenceMachines()
    retry_elsewhere(machines, "abc")
    assert [machines.begin_trial(*OCR, "bad", at) for at in (29, 30, 100)] == [False, True, False]
    machines.failed(*OCR, "bad", "d", "", "no data", 100)
    assert [machines.begin_trial(*OCR, "bad", at) for at in (159, 160)] == [False, True]
    machines.succeeded(*OCR, "bad", "e", "", None, 161)
    assert resting(machines) == []


@pytest.mark.ci
async def test_the_schema_agrees_with_the_model(any_migrated_dsn):
    random, model, at, ranks, trials = Random(1), ReferenceMachines(), 0, set(), 0
    conn = await asyncpg.connect(any_migrated_dsn)
    try:
        for step in range(700):
            at += random.choice([0, 1, 20])
            now, job = datetime.fromtimestamp(at, UTC), step // 12 + random.randrange(3)
            tenant = "acme" if job % 7 else (None, "other")[job % 2]
            machine = ("exec", random.choice(["ocr"] * 7 + ["cut"]), random.choice(["bad", "flaky", "good"]))
            call = (*machine, str(job), random.choice("aaab"))
            asked = (*machine, str(job), tenant, random.random() < 0.5)
            rank, trial = await conn.fetchrow(
                "SELECT rota.machine_rank($1, $2, $3, $4, $5, $6), rota.begin_machine_trial($1, $2, $3, $7)",
                *asked,
                now,
            )
            assert (rank, trial) == (model.rank(*asked), model.begin_trial(*machine, at)), step
            ranks.add(rank)
            trials += trial
            if random.random() < {"bad": 0.98, "flaky": 0.8, "good": 0.1}[machine[2]]:
                model.failed(*call, "error", at)
                await conn.execute("SELECT rota.machine_failed($1, $2, $3, $4, $5, 'error', $6)", *call, now)
            else:
                model.succeeded(*call, tenant, at)
                await conn.execute("SELECT rota.machine_succeeded($1, $2, $3, $4, $5, $6, $7)", *call, tenant, now)
    finally:
        await conn.close()
    assert ranks == {0, 1, 2, 3, 4}
    assert trials > 3
