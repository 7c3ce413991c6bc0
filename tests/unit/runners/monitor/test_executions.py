"""What `rota jobs why` says about the sessions and workspaces of a queue job."""

from dataclasses import replace
from datetime import timedelta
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


def gates_of(state, *jobs):
    """Explains a queue job in its second try. Each of `jobs` overrides fields of a workspace of that try."""
    row = queue_job(state=state, lease_epoch=2)
    workspace = ExecutionJob(ID, WORKSPACE, "leased", "acme", "e", row.now - timedelta(seconds=30), row.id, 2)
    return with_workspaces(Explanation("", []), row, [replace(workspace, **fields) for fields in jobs]).gates


@pytest.mark.parametrize(
    ("fields", "purpose", "template"),
    [
        ({"template_version": "2"}, "open its workspace", ""),
        ({"template": "canvas"}, "open its workspace", ", template canvas"),
        (
            {"template": "canvas", "template_version": "2", "replaces": ID},
            "rebuild its lost workspace",
            ", template canvas 2",
        ),
    ],
)
def test_a_waiting_workspace_names_its_purpose_and_template(fields, purpose, template):
    (gate,) = gates_of(State.LEASED, fields)
    assert (gate.words, gate.details) == (f"It has waited 30 s for a runner to {purpose}.", [f"Job {ID}{template}."])


def test_a_held_workspace_counts_from_its_acceptance_and_names_its_runner():
    (gate,) = gates_of(State.LEASED, {"accepted_at": queue_job().now - timedelta(seconds=10), "runner_id": "vm-1"})
    assert (gate.words, gate.details[0]) == ("It has held a workspace for 10 s.", f"Job {ID}, on vm-1.")


def test_a_media_session_is_mentioned_only_if_an_earlier_try_has_left_it_open():
    assert gates_of(State.LEASED, {"job_type": "video.compile"}) == []
    (gate,) = gates_of(State.LEASED, {"job_type": "video.compile", "execution_epoch": 1})
    assert gate.code == "session_open"


@pytest.mark.parametrize(("count", "times"), [(1, "once"), (3, "3 times")])
def test_rebuilds_are_reported_for_a_running_job_but_not_for_a_queued_one(count, times):
    rebuilds = [{"state": "expired", "accepted_at": NOW, "replaces": uuid4()} for _ in range(count)]
    (gate,) = gates_of(State.LEASED, *rebuilds)
    assert gate.words == f"Its workspace was rebuilt {times} in this try."
    assert gate.details == [f"The last lost session was job {rebuilds[-1]['replaces']}."]
    assert gates_of(State.QUEUED, *rebuilds, {}) == []
