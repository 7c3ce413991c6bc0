"""Which jobs avoid a resting machine, and the order in which a job prefers machines."""

from datetime import UTC, datetime

import pytest

from rota.model.machines import FailingMachine, rank

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


@pytest.mark.parametrize(
    ("resting_since", "only_tenant", "avoided_by"),
    [
        (None, None, []),
        (None, "ann", []),
        (NOON, None, [None, "ann", "bob"]),
        (NOON, "ann", ["ann"]),
    ],
)
def test_a_machine_rests_for_all_jobs_or_for_those_of_one_tenant(resting_since, only_tenant, avoided_by):
    machine = FailingMachine("exec", "cut", "box", "It failed.", resting_since, only_tenant)
    assert [tenant for tenant in (None, "ann", "bob") if machine.rests_for(tenant)] == avoided_by


@pytest.mark.parametrize(
    ("resting", "failed", "with_tries_left", "on_the_last_try"),
    [
        pytest.param(False, False, 0, 0, id="healthy"),
        pytest.param(True, False, 1, 3, id="resting"),
        pytest.param(False, True, 2, 2, id="the job failed there"),
        pytest.param(True, True, 4, 4, id="both"),
    ],
)
def test_a_job_prefers_a_resting_machine_to_one_that_failed_it_except_on_its_last_try(
    resting, failed, with_tries_left, on_the_last_try
):
    assert rank(resting=resting, failed=failed, last_try=False) == with_tries_left
    assert rank(resting=resting, failed=failed, last_try=True) == on_the_last_try
