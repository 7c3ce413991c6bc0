"""How a runner accepts, keeps and gives up its jobs: across sleeps, welcomes, cancellations and lost leases."""

import msgspec
import pytest

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.events import Answer
from rota.runners.agent.jobs import State
from rota.runners.agent.machine import CATCH_UP_S
from rota.runners.frames import Frame, encode, from_gateway
from rota.runners.messages import LeaseAnswer
from tests.unit.runners.agent.harness import (
    CONFIRMED,
    JOB,
    MINE,
    OTHER,
    RESUMED,
    WELCOME,
    accepted,
    confirmed,
    connected,
    hello,
    of_type,
    sent,
    with_job,
)


def unanswered_later():
    """Returns a runner whose lease is confirmed for 30 s more, and whose latest heartbeat is unanswered."""
    harness = confirmed()
    assert of_type(messages.RunnerHeartbeat, sent(harness.wait(15)))
    return harness


def sleep(harness, seconds):
    harness.now += seconds
    return harness(events.Tick())


def greeting():
    """Returns a runner whose lease is confirmed for 30 s more, and whose hello is unanswered."""
    harness = unanswered_later()
    hello(harness)
    return harness


@pytest.mark.parametrize("state", [accepted, confirmed, unanswered_later, greeting])
@pytest.mark.parametrize("seconds", [26, 30, 35, 43.5])
def test_a_session_resumes_after_any_sleep_within_its_lease(state, seconds):
    harness = state()
    assert of_type(events.EndSession, sleep(harness, seconds)) == []
    assert hello(harness) == MINE
    assert of_type(events.EndSession, harness.receive(RESUMED)) == []
    assert of_type(events.RunOp, harness.request_op())


@pytest.mark.parametrize("state", [accepted, confirmed, unanswered_later])
@pytest.mark.parametrize("working", [False, True])
@pytest.mark.parametrize("seconds", [44, 46, 86_400])
def test_a_sleep_beyond_the_lease_stops_the_job_which_is_not_listed(state, working, seconds):
    harness = state()
    if working:
        harness.request_op()
    assert len(of_type(events.EndSession, sleep(harness, seconds))) == 1
    assert hello(harness) == ()
    (heartbeat,) = of_type(messages.RunnerHeartbeat, sent(harness.receive(WELCOME)))
    assert heartbeat.running == ()
    assert [type(message) for message in sent(harness(events.SessionEnded(JOB, 1)))] == [messages.Ready]
    assert harness.core._jobs.by_id == {}


@pytest.mark.parametrize("state", [accepted, unanswered_later])
@pytest.mark.parametrize("replied", [True, False])
def test_a_running_op_survives_a_sleep_only_if_the_waiting_reply_confirms_its_lease(state, replied):
    harness = state()
    harness.request_op()
    commands = sleep(harness, 40)
    assert harness.request_op("op-2") == [], "other messages of the stale connection are ignored"
    if replied:
        commands += harness.receive(CONFIRMED)
    commands += harness.wait(CATCH_UP_S)
    assert bool(of_type(events.EndSession, commands)) is not replied
    assert len(of_type(events.Dial, commands)) == 1
    assert hello(harness) == (MINE if replied else ())


def test_an_op_waits_while_the_lease_is_uncertain():
    harness = accepted()
    harness.wait(31)
    assert harness.request_op() == []
    assert len(of_type(events.RunOp, harness.receive(CONFIRMED))) == 1
    assert harness.request_op() == [], "it is running"


@pytest.mark.parametrize(
    ("state", "working", "after_s"),
    [(accepted, True, 29), (accepted, False, 44), (confirmed, True, 44), (confirmed, False, 44)],
)
def test_a_connected_runner_that_gives_up_a_lease_tells_the_gateway(state, working, after_s):
    harness = state()
    if working:
        harness.request_op()
    commands = harness.wait(20)
    harness(events.BytesReceived(harness.link))
    assert of_type(events.EndSession, commands + harness.wait(after_s - 20.1)) == []
    assert len(of_type(events.EndSession, harness.wait(0.2))) == 1
    (fail,) = of_type(messages.Fail, sent(harness(events.SessionEnded(JOB, 1))))
    assert fail.code == "session_lost"


@pytest.mark.parametrize("ended_first", [True, False])
def test_a_job_that_stops_between_hello_and_welcome_is_given_up_at_once(ended_first):
    harness = confirmed()
    sleep(harness, 43.5)
    assert hello(harness) == MINE
    assert of_type(events.EndSession, harness.wait(1))
    steps = [lambda: harness(events.SessionEnded(JOB, 1)), lambda: harness.receive(RESUMED)]
    messages_sent = [message for step in (steps if ended_first else steps[::-1]) for message in sent(step())]
    assert [fail.code for fail in of_type(messages.Fail, messages_sent)] == ["session_lost"]
    assert {heartbeat.running for heartbeat in of_type(messages.RunnerHeartbeat, messages_sent)} == {()}


@pytest.mark.parametrize("how", ["close", "user", "lease_lost", "failure"])
def test_an_ended_job_is_not_listed_once_the_gateway_has_read_its_outcome(how):
    harness = confirmed()
    if how == "close":
        harness.request_op(op="close")
    elif how == "failure":
        harness(events.SessionFailed(JOB, 1, "disk_full", "no space"))
    else:
        harness.receive(messages.Cancel(reason=how, grace_sec=10), job_id=JOB)
    commands = harness.wait(15) + harness(events.SessionEnded(JOB, 1))
    assert [heartbeat.running for heartbeat in of_type(messages.RunnerHeartbeat, sent(commands))] == [(), ()]
    harness.receive(CONFIRMED)
    harness.receive(CONFIRMED)
    assert hello(harness) == ()


def test_a_cancelled_job_is_not_listed_even_if_its_confirmation_was_lost():
    harness = confirmed()
    harness.receive(messages.Cancel(reason="user", grace_sec=10), job_id=JOB)
    harness(events.SessionEnded(JOB, 1))
    assert hello(harness) == ()


@pytest.mark.parametrize(
    "resumed",
    [
        b"",
        b'"resumed":null,',
        b'"resumed":[],',
        b'"resumed":[{"jobId":"%b","leaseEpoch":2}],' % JOB.encode(),
        b'"resumed":[{"jobId":"0197c7a0-0000-7000-8000-0000000000ff","leaseEpoch":1}],',
    ],
)
def test_a_job_that_the_welcome_does_not_resume_stops_at_once(resumed):
    harness = confirmed()
    harness.request_op()
    hello(harness)
    text = encode(Frame("w", WELCOME)).replace(b',"resumed":[]', b"").replace(b'"runnerId"', resumed + b'"runnerId"')
    commands = harness(events.Received(harness.link, from_gateway(text)))
    assert [end.job_id for end in of_type(events.EndSession, commands)] == [JOB]
    assert [heartbeat.running for heartbeat in of_type(messages.RunnerHeartbeat, sent(commands))] == [()]
    assert harness.request_op("op-2") == []


@pytest.mark.parametrize("ended_first", [True, False])
def test_the_cancel_that_follows_a_welcome_is_confirmed(ended_first):
    harness = confirmed()
    hello(harness)
    harness.receive(WELCOME)
    cancel = messages.Cancel(reason="user", grace_sec=10)
    steps = [lambda: harness(events.SessionEnded(JOB, 1)), lambda: harness.receive(cancel, job_id=JOB)]
    messages_sent = [message for step in (steps if ended_first else steps[::-1]) for message in sent(step())]
    assert [complete.outcome for complete in of_type(messages.Complete, messages_sent)] == ["cancelled"]


def test_a_job_is_accepted_and_a_second_is_rejected_as_busy() -> None:
    harness = connected()
    commands = harness.assign()
    assert [type(message) for message in sent(commands)] == [messages.Accept, messages.RunnerHeartbeat]
    assert [command.job_id for command in of_type(events.OpenSession, commands)] == [JOB]
    assert harness.assign() == [], "a repeated assignment is ignored"
    assert [message.reason for message in sent(harness.assign(OTHER))] == ["busy"]


def test_close_ends_the_session_and_is_reported_until_acknowledged() -> None:
    harness = with_job()
    (end,) = of_type(events.EndSession, harness.request_op(op="close", args={"x": 1}))
    assert harness.request_op("op-2") == []
    commands = harness(events.SessionEnded(JOB, 1))
    assert end.reason == "closed"
    assert [type(message).__name__ for message in sent(commands)] == ["OpResponse", "Complete", "Ready"]
    assert sent(commands)[2].free_slots == 1
    harness(events.Dropped(harness.link, 1006, ""))
    harness.wait(2)
    (command,) = of_type(events.SendHello, harness(events.Connected(harness.link)))
    assert [held.job_id for held in command.running] == [JOB]
    resumed = (messages.Held(job_id=JOB, lease_epoch=1),)
    commands = harness.receive(msgspec.structs.replace(WELCOME, resumed=resumed))
    assert [type(message).__name__ for message in sent(commands)][:2] == ["OpResponse", "Complete"]
    harness.receive(messages.GatewayHeartbeat(server_time="x", leases=(LeaseAnswer(job_id=JOB, ok=False),)))
    assert harness.core._jobs.by_id == {}


def test_a_cancel_stops_the_session_and_is_acknowledged() -> None:
    harness = with_job()
    harness.request_op()
    (end,) = of_type(events.EndSession, harness.receive(messages.Cancel(reason="user", grace_sec=10), job_id=JOB))
    assert (end.grace_s, end.reason) == (10, "user")
    assert harness(events.OpEnded(JOB, 1, "op-1", Answer({}))) == [], "the cancelled op's result is discarded"
    commands = sent(harness(events.SessionEnded(JOB, 1)))
    assert [getattr(message, "outcome", "") for message in commands] == ["cancelled", ""]


def test_a_lost_lease_stops_the_session_without_reporting_an_outcome() -> None:
    for lost in (
        messages.Cancel(reason="lease_lost", grace_sec=10),
        messages.GatewayHeartbeat(server_time="x", leases=(LeaseAnswer(job_id=JOB, ok=False),)),
    ):
        harness = with_job()
        harness.wait(16)
        commands = harness.receive(lost, job_id=JOB)
        if isinstance(lost, messages.GatewayHeartbeat):  # the first reply is for the heartbeat sent before the job
            assert of_type(events.EndSession, commands) == []
            commands = harness.receive(lost, job_id=JOB)
        assert len(of_type(events.EndSession, commands)) == 1
        ended = sent(harness(events.SessionEnded(JOB, 1)))
        assert {type(message) for message in ended} <= {messages.Ready, messages.RunnerHeartbeat}
        assert harness.core.free_slots == 1


def test_a_failed_session_fails_its_job() -> None:
    harness = with_job()
    assert len(of_type(events.EndSession, harness(events.SessionFailed(JOB, 1, "disk_full", "no space")))) == 1
    (fail, _) = sent(harness(events.SessionEnded(JOB, 1)))
    assert (fail.failure_class, fail.code) == ("runner", "disk_full")


def test_a_reassigned_job_ends_the_old_session_first() -> None:
    harness = with_job(slots=2)
    commands = harness.assign(lease_epoch=2)
    assert [message.reason for message in sent(commands)] == ["busy"]
    assert [(command.job_id, command.epoch) for command in of_type(events.EndSession, commands)] == [(JOB, 1)]


@pytest.mark.parametrize("reason", ["user", "lease_lost"])
def test_the_cancel_grace_period_is_capped_at_a_minute(reason: str) -> None:
    harness = with_job()
    (end,) = of_type(
        events.EndSession, harness.receive(messages.Cancel(reason=reason, grace_sec=2**63 - 1), job_id=JOB)
    )
    assert end.grace_s == 60


def test_events_of_an_earlier_epoch_do_not_affect_the_job():
    harness = connected()
    harness.assign(lease_epoch=2)
    assert harness(events.SessionFailed(JOB, 1, "disk_full", "no space")) == []
    harness(events.SessionFailed(JOB, 2, "disk_full", "no space"))
    assert harness(events.SessionEnded(JOB, 1)) == []
    assert (harness.core._jobs.by_id[JOB].state, harness.core.free_slots) == (State.ENDING, 0)


def test_a_job_that_has_ended_is_accepted_again_under_a_new_epoch():
    harness = with_job()
    harness.request_op(op="close")
    harness(events.SessionEnded(JOB, 1))
    assert harness.core._jobs.by_id[JOB].state is State.DONE
    assert [accept.lease_epoch for accept in of_type(messages.Accept, sent(harness.assign(lease_epoch=2)))] == [2]
    assert harness.core._jobs.by_id[JOB].state is State.RUNNING


def test_a_cancel_that_crosses_a_close_keeps_the_outcome():
    harness = with_job()
    harness.request_op(op="close")
    assert harness.receive(messages.Cancel(reason="user", grace_sec=10), job_id=JOB) == []
    (complete,) = of_type(messages.Complete, sent(harness(events.SessionEnded(JOB, 1))))
    assert complete.outcome == "succeeded"
