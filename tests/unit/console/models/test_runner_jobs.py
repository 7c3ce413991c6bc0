"""The runner jobs of an execution, as the page of a job shows them."""

from decimal import Decimal
from uuid import UUID

import msgspec

from rota.console.models.runner_jobs import runner_job
from rota.runners.monitor.executions import CreditsRow, ExecutionJob
from tests.unit.console.models.rows import NOW

JOB = ExecutionJob(
    UUID(int=2),
    "workspace",
    "done",
    "acme",
    "e1",
    NOW,
    runner_id="mac",
    template="node",
    template_version="22",
    replaces=UUID(int=1),
)


def test_a_job_that_never_ran_has_no_credits():
    assert runner_job(JOB, None).credits is None


def test_credits_are_returned_as_exact_decimal_strings():
    info = runner_job(JOB, CreditsRow(JOB.id, "charged", Decimal("2.50"), Decimal("0.10")))
    assert msgspec.json.encode(info.credits) == b'{"state":"charged","reserved":"2.50","settled":"0.10"}'


def test_a_rebuilt_workspace_names_its_tenant_its_template_and_the_job_that_it_replaces():
    info = runner_job(JOB, None)
    assert (info.tenant, info.runner_id, info.template, info.replaces) == ("acme", "mac", "node 22", UUID(int=1))
