"""The runner's state machine: the commands that each event produces."""

from random import Random
from typing import Any

import msgspec
import pytest

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.events import Answer
from rota.runners.agent.machine import Agent, Phase
from rota.runners.frames import Frame
from rota.runners.messages import LeaseAnswer, Limits, Requires

WALL = 1_800_000_000.0
JOB, OTHER = "0197c7a0-0000-7000-8000-0000000000a1", "0197c7a0-0000-7000-8000-0000000000a2"
SESSION = "0197c7a0-0000-7000-8000-0000000000c1"
CAPABILITIES = messages.Capabilities(
    protocol_version="1.0",
    agent_version="1.2.0",
    os="linux",
    arch="amd64",
    slots=1,
    container="none",
    runtime_image_digest=None,
    ffmpeg_version="8.0",
    fontset_version="1",
    job_types=("video.compile",),
    max_output_bytes=1000,
)
WELCOME = messages.Welcome(
    runner_id="r",
    kind="CloudPool",
    org_id=None,
    protocol_version="1.0",
    heartbeat_sec=15,
    dead_after_sec=45,
    max_inline_bytes=4_194_304,
    gateway_instance="gateway-0",
    server_time="2026-01-02T03:04:05Z",
    resumed=(),
)
ASSIGN = messages.Assign(
    job_type="video.compile",
    lease_epoch=1,
    job_token="FIXTURE.job.token",
    attempt=1,
    timeout_sec=600,
    limits=Limits(max_output_bytes=1000, idle_timeout_sec=120),
    requires=Requires(),
    spec={},
    org_id="org-1",
)


class Harness:
    """An agent with a manual clock. Calling the harness handles an event and returns the commands."""

    def __init__(self, **changes: Any) -> None:
        self.core = Agent(msgspec.structs.replace(CAPABILITIES, **changes), Random(1))
        self.now = 1000.0
        self.link = 0
        self.frames = 0

    def __call__(self, event: Any) -> list[Any]:
        commands = self.core.handle(event, self.now, WALL + self.now)
        for command in commands:
            if isinstance(command, events.Dial):
                self.link = command.link
        return commands

    def receive(self, message: Any, *, job_id: str | None = None, session_id: str | None = None) -> list[Any]:
        self.frames += 1
        return self(events.Received(self.link, Frame(f"f{self.frames}", message, job_id, session_id)))

    def wait(self, seconds: float, *, answers: bool = False) -> list[Any]:
        """Advances the clock and delivers every due tick. With `answers`, heartbeats confirm all leases."""
        until, commands = self.now + seconds, []
        while (at := self.core.next_at()) is not None and at <= until:
            self.now = max(self.now, at)
            commands += self(events.Tick())
            if answers:
                self.heartbeats(commands)
        self.now = until
        return commands

    def heartbeats(self, commands: list[Any]) -> None:
        for heartbeat in [m for m in sent(commands[-3:]) if isinstance(m, messages.RunnerHeartbeat)]:
            leases = tuple(LeaseAnswer(job_id=held.job_id, ok=True) for held in heartbeat.running)
            self.receive(messages.GatewayHeartbeat(server_time="2026-01-02T03:04:05Z", leases=leases))

    def connect(self, **welcome: Any) -> list[Any]:
        if self.core.phase is Phase.DOWN and self.core.next_at() is None:
            self(events.Start())
        self(events.Connected(self.link))
        return self.receive(msgspec.structs.replace(WELCOME, **welcome))

    def assign(self, job_id: str = JOB, **changes: Any) -> list[Any]:
        return self.receive(msgspec.structs.replace(ASSIGN, **changes), job_id=job_id, session_id=SESSION)

    def request_op(self, op_id: str = "op-1", op: str = "stat", args: Any = None) -> list[Any]:
        request = messages.OpRequest(op_id=op_id, op=op, args=args or {"path": "a"}, timeout_sec=30)
        return self.receive(request, job_id=JOB, session_id=SESSION)

    def complete_op(self, op_id: str = "op-1", answer: Answer | None = None) -> list[Any]:
        self.request_op(op_id)
        return self(events.OpEnded(JOB, 1, op_id, answer or Answer({"exists": True, "bytes": 1})))


def sent(commands: list[Any]) -> list[Any]:
    return [command.frame.message for command in commands if isinstance(command, events.Send)]


def of_type(kind: type, commands: list[Any]) -> list[Any]:
    return [command for command in commands if isinstance(command, kind)]


def connected(**changes: Any) -> Harness:
    harness = Harness(**changes)
    harness.connect()
    return harness


def with_job(**changes: Any) -> Harness:
    harness = connected(**changes)
    harness.assign()
    return harness


def test_the_runner_connects_sends_a_hello_and_reports_ready() -> None:
    harness = Harness()
    assert harness(events.Start()) == [events.Dial(1)]
    (hello,) = of_type(events.SendHello, harness(events.Connected(1)))
    assert (hello.running, hello.clock_offset_s) == ((), 0.0)
    commands = sent(harness.receive(WELCOME))
    assert [type(message).__name__ for message in commands] == ["RunnerHeartbeat", "Ready"]
    assert [message.free_slots for message in commands] == [1, 1]


def test_a_job_is_accepted_and_a_second_is_rejected_as_busy() -> None:
    harness = connected()
    commands = harness.assign()
    assert [type(message) for message in sent(commands)] == [messages.Accept, messages.RunnerHeartbeat]
    assert [command.job_id for command in of_type(events.OpenSession, commands)] == [JOB]
    assert harness.assign() == [], "a repeated assignment is ignored"
    assert [message.reason for message in sent(harness.assign(OTHER))] == ["busy"]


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


def test_an_op_runs_once_and_a_repeat_is_answered_from_the_cache() -> None:
    harness = with_job()
    (run,) = of_type(events.RunOp, harness.request_op())
    assert (run.op, run.args.path, run.timeout_s) == ("stat", "a", 30.0)
    assert harness.request_op() == [], "the op is still running"
    (busy,) = sent(harness.request_op("op-2"))
    assert (busy.error.code, busy.error.retryable) == ("op_in_flight", True)
    commands = harness(events.OpEnded(JOB, 1, "op-1", Answer({"exists": True, "bytes": 1})))
    assert [type(command) for command in commands] == [events.CacheResult, events.Send]
    assert harness.request_op() == [events.LoadResult(JOB, 1, "op-1")]
    (again,) = sent(harness(events.ResultLoaded(JOB, 1, "op-1", commands[0].answer)))
    assert again.result == {"exists": True, "bytes": 1}


def test_only_the_last_256_results_are_cached() -> None:
    harness = with_job()
    evicted: list[str] = []
    for number in range(257):
        evicted += [command.op_id for command in of_type(events.EvictResult, harness.complete_op(f"op-{number}"))]
    assert evicted == ["op-0"]
    (expired,) = sent(harness.request_op("op-0"))
    assert (expired.ok, expired.error.code) == (False, "op_expired")
    assert harness.request_op("op-1") == [events.LoadResult(JOB, 1, "op-1")]
    assert [m.error.code for m in sent(harness(events.ResultLoaded(JOB, 1, "op-1", None)))] == ["op_expired"]


@pytest.mark.parametrize(
    ("op", "args", "code"),
    [("teleport", {}, "unsupported_op"), ("deletePath", {}, "unsupported_op"), ("stat", {"path": 7}, "invalid_args")],
)
def test_invalid_ops_are_not_executed(op: str, args: Any, code: str) -> None:
    commands = with_job().request_op(op=op, args=args)
    assert [message.error.code for message in sent(commands)] == [code]
    assert of_type(events.RunOp, commands) == []


def test_a_result_too_large_for_a_frame_becomes_an_error() -> None:
    harness = with_job()
    harness.request_op(op="read", args={"path": "a", "maxBytes": 4_194_304})
    commands = harness(
        events.OpEnded(JOB, 1, "op-1", Answer({"content": "\0" * 1_000_000, "encoding": "utf8", "bytes": 1}))
    )
    assert [message.error.code for message in sent(commands)] == ["file_too_large"]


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
    (hello,) = of_type(events.SendHello, harness(events.Connected(harness.link)))
    assert [held.job_id for held in hello.running] == [JOB]
    resumed = (messages.Held(job_id=JOB, lease_epoch=1),)
    commands = harness.receive(msgspec.structs.replace(WELCOME, resumed=resumed))
    assert [type(message).__name__ for message in sent(commands)][:2] == ["OpResponse", "Complete"]
    harness.receive(messages.GatewayHeartbeat(server_time="x", leases=(LeaseAnswer(job_id=JOB, ok=False),)))
    assert harness.core.held == {}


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


def test_a_duplicated_heartbeat_reply_counts_once() -> None:
    harness = with_job()
    harness.wait(31)  # three heartbeats are unanswered
    deadline = harness.core.held[JOB].deadline
    answer = messages.GatewayHeartbeat(server_time="x", leases=(LeaseAnswer(job_id=JOB, ok=True),))
    for _ in range(3):
        harness(events.Received(harness.link, Frame("same", answer)))
    assert harness.core.held[JOB].deadline == deadline, "the first heartbeat did not list the job"


def test_after_a_system_sleep_the_runner_reconnects_and_stops_expired_sessions() -> None:
    """A late timer means a suspend, so the runner does not wait for a closing handshake."""
    harness = with_job()
    harness.now += 12 + 15
    commands = harness(events.Tick())
    assert [type(command) for command in commands][:3] == [events.Notify, events.Disconnect, events.Dial]
    assert of_type(events.EndSession, commands) == []
    harness.now += 60
    assert len(of_type(events.EndSession, harness(events.Tick()))) == 1


@pytest.mark.parametrize(("requested_s", "every_s"), [(15, 15), (5, 5), (60, 15), (0, 1)])
def test_heartbeats_use_the_requested_interval_up_to_15_s(requested_s: int, every_s: int) -> None:
    harness = Harness()
    harness.connect(heartbeat_sec=requested_s)
    heartbeats = [m for m in sent(harness.wait(30, answers=True)) if isinstance(m, messages.RunnerHeartbeat)]
    assert len(heartbeats) == 30 // every_s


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
        assert harness.core.held[JOB].deadline > harness.now, f"dial {dials} is within the lease"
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


def test_progress_is_sent_once_a_second() -> None:
    harness = with_job()
    harness.request_op()
    progress = events.OpProgressed(JOB, 1, "op-1", "ffmpeg", 10.0, "frame 1")
    assert [message.percent for message in sent(harness(progress))] == [10.0]
    assert harness(progress) == []
    harness.now += 1
    assert len(sent(harness(progress))) == 1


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


@pytest.mark.parametrize("reason", ["user", "lease_lost"])
def test_the_cancel_grace_period_is_capped_at_a_minute(reason: str) -> None:
    harness = with_job()
    (end,) = of_type(
        events.EndSession, harness.receive(messages.Cancel(reason=reason, grace_sec=2**63 - 1), job_id=JOB)
    )
    assert end.grace_s == 60


@pytest.mark.parametrize("heartbeat_s", [0, 1, 15, 2**63 - 1])
def test_the_heartbeat_interval_stays_between_1_and_15_s(heartbeat_s: int) -> None:
    harness = Harness()
    harness.connect(heartbeat_sec=heartbeat_s)
    at = harness.core.next_at()
    assert at is not None
    assert 1 <= at - harness.now <= 15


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
