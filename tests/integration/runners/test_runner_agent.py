"""A complete runner in this process against a scripted gateway, over real sockets: its messages and its cleanup."""

import asyncio
import base64
import contextlib
import shutil
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest
from aiohttp import web

from rota.errors import SettingsError
from rota.io.clock import lease_clock
from rota.io.logs.rotating import FILE_NAME, RotatingLog
from rota.io.net.tls import trusted
from rota.io.scratch import Scratch
from rota.runners.agent.address import parse_gateway
from rota.runners.agent.events import Command, Event, Notify, SessionEnded
from rota.runners.agent.io import auth, driver
from rota.runners.agent.io.capabilities import HostCapabilities
from rota.runners.agent.io.display import LogDisplay
from rota.runners.agent.io.driver import Runner
from rota.runners.agent.io.identity import Identity, new_key
from rota.runners.agent.io.main import run_runner, runner_identity
from rota.runners.agent.io.sessions.disk import DiskQuota
from rota.runners.agent.machine import Agent
from rota.runners.messages import Capabilities
from rota.settings import Settings
from tests.integration.runners.stand_in_gateway import WAIT_S, Connection, StandIn, stand_in
from tests.runner_media import FakeMediaFactory

JOB = "0197c0de-0000-7000-8000-000000000001"
OTHER = "0197c0de-0000-7000-8000-000000000002"
CAPABILITIES = Capabilities(
    protocol_version="1.0",
    agent_version="1.0",
    os="linux",
    arch="amd64",
    slots=2,
    container="none",
    runtime_image_digest=None,
    ffmpeg_version="8.0",
    fontset_version="1",
    job_types=("video.compile",),
    max_output_bytes=1 << 40,
)


class RecordingDisplay:
    """A display that records events and commands, so that tests can wait for them."""

    def __init__(self) -> None:
        self.seen: list[Event | Command] = []
        self._changed = asyncio.Condition()
        self._tasks: set[asyncio.Task[None]] = set()

    def show(self, item: Event | Command) -> None:
        self.seen.append(item)
        task = asyncio.ensure_future(self._notify())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _notify(self) -> None:
        async with self._changed:
            self._changed.notify_all()

    async def until(self, predicate: Callable[[Event | Command], bool]) -> Event | Command:
        async with asyncio.timeout(WAIT_S), self._changed:
            while not (found := [item for item in self.seen if predicate(item)]):
                await self._changed.wait()
            return found[0]


class RunnerUnderTest:
    """A running runner, with the objects that tests inspect."""

    def __init__(self, gateway: StandIn, folder: Path, quota: DiskQuota) -> None:
        identity = Identity("", f"device-{len(gateway.devices) + 1}", "org-1", "test", new_key()[0])
        gateway.devices[identity.device_id] = base64.urlsafe_b64decode(identity.public_key)
        address = parse_gateway(f"ws://127.0.0.1:{gateway.port}")
        self.made = FakeMediaFactory()
        self.display = RecordingDisplay()
        self.ahead_s = 0.0
        self.folder = folder
        self.audit_log = RotatingLog(folder / "log")
        scratch = Scratch(folder / "scratch", prefix="runner-")
        self.runner = Runner(
            agent=Agent(CAPABILITIES, Random(1)),
            gateway=address,
            tls=trusted(None),
            authenticate=auth.of_device(lambda: identity, address),
            capabilities=CAPABILITIES,
            scratch=scratch,
            make_media=self.made,
            quota=quota,
            audit_log=self.audit_log,
            display=self.display,
            clock=lambda: lease_clock() + self.ahead_s,
        )
        self.task = asyncio.create_task(self.runner.run())

    async def status(self) -> int:
        async with asyncio.timeout(WAIT_S):
            return await self.task

    def sessions(self) -> list[Path]:
        return [path for path in (self.folder / "scratch").glob("runner-*/*") if path.is_dir()]


@contextlib.asynccontextmanager
async def running(
    folder: Path, *, floor_bytes: int = 0, quota_bytes: int = 1 << 40
) -> AsyncIterator[tuple[StandIn, RunnerUnderTest]]:
    async with stand_in() as gateway:
        subject = RunnerUnderTest(gateway, folder, DiskQuota(floor_bytes, quota_bytes))
        try:
            yield gateway, subject
        finally:
            subject.runner.drain("the test is over", deadline_s=0.0)
            subject.task.cancel()
            await asyncio.wait([subject.task])
            subject.audit_log.close()


async def welcomed(gateway: StandIn) -> Connection:
    connection = await gateway.connected()
    await connection.welcome()
    await connection.expect("ready")
    return connection


async def test_a_session_from_assign_to_close(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        connection = await gateway.connected()
        hello = connection.hello["payload"]
        assert hello["capabilities"]["jobTypes"] == ["video.compile"]
        assert "running" not in hello
        assert connection.seen == [], "nothing before welcome"
        await connection.welcome()
        assert (await connection.expect("ready"))["payload"] == {"freeSlots": 2}
        accept = await connection.assign(JOB)
        assert (accept["type"], accept["jobId"]) == ("accept", JOB)
        assert accept["payload"] == {"leaseEpoch": 1, "jobToken": "FIXTURE.job.token"}
        staged = await connection.op(JOB, "stage", {"url": "https://s.invalid/a", "path": "a", "maxBytes": 99})
        assert staged["ok"], staged
        assert staged["result"]["bytes"] == 19
        assert (staged["leaseEpoch"], staged["jobToken"]) == (1, "FIXTURE.job.token")
        unknown = await connection.op(JOB, "invented", {})
        assert unknown["error"]["code"] == "unsupported_op"
        closed = await connection.op(JOB, "close", {})
        assert (closed["ok"], closed["result"]) == (True, {})
        complete = await connection.expect("complete")
        assert complete["payload"]["outcome"] == "succeeded"
        await subject.display.until(lambda item: isinstance(item, SessionEnded))
        await until(lambda: subject.sessions() == [])
        assert "FIXTURE" not in (tmp_path / "log" / FILE_NAME).read_text()


async def test_progress_is_sent_and_a_cancel_stops_the_op_and_deletes_the_folder(tmp_path: Path) -> None:
    """Stopping the actual processes is the job of `MediaSession`, which has its own tests."""
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        await connection.assign(JOB)
        await connection.ask(JOB, "ffmpeg", {"argv": ["wait"], "timeoutSec": 60}, op_id="op-1")
        progress = (await connection.expect("progress"))["payload"]
        assert (progress["opId"], progress["percent"], progress["stage"]) == ("op-1", 25, "ffmpeg")
        await connection.send("cancel", {"reason": "user", "graceSec": 10}, job=JOB)
        complete = await connection.expect("complete")
        assert (complete["jobId"], complete["payload"]["outcome"]) == (JOB, "cancelled")
        assert subject.made.sessions[0].closed
        await until(lambda: subject.sessions() == [])


async def test_a_reconnected_runner_resumes_its_job_and_repeats_no_op(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        first = await welcomed(gateway)
        await first.assign(JOB, epoch=3)
        kept = await first.op(JOB, "stat", {"path": "a"}, op_id="op-1")
        await first.ask(JOB, "ffmpeg", {"argv": ["wait"], "timeoutSec": 60}, op_id="op-2")
        await first.expect("progress")
        transport = first.transport()
        transport.abort()
        second = await gateway.connected()
        assert second.hello["payload"]["running"] == [{"jobId": JOB, "leaseEpoch": 3}]
        await second.welcome(resumed=second.hello["payload"]["running"])
        await second.expect("ready")
        await second.ask(JOB, "ffmpeg", {"argv": ["wait"], "timeoutSec": 60}, op_id="op-2")
        subject.made.sessions[0].go_on.set()
        answer = (await second.expect("op.response"))["payload"]
        assert (answer["opId"], answer["ok"]) == ("op-2", True)
        assert await second.op(JOB, "stat", {"path": "a"}, op_id="op-1") == kept
        assert (await second.op(JOB, "ffmpeg", {"argv": ["wait"], "timeoutSec": 60}, op_id="op-2")) == answer
        assert subject.made.sessions[0].ran == ["stat", "ffmpeg"]


async def test_the_257th_op_evicts_the_first_result(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        await connection.assign(JOB)
        for number in range(257):
            await connection.op(JOB, "stat", {"path": f"file-{number}"}, op_id=f"op-{number}")
        expired = await connection.op(JOB, "stat", {"path": "file-0"}, op_id="op-0")
        assert expired["error"]["code"] == "op_expired"
        stored = await connection.op(JOB, "stat", {"path": "file-1"}, op_id="op-1")
        assert stored["result"] == {"exists": False, "bytes": 0}
        assert len(subject.made.sessions[0].ran) == 257


async def test_the_runner_stops_a_job_whose_lease_is_not_confirmed(tmp_path: Path) -> None:
    """The job stops within 45 seconds of the last confirmation, measured on a monotonic clock."""
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        await connection.assign(JOB)
        await connection.ask(JOB, "ffmpeg", {"argv": ["wait"], "timeoutSec": 60}, op_id="op-1")
        await connection.expect("progress")
        connection.answers_heartbeats = False
        gateway.refuses = web.Response(status=503)
        connection.transport().abort()
        await subject.display.until(
            lambda item: isinstance(item, Notify) and item.event in ("disconnected", "no_connection")
        )
        subject.ahead_s += 46.0
        ended = await subject.display.until(lambda item: isinstance(item, SessionEnded))
        assert ended == SessionEnded(JOB, 1)
        await until(lambda: subject.sessions() == [])
        gateway.refuses = None
        second = await gateway.connected()
        assert "running" not in second.hello["payload"]


async def test_the_runner_reconnects_immediately_after_a_system_sleep(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        first = await welcomed(gateway)
        subject.ahead_s += 600.0
        second = await welcomed(gateway)
        assert (await first.ended()) is not None
        assert second.hello["payload"]["auth"]["nonce"] != first.hello["payload"]["auth"]["nonce"]
        assert any(isinstance(item, Notify) and item.event == "slept" for item in subject.display.seen)


async def test_a_lost_lease_stops_only_its_own_job(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        connection.answers_heartbeats = False
        await connection.assign(JOB)
        await connection.assign(OTHER, epoch=4)
        subject.ahead_s += 5.0
        while {held["jobId"] for held in (await next_heartbeat(connection, subject))["payload"]["running"]} != {
            JOB,
            OTHER,
        }:
            pass
        leases = [{"jobId": JOB, "ok": False}, {"jobId": OTHER, "ok": True}]
        for _ in range(3):
            await connection.send("heartbeat", {"serverTime": "2026-01-02T03:04:05Z", "leases": leases})
        assert await subject.display.until(lambda item: isinstance(item, SessionEnded)) == SessionEnded(JOB, 1)
        stat = await connection.op(OTHER, "stat", {"path": "a"})
        assert stat["ok"]
        assert not any(frame["type"] in ("complete", "fail") for frame in connection.seen)


async def next_heartbeat(connection: Connection, subject: RunnerUnderTest) -> dict[str, object]:
    subject.ahead_s += 8.0
    return await connection.expect("heartbeat")


async def test_an_assignment_that_crosses_a_drain_is_rejected(tmp_path: Path) -> None:
    """The runner announces the drain, rejects the job with `shutting_down`, sends bye and exits with status 0."""
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        subject.runner.drain("stopped here", deadline_s=0.0)
        answer = await connection.assign(JOB)
        assert (answer["type"], answer["payload"]["reason"]) == ("reject", "shutting_down")
        await connection.expect("bye")
        assert await connection.ended() == 1000
        assert await subject.status() == 0
        kinds = [frame["type"] for frame in connection.seen]
        assert kinds.index("drain") < kinds.index("reject") < kinds.index("bye")
        assert not list((tmp_path / "scratch").iterdir())


async def test_a_drain_waits_for_sessions_until_it_gets_a_deadline(tmp_path: Path) -> None:
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        await connection.assign(JOB)
        subject.runner.drain("stopped here", deadline_s=None)
        await connection.expect("drain")
        assert (await connection.op(JOB, "stat", {"path": "a"}))["ok"]
        subject.runner.drain("stopped here", deadline_s=0.0)
        await connection.expect("bye")
        assert await subject.status() == 0
        assert not list((tmp_path / "scratch").iterdir())


async def test_no_jobs_are_accepted_below_the_free_disk_minimum(tmp_path: Path) -> None:
    async with running(tmp_path, floor_bytes=1 << 62) as (gateway, subject):
        await subject.display.until(lambda item: isinstance(item, Notify) and item.event == "no room on disk")
        connection = await gateway.connected()
        assert connection.hello["payload"]["capabilities"]["jobTypes"] == []
        await connection.welcome()
        assert (await connection.expect("ready"))["payload"] == {"freeSlots": 0}
        reject = await connection.assign(JOB)
        assert reject["type"] == "reject"
        assert subject.sessions() == []


async def test_exceeding_the_quota_fails_the_largest_session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Sessions must not be able to fill the machine's disk."""
    monkeypatch.setattr(driver, "DISK_CHECK_INTERVAL_S", 0.01)
    async with running(tmp_path, quota_bytes=1_000_000) as (gateway, subject):
        connection = await welcomed(gateway)
        await connection.assign(JOB)
        await until(lambda: len(subject.made.sessions) == 1)
        (subject.made.sessions[0].folder / "big").write_bytes(b"x" * 4_000_000)
        fail = (await connection.expect("fail"))["payload"]
        assert (fail["class"], fail["code"]) == ("runner", "disk_full")
        await until(lambda: subject.sessions() == [])


async def test_a_deleted_scratch_folder_is_recreated(tmp_path: Path) -> None:
    """A cleaner of temporary files may delete it while the runner is idle."""
    async with running(tmp_path) as (gateway, subject):
        connection = await welcomed(gateway)
        shutil.rmtree(tmp_path / "scratch")
        await connection.assign(JOB)
        assert (await connection.op(JOB, "stat", {"path": "a"}))["ok"]
        (session,) = subject.sessions()
        assert session.is_dir()


@pytest.mark.parametrize(
    ("setting", "folder"),
    [
        ("runner_state", "file"),
        ("runner_state", "file/below"),
        ("runner_scratch", "file"),
        ("runner_scratch", "/proc/none"),
    ],
)
async def test_an_unusable_folder_is_reported_with_its_setting(setting: str, folder: str, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    plain = Settings(runner_gateway="ws://127.0.0.1:1", runner_credential="c", runner_state=str(tmp_path / "state"))
    settings, host = replace(plain, **{setting: str(tmp_path / folder)}), HostCapabilities(CAPABILITIES, None)
    with pytest.raises(SettingsError, match=f"{setting}: .* cannot be used: "):
        await run_runner(settings, identity=runner_identity(settings, pool=True), host=host, display=LogDisplay())


async def test_a_wrong_clock_is_reported_and_corrected_for_one_retry(tmp_path: Path) -> None:
    """The gateway's bye contains its time, and the runner retries once with the difference applied."""
    async with running(tmp_path) as (gateway, subject):
        first = await gateway.connected()
        await first.send("bye", {"reason": "the runner's clock is 300 s behind", "serverTime": "2031-01-02T03:04:05Z"})
        await first.socket.close(code=4401)
        second = await gateway.connected()
        assert second.hello["payload"]["auth"]["ts"].startswith("2031-01-02T03:04:")
        assert any(isinstance(item, Notify) and item.event == "clock" for item in subject.display.seen)


async def until(condition: Callable[[], bool]) -> None:
    """Polls until a condition holds, for work that happens in a thread."""
    async with asyncio.timeout(WAIT_S):
        while not condition():
            await asyncio.sleep(0.01)
