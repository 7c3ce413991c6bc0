"""The runner's state machine: its connection, the assignments that it rejects, and its shutdown."""

from typing import Any

import msgspec
import pytest

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.machine import Phase
from rota.runners.messages import Limits, Requires
from tests.unit.runners.agent.harness import (
    CAPABILITIES,
    JOB,
    OTHER,
    WELCOME,
    Harness,
    connected,
    of_type,
    sent,
    with_job,
)


def test_the_runner_connects_sends_a_hello_and_reports_ready() -> None:
    harness = Harness()
    assert harness(events.Start()) == [events.Dial(1)]
    (hello,) = of_type(events.SendHello, harness(events.Connected(1)))
    assert (hello.running, hello.clock_offset_s) == ((), 0.0)
    commands = sent(harness.receive(WELCOME))
    assert [type(message).__name__ for message in commands] == ["RunnerHeartbeat", "Ready"]
    assert [message.free_slots for message in commands] == [1, 1]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"job_type": "video.analyze.extract"}, "capability_mismatch"),
        ({"job_type": "mine.bitcoin"}, "capability_mismatch"),
        ({"job_type": "remotion.workspace-session"}, "no_container_runtime"),
        ({"requires": Requires(fontset_version="2")}, "capability_mismatch"),
        ({"limits": Limits(max_output_bytes=1001, idle_timeout_sec=1)}, "capability_mismatch"),
    ],
)
def test_assignments_beyond_the_capabilities_are_rejected(changes: dict[str, Any], reason: str) -> None:
    commands = connected().assign(**changes)
    assert [message.reason for message in sent(commands)] == [reason]
    assert of_type(events.OpenSession, commands) == []


def test_a_paused_or_outdated_runner_accepts_no_jobs() -> None:
    harness = connected()
    assert sent(harness(events.Paused(True))) == [messages.Drain(reason="paused_by_user"), messages.Ready(free_slots=0)]
    assert [message.reason for message in sent(harness.assign())] == ["paused_by_user"]
    assert of_type(events.Dial, harness(events.Paused(False)))
    assert [message.free_slots for message in sent(harness.connect())] == [1, 1]
    harness = Harness()
    commands = harness.connect(min_agent_version="1.3")
    assert [message.free_slots for message in sent(commands)] == [0, 0]
    assert any(command.urgent and "Update" in command.text for command in of_type(events.Notify, commands))


def test_after_a_system_sleep_the_runner_reconnects_and_stops_expired_sessions() -> None:
    """A late timer means a suspend, so the runner does not wait for a closing handshake."""
    harness = with_job()
    harness.now += 12 + 15
    commands = harness(events.Tick())
    assert [type(command) for command in commands][:3] == [events.Notify, events.Disconnect, events.Dial]
    assert of_type(events.EndSession, commands) == []
    harness.now += 60
    assert len(of_type(events.EndSession, harness(events.Tick()))) == 1


def test_a_silent_connection_is_replaced() -> None:
    harness = connected()
    commands = harness.wait(33)
    assert of_type(events.Dial, commands) == [events.Dial(2)]
    assert of_type(events.Disconnect, commands)[0].at_once
    assert harness(events.Dropped(1, 1006, "")) == [], "events of the old connection are ignored"


def test_the_runner_retries_forever_with_capped_jitter() -> None:
    harness = Harness()
    harness(events.Start())
    waits = []
    for _ in range(200):
        before = harness.now
        harness(events.DialFailed(harness.link, "refused"))
        at = harness.core.next_at()
        assert at is not None
        waits.append(at - before)
        harness.wait(at - before)
    assert max(waits) <= 30
    assert len(set(waits)) > 190
    assert min(waits[10:]) < 5 < max(waits[10:])


@pytest.mark.parametrize(
    ("code", "waits"),
    [
        *((code, (0, 1)) for code in (1000, 1001, 1006, 1009, 1012, 4408, 4429, 4999)),
        *((code, (15, 45)) for code in (4400, 4401, 4403)),
    ],
)
def test_the_reconnect_delay_depends_on_the_close_code(code: int, waits: tuple[int, int]) -> None:
    """The runner never gives up. A rejection that needs an operator is reported as urgent and retried less often."""
    for seed in range(20):
        harness = connected()
        harness.core._outbox.random.seed(seed)
        commands = harness(events.Dropped(harness.link, code, "why"))
        (notice,) = of_type(events.Notify, commands)
        assert notice.urgent == (waits[0] > 0) and "why" in notice.text
        at = harness.core.next_at()
        assert at is not None
        assert waits[0] <= at - harness.now <= waits[1]
        assert of_type(events.Dial, harness.wait(waits[1])) == [events.Dial(harness.link)]


def test_connect_timeouts_shrink_while_a_lease_is_running_out() -> None:
    harness = connected()
    harness(events.Dropped(harness.link, 1006, ""))
    harness.wait(1)
    harness(events.Connected(harness.link))
    assert of_type(events.Disconnect, harness.wait(19.9)) == []
    assert [disconnect.at_once for disconnect in of_type(events.Disconnect, harness.wait(0.2))] == [True]
    harness = with_job()
    harness.wait(0.1, answers=True)
    harness(events.Dropped(harness.link, 1006, ""))
    for dials in range(1, 4):
        while harness.core.phase is not Phase.DIALLING:
            harness.wait(0.1)
        assert harness.core._jobs.by_id[JOB].deadline > harness.now, f"dial {dials} is within the lease"
        harness.wait(10)  # the attempt gets no response


def test_a_system_sleep_during_a_connection_attempt_restarts_it() -> None:
    harness = Harness()
    harness(events.Start())
    harness.now += 600
    commands = harness(events.Tick())
    assert [disconnect.link for disconnect in of_type(events.Disconnect, commands)] == [1]
    assert of_type(events.Dial, commands) == [events.Dial(2)]


def test_the_runner_waits_as_long_as_a_busy_gateway_requests() -> None:
    harness = Harness()
    harness(events.Start())
    harness(events.Connected(1))
    harness.receive(messages.Bye(reason="too many at once", retry_after_sec=90))
    harness(events.Dropped(1, 4429, ""))
    at = harness.core.next_at()
    assert at is not None
    assert 90 <= at - harness.now <= 135


def test_a_wrong_clock_is_reported_and_corrected_once() -> None:
    harness = Harness()
    harness(events.Start())
    harness(events.Connected(1))
    bye = messages.Bye(reason="the runner's clock is 300 s behind", server_time="2027-01-15T08:21:40Z")
    commands = harness.receive(bye)
    assert of_type(events.Dial, commands) == [events.Dial(2)]
    assert any("clock is off" in command.text for command in of_type(events.Notify, commands))
    (hello,) = of_type(events.SendHello, harness(events.Connected(2)))
    assert hello.clock_offset_s == 300.0
    assert of_type(events.Dial, harness.receive(bye)) == [], "once"


def test_an_assignment_that_crosses_a_drain_is_rejected() -> None:
    harness = connected()
    harness.receive(messages.GatewayHeartbeat(server_time="2027-01-15T08:16:40Z", leases=()))
    commands = harness(events.Drain("sigterm", 0.0))
    assert [type(message).__name__ for message in sent(commands)] == ["Drain", "RunnerHeartbeat"]
    assert [message.reason for message in sent(harness.assign(OTHER))] == ["shutting_down"]
    commands = harness.receive(messages.GatewayHeartbeat(server_time="2027-01-15T08:16:40Z", leases=()))
    assert [type(message).__name__ for message in sent(commands)] == ["Bye"], "no more assignments can arrive"
    harness = with_job(slots=2)
    commands = harness(events.Drain("sigterm", 20.0))
    assert [type(message).__name__ for message in sent(commands)] == ["Drain", "RunnerHeartbeat"]
    assert [message.reason for message in sent(harness.assign(OTHER))] == ["shutting_down"]
    (end,) = of_type(events.EndSession, harness.wait(20.5, answers=True))
    assert end.job_id == JOB
    commands = harness(events.SessionEnded(JOB, 1))
    assert [type(message).__name__ for message in sent(commands)][-1] == "Bye"
    assert [int(command.code) for command in of_type(events.Disconnect, commands)] == [1000]
    assert harness(events.Dropped(harness.link, 1000, "")) == [events.Exit(0)]
    assert harness.core.next_at() is None


def test_an_unanswered_drain_still_disconnects() -> None:
    harness = connected()
    harness(events.Drain("sigterm", 0.0))
    commands = harness.wait(5.5, answers=False)
    assert [type(message).__name__ for message in sent(commands)] == ["Bye"]


def test_a_drain_without_a_connection_exits_immediately() -> None:
    harness = connected()
    harness(events.Dropped(harness.link, 1006, ""))
    assert of_type(events.Exit, harness(events.Drain("sigterm", None))) == [events.Exit(0)]


def test_changed_capabilities_cause_a_reconnect_only_when_idle() -> None:
    """A runner that is low on disk space offers no job types."""
    harness = connected()
    commands = harness(events.CapabilitiesChanged(msgspec.structs.replace(CAPABILITIES, job_types=())))
    assert len(of_type(events.Dial, commands)) == 1
    harness = with_job()
    commands = harness(events.CapabilitiesChanged(msgspec.structs.replace(CAPABILITIES, job_types=())))
    assert [message.free_slots for message in sent(commands)] == [0]


@pytest.mark.parametrize("wait_s", [10**9, 2**63 - 1])
def test_a_requested_delay_of_years_is_capped(wait_s: int) -> None:
    for via_bye in (True, False):
        harness = Harness()
        harness(events.Start())
        if via_bye:
            harness(events.Connected(1))
            harness.receive(messages.Bye(reason="too many at once", retry_after_sec=wait_s))
            harness(events.Dropped(1, 4429, ""))
        else:
            harness(events.DialFailed(1, "it is not ready", float(wait_s)))
        at = harness.core.next_at()
        assert at is not None
        assert 3600 <= at - harness.now <= 5400


@pytest.mark.parametrize("time", ["9999-12-31T23:59:59.999999999Z", "0001-01-01T00:00:00Z"])
def test_an_absurd_gateway_time_does_not_correct_the_clock(time: str) -> None:
    harness = Harness()
    harness(events.Start())
    harness(events.Connected(1))
    assert of_type(events.Dial, harness.receive(messages.Bye(reason="the clock", server_time=time))) == []


def test_a_drain_waits_longer_for_a_one_shot_job_than_for_a_session() -> None:
    harness = with_job(slots=2)
    harness.assign(OTHER, one_shot=True)
    assert [end.job_id for end in of_type(events.EndSession, harness(events.Drain("sigterm", 0.0, 20.0)))] == [JOB]
    assert sent(harness(events.SessionEnded(JOB, 1)))[0].code == "session_lost"
    assert of_type(events.EndSession, harness.wait(19, answers=True)) == []
    assert [end.job_id for end in of_type(events.EndSession, harness.wait(2, answers=True))] == [OTHER]


def test_a_second_drain_stops_a_one_shot_job() -> None:
    harness = connected()
    harness.assign(one_shot=True)
    assert of_type(events.EndSession, harness(events.Drain("sigterm", 0.0, 120.0))) == []
    assert len(of_type(events.EndSession, harness(events.Drain("sigterm", 0.0)))) == 1
