"""What `rota jobs why` says about the sessions and workspaces of a queue job."""

from dataclasses import replace
from uuid import uuid4

import pytest

from rota.queue.job import State
from rota.queue.monitor.explain import Explanation
from rota.runners.monitor.executions import ExecutionJob, with_workspaces
from tests.unit.queue.monitor.test_explain import job as queue_job
from tests.unit.runners.monitor.samples import (
    ID,
    NOW,
    WORKSPACE,
)


@pytest.mark.parametrize(
    ("state", "epoch", "codes"),
    [("leased", 1, ["session_open"]), ("expired", 1, []), ("queued", 2, ["workspace_waiting"]), ("done", 2, [])],
)
def test_a_running_job_waits_for_a_runner_or_for_the_session_of_an_earlier_try(state, epoch, codes):
    row = queue_job(state=State.LEASED, lease_epoch=2)
    jobs = [ExecutionJob(ID, WORKSPACE, state, "acme", "e", row.now, row.id, epoch)]
    assert [gate.code for gate in with_workspaces(Explanation("", []), row, jobs).gates] == codes


def test_only_rebuilds_that_ran_in_the_latest_try_are_counted():
    row = queue_job(state=State.DONE, lease_epoch=2)
    rebuilt = ExecutionJob(ID, WORKSPACE, "expired", "acme", "e", NOW, row.id, 2, accepted_at=NOW, replaces=uuid4())
    jobs = [replace(rebuilt, execution_epoch=1), rebuilt, replace(rebuilt, accepted_at=None), rebuilt]
    (gate,) = with_workspaces(Explanation("", []), row, jobs).gates
    assert gate.words == "Its workspace was rebuilt twice in its last try."
