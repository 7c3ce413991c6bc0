"""When a runner sends heartbeats, and what their replies prove."""

from random import Random

import pytest

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.heartbeats import Heartbeats
from rota.runners.agent.jobs import HeldJobs
from rota.runners.agent.outbox import Outbox, Phase
from rota.runners.frames import Frame
from rota.runners.messages import LeaseAnswer
from tests.unit.runners.agent.harness import (
    ASSIGN,
    CONFIRMED,
    JOB,
    Harness,
    accepted,
    of_type,
    sent,
    with_job,
)


def test_a_duplicated_heartbeat_reply_counts_once() -> None:
    harness = with_job()
    harness.wait(31)  # three heartbeats are unanswered
    deadline = harness.core._jobs.by_id[JOB].deadline
    answer = messages.GatewayHeartbeat(server_time="x", leases=(LeaseAnswer(job_id=JOB, ok=True),))
    for _ in range(3):
        harness(events.Received(harness.link, Frame("same", answer)))
    assert harness.core._jobs.by_id[JOB].deadline == deadline, "the first heartbeat did not list the job"


@pytest.mark.parametrize(("requested_s", "every_s"), [(15, 15), (5, 5), (60, 15), (0, 1)])
def test_heartbeats_use_the_requested_interval_up_to_15_s(requested_s: int, every_s: int) -> None:
    harness = Harness()
    harness.connect(heartbeat_sec=requested_s)
    heartbeats = [m for m in sent(harness.wait(30, answers=True)) if isinstance(m, messages.RunnerHeartbeat)]
    assert len(heartbeats) == 30 // every_s


@pytest.mark.parametrize("heartbeat_s", [0, 1, 15, 2**63 - 1])
def test_the_heartbeat_interval_stays_between_1_and_15_s(heartbeat_s: int) -> None:
    harness = Harness()
    harness.connect(heartbeat_sec=heartbeat_s)
    at = harness.core.next_at()
    assert at is not None
    assert 1 <= at - harness.now <= 15


def test_a_burst_of_jobs_causes_few_heartbeats_and_all_are_listed():
    harness = accepted(slots=9)
    commands = [command for number in range(8) for command in harness.assign(f"{JOB[:-2]}b{number}")]
    assert len(of_type(messages.RunnerHeartbeat, sent(commands))) == 1
    (heartbeat,) = sent(harness.receive(CONFIRMED))
    assert len(heartbeat.running) == 9


def holding_a_job():
    """Returns the parts of a connected runner that has accepted a job at time 0."""
    outbox = Outbox(Random(1), Phase.OPEN)
    jobs = HeldJobs(outbox)
    jobs.take(Frame("assign", ASSIGN, JOB), ASSIGN, lambda: None)
    return outbox, jobs.by_id[JOB], Heartbeats(outbox, jobs)


def test_a_confirmed_lease_counts_from_the_oldest_unanswered_heartbeat():
    outbox, held, heartbeats = holding_a_job()
    for outbox.now in (5, 20):
        heartbeats.send(0)
    outbox.now = 25
    heartbeats.answered(Frame("first", CONFIRMED), CONFIRMED)
    assert held.deadline == 5 + 45
    heartbeats.answered(Frame("second", CONFIRMED), CONFIRMED)
    assert held.deadline == 20 + 45


def test_a_reply_does_not_confirm_a_heartbeat_of_an_ended_connection():
    _, held, heartbeats = holding_a_job()
    heartbeats.send(0)
    heartbeats.stop()
    heartbeats.answered(Frame("late", CONFIRMED), CONFIRMED)
    assert held.deadline == 30


def test_no_heartbeat_is_sent_before_the_welcome():
    outbox, _, heartbeats = holding_a_job()
    outbox.phase = Phase.GREETING
    heartbeats.start(15)
    heartbeats.send_if_due(0)
    assert not heartbeats.pending
