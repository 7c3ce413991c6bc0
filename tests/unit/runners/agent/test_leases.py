"""How a runner keeps and gives up its jobs: across sleeps, welcomes and replaced connections."""

import msgspec
import pytest

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.events import Answer
from rota.runners.agent.machine import CATCH_UP_S, Phase
from rota.runners.frames import Frame, encode, from_gateway
from rota.runners.messages import Held, LeaseAnswer
from tests.unit.runners.agent.test_machine import JOB, WELCOME, connected, of_type, sent

MINE = (Held(job_id=JOB, lease_epoch=1),)
RESUMED = msgspec.structs.replace(WELCOME, resumed=MINE)
CONFIRMED = messages.GatewayHeartbeat(server_time="x", leases=(LeaseAnswer(job_id=JOB, ok=True),))


def accepted(**changes):
    """Returns a runner that has accepted a job, and waits for the reply to the heartbeat that lists it."""
    harness = connected(**changes)
    harness.receive(CONFIRMED)
    (heartbeat,) = of_type(messages.RunnerHeartbeat, sent(harness.assign()))
    assert heartbeat.running == MINE
    return harness


def confirmed():
    harness = accepted()
    harness.receive(CONFIRMED)
    return harness


def unanswered_later():
    """Returns a runner whose lease is confirmed for 30 s more, and whose latest heartbeat is unanswered."""
    harness = confirmed()
    assert of_type(messages.RunnerHeartbeat, sent(harness.wait(15)))
    return harness


def sleep(harness, seconds):
    harness.now += seconds
    return harness(events.Tick())


def hello(harness):
    """Connects, and returns the leases that the hello lists."""
    if harness.core.phase is Phase.OPEN:
        harness(events.Dropped(harness.link, 1006, ""))
    while harness.core.phase is not Phase.DIALLING:
        harness.wait(0.1)
    (command,) = of_type(events.SendHello, harness(events.Connected(harness.link)))
    return command.running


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
    assert harness.core.held == {}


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


def test_a_burst_of_jobs_causes_few_heartbeats_and_all_are_listed():
    harness = accepted(slots=9)
    commands = [command for number in range(8) for command in harness.assign(f"{JOB[:-2]}b{number}")]
    assert len(of_type(messages.RunnerHeartbeat, sent(commands))) == 1
    (heartbeat,) = sent(harness.receive(CONFIRMED))
    assert len(heartbeat.running) == 9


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


REPEATS = [
    ("close", {"x": 1}),
    ("teleport", {"x": 1}),
    ("stat", {"path": 7}),
    ("stat", "no object"),
    ("stat", {"path": "b"}),
]


@pytest.mark.parametrize(("op", "args"), REPEATS)
def test_a_repeated_op_id_gets_its_cached_answer_whatever_it_asks_for(op, args):
    harness = confirmed()
    harness.request_op()
    assert harness.request_op(op=op, args=args) == [], "the first op is running"
    harness(events.OpEnded(JOB, 1, "op-1", Answer({"exists": True, "bytes": 1})))
    assert harness.request_op(op=op, args=args) == [events.LoadResult(JOB, 1, "op-1")]


@pytest.mark.parametrize(("op", "args"), REPEATS[1:4])
def test_the_error_of_an_invalid_op_is_cached_too(op, args):
    harness = confirmed()
    commands = harness.request_op(op=op, args=args)
    assert [cache.answer.error for cache in of_type(events.CacheResult, commands)] == [sent(commands)[0].error]
    assert harness.request_op(op="close") == [events.LoadResult(JOB, 1, "op-1")]
    assert of_type(events.RunOp, harness.request_op("op-2"))


def superseded(harness):
    """Closes the connection with 4409, and returns the commands and the delay before the next attempt."""
    commands, since = harness(events.Dropped(harness.link, 4409, "superseded")), harness.now
    while harness.core.phase is not Phase.DIALLING:
        harness.wait(1)
    return commands, harness.now - since


def test_a_superseded_runner_names_the_cause_and_waits_longer_each_time():
    harness = confirmed()
    commands, wait_s = superseded(harness)
    assert 60 <= wait_s <= 120
    assert [end.job_id for end in of_type(events.EndSession, commands)] == [JOB]
    assert any(notice.urgent and "same device key" in notice.text for notice in of_type(events.Notify, commands))
    for least_s in (120, 240, 480, 480):
        harness.connect()
        harness.wait(960, answers=True)  # the other machine's longest delay
        assert least_s <= superseded(harness)[1] <= 2 * least_s
    harness.connect()
    harness.wait(3600, answers=True)
    assert superseded(harness)[1] <= 120


def test_a_runner_that_may_have_superseded_itself_returns_within_its_lease():
    harness = confirmed()
    hello(harness)
    harness(events.Dropped(harness.link, 1006, ""))  # this hello may still reach a gateway
    hello(harness)
    harness.receive(RESUMED)
    commands, wait_s = superseded(harness)
    assert of_type(events.EndSession, commands) == [] and wait_s <= 19
    assert hello(harness) == MINE
