"""The live jobs of a replica: their indexes, their timers, and the facts that their ends record."""

from random import Random

import pytest

from rota.runners.gateway.core import events, jobs
from rota.runners.gateway.core.claim_coalescer import ClaimCoalescer
from rota.runners.gateway.core.connections import Connections
from rota.runners.gateway.core.events import Lease
from rota.runners.gateway.core.jobs import LiveJobs, class_of_fault, end_cancelled
from rota.runners.gateway.core.op_gate import InFlight
from rota.runners.gateway.core.ops import RECONNECT_WAIT_S, Ops
from rota.runners.gateway.core.outbox import Outbox
from rota.runners.gateway.core.state import Registry, RunnerConnection, State
from rota.runners.gateway.core.timers import Timers
from tests.unit.runners.gateway.core.harness import DESKTOP, JOB, OTHER, POOL, job_of


@pytest.fixture
def timers():
    return Timers()


@pytest.fixture
def live_jobs(timers):
    out = Outbox(Random(1))
    return LiveJobs(out, Connections(out, Registry(), timers), timers, Ops(out), ClaimCoalescer())


def connection(identity=POOL):
    return RunnerConnection(1, "host", 0.0, identity=identity)


def stat_op(*, sent):
    return InFlight("op-1", "stat", {}, 30, 600, sent=sent)


def test_a_job_is_found_only_under_its_own_epoch(live_jobs):
    live = live_jobs.enter(connection(), job_of(epoch=2), State.RUNNING)
    assert [live_jobs.of(Lease(JOB, epoch)) for epoch in (1, 2, 3)] == [None, live, None]


def test_a_forgotten_job_leaves_every_index_and_the_runners_other_job_stays(live_jobs, timers):
    conn = connection()
    first, second = (live_jobs.enter(conn, job_of(job_id), State.RUNNING) for job_id in (JOB, OTHER))
    live_jobs.attach(conn, first)
    live_jobs.watch(first)
    live_jobs.forget(first, "closed")
    assert live_jobs.by_id == {OTHER: second}
    assert live_jobs.of_runner("worker-1") == [second]
    assert live_jobs.of_session(first.job.session_id) is None
    assert (conn.jobs, timers.next_at()) == ({}, None)


def test_a_job_moves_to_its_runners_new_connection_with_its_op_unsent(live_jobs):
    old, new = connection(), connection()
    live = live_jobs.enter(old, job_of(), State.RUNNING)
    live_jobs.attach(old, live)
    live.gate.op = stat_op(sent=True)
    live_jobs.attach(new, live)
    assert (old.jobs, new.jobs) == ({}, {JOB: live})
    assert not live.gate.op.sent


@pytest.mark.parametrize(
    ("state", "age_s", "answer_by", "due_at"),
    [
        (State.RUNNING, 0, None, 45),
        (State.RUNNING, 580, None, 20),
        (State.OFFERED, 580, None, 45),
        (State.CANCELLING, 599, 10, 10),
    ],
)
def test_the_timer_is_the_earliest_of_lease_answer_and_running_session(
    live_jobs, timers, *, state, age_s, answer_by, due_at
):
    live = live_jobs.enter(connection(), job_of(timeout_s=600, age_s=age_s), state)
    live.answer_by = answer_by
    live_jobs.watch(live)
    assert timers.next_at() == due_at


@pytest.mark.parametrize(("sent", "due_at"), [(False, RECONNECT_WAIT_S), (True, 45)])
def test_only_an_unsent_op_limits_the_wait_for_a_disconnected_runner(live_jobs, timers, sent, due_at):
    live = live_jobs.enter(connection(), job_of(), State.RUNNING)
    live.left_at, live.gate.op = 0, stat_op(sent=sent)
    live_jobs.watch(live)
    assert timers.next_at() == due_at


def test_only_the_latest_leases_that_their_runner_ended_are_remembered(live_jobs, monkeypatch):
    monkeypatch.setattr(jobs, "ENDED_MAX", 2)
    for epoch in (1, 2, 3, 4):
        live_jobs.forget(live_jobs.enter(connection(), job_of(epoch=epoch), State.RUNNING), "", by_runner=epoch < 4)
    assert [epoch for epoch in (1, 2, 3, 4) if live_jobs.has_ended(Lease(JOB, epoch))] == [2, 3]


@pytest.mark.parametrize(("sent", "interrupted"), [(True, "stat"), (False, None)])
def test_a_cancel_interrupts_only_an_op_that_was_sent(live_jobs, sent, interrupted):
    live = live_jobs.enter(connection(), job_of(), State.CANCELLING)
    live.gate.op, live.op_faults, live.refused = stat_op(sent=sent), {"stat": None, "stage": "no space"}, True
    assert end_cancelled(live) == events.EndCancelled(Lease(JOB, 1), "no space", True, interrupted)


@pytest.mark.parametrize(("identity", "expected"), [(POOL, "platform"), (DESKTOP, "runner"), (None, "runner")])
def test_only_a_pool_runners_fault_is_the_platforms(identity, expected):
    assert class_of_fault(connection(identity)) == expected
