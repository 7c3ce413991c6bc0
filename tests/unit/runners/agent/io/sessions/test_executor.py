"""The session executor: each op and each session ends exactly once, and a session's folder is deleted with it."""

import asyncio
import os
from collections.abc import Iterator
from pathlib import Path
from typing import TypeVar

import pytest

from rota.io.logs.rotating import FILE_NAME, RotatingLog
from rota.io.scratch import Scratch
from rota.runners.agent.events import (
    Answer,
    CacheResult,
    EndSession,
    Event,
    EvictResult,
    LoadResult,
    OpEnded,
    OpenSession,
    OpProgressed,
    ResultLoaded,
    RunOp,
    SessionEnded,
    SessionFailed,
)
from rota.runners.agent.io.sessions import executor
from rota.runners.agent.io.sessions.executor import SessionExecutor
from rota.runners.messages import Assign, Limits, Requires
from rota.runners.ops import FfmpegArgs, PathArgs, args_of
from tests.runner_media import FakeMediaFactory

JOB = "0197c0de-0000-7000-8000-000000000001"
OTHER = "0197c0de-0000-7000-8000-000000000002"
WAIT_S = 60.0

E = TypeVar("E", bound=Event)


def assign(epoch: int = 1) -> Assign:
    return Assign(
        job_type="video.compile",
        lease_epoch=epoch,
        job_token="t",
        attempt=1,
        timeout_sec=60,
        limits=Limits(max_output_bytes=1, idle_timeout_sec=60),
        requires=Requires(),
        spec={},
        org_id="o",
    )


class Harness:
    """A session executor and the events that it has emitted."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.made = FakeMediaFactory()
        self.events: asyncio.Queue[Event] = asyncio.Queue()
        self.audit_log = RotatingLog(folder / "log")
        self.left: list[str] = []
        scratch = Scratch(folder / "scratch", prefix="runner-", left=self.left.append)
        self.executor = SessionExecutor(
            scratch, make_media=self.made, emit=self.events.put_nowait, audit_log=self.audit_log
        )

    async def next(self, kind: type[E]) -> E:
        async with asyncio.timeout(WAIT_S):
            event = await self.events.get()
        assert isinstance(event, kind), event
        return event

    def open(self, job_id: str = JOB, *, epoch: int = 1) -> None:
        self.executor.execute(OpenSession(job_id, assign(epoch)))

    def run(self, op: str, args: dict[str, object], *, op_id: str = "op-1", timeout_s: float = 60.0) -> None:
        typed = args_of("video.compile", op, args)
        self.executor.execute(RunOp(JOB, 1, "video.compile", op_id, op, typed, timeout_s))

    def ffmpeg(self, *argv: str, timeout_s: float = 60.0) -> None:
        self.run("ffmpeg", {"argv": list(argv), "timeoutSec": 60}, timeout_s=timeout_s)

    def folders(self) -> list[Path]:
        return sorted(path for path in (self.folder / "scratch").glob("runner-*/*") if path.is_dir())


@pytest.fixture
def harness(tmp_path: Path) -> Iterator[Harness]:
    harness = Harness(tmp_path)
    yield harness
    harness.audit_log.close()


async def test_ops_run_in_the_sessions_own_folder(harness: Harness) -> None:
    harness.open()
    harness.run("stage", {"url": "https://store.invalid/a", "path": "in.mp4", "maxBytes": 100})
    staged = await harness.next(OpEnded)
    assert (staged.job_id, staged.epoch, staged.op_id) == (JOB, 1, "op-1")
    assert staged.answer.result is not None
    assert staged.answer.result["bytes"] == 23
    (folder,) = harness.folders()
    assert (folder.stat().st_mode & 0o777, os.listdir(folder / "files")) == (0o700, ["in.mp4"])
    harness.executor.execute(EndSession(JOB, 1, 10.0, "done"))
    assert await harness.next(SessionEnded) == SessionEnded(JOB, 1)
    await harness.executor.close()
    assert harness.made.sessions[0].closed
    assert list((harness.folder / "scratch").iterdir()) == []


async def test_progress_is_reported_in_percent(harness: Harness) -> None:
    harness.open()
    harness.ffmpeg("wait")
    assert await harness.next(OpProgressed) == OpProgressed(JOB, 1, "op-1", "ffmpeg", 25.0, "frame 25")
    harness.made.sessions[0].go_on.set()
    assert (await harness.next(OpEnded)).answer.result == {"exitCode": 0, "stderrTail": "", "durationMs": 1}
    await harness.executor.close()


@pytest.mark.parametrize("argv", ["wait", "deaf"])
async def test_ending_a_session_cancels_its_op(harness: Harness, argv: str) -> None:
    harness.open()
    harness.ffmpeg(argv)
    await harness.made.sessions[0].began.wait()
    harness.executor.execute(EndSession(JOB, 1, 0.2, "cancelled"))
    while not isinstance(event := await harness.next(OpEnded | OpProgressed), OpEnded):  # type: ignore[arg-type]
        pass
    assert event.answer.error is not None
    assert event.answer.error.code == "cancelled"
    assert await harness.next(SessionEnded) == SessionEnded(JOB, 1)
    await harness.executor.close()


async def test_an_op_that_exceeds_its_timeout_is_stopped(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(executor, "TIMEOUT_SLACK_S", 0.0)
    harness.open()
    harness.ffmpeg("deaf", timeout_s=0.01)
    error = (await harness.next(OpEnded)).answer.error
    assert error is not None
    assert (error.code, error.retryable) == ("timeout", True)
    await harness.executor.close()


async def test_an_op_that_raises_returns_an_error_without_secrets(
    harness: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    harness.open()
    harness.ffmpeg("break")
    error = (await harness.next(OpEnded)).answer.error
    assert error is not None
    assert "canary" not in error.message
    harness.run("stat", {"path": "a"}, op_id="op-2")
    assert (await harness.next(OpEnded)).answer.result == {"exists": False, "bytes": 0}
    await harness.executor.close()
    assert "canary" not in (harness.folder / "log" / FILE_NAME).read_text()
    assert "canary" not in caplog.text


async def test_results_are_cached_outside_the_session_files_until_evicted(harness: Harness) -> None:
    large = Answer(result={"content": "x" * 10_000})
    harness.open()
    harness.executor.execute(CacheResult(JOB, 1, "op-1", large))
    harness.executor.execute(LoadResult(JOB, 1, "op-1"))
    assert await harness.next(ResultLoaded) == ResultLoaded(JOB, 1, "op-1", large)
    (folder,) = harness.folders()
    assert sorted(os.listdir(folder)) == ["answers", "files"]
    assert os.listdir(folder / "files") == []
    harness.executor.execute(EvictResult(JOB, 1, "op-1"))
    harness.executor.execute(LoadResult(JOB, 1, "op-1"))
    assert await harness.next(ResultLoaded) == ResultLoaded(JOB, 1, "op-1", None)
    await harness.executor.close()


async def test_a_session_fails_if_its_folder_cannot_be_created(harness: Harness) -> None:
    (harness.folder / "scratch").write_text("no folder")
    harness.open()
    failure = await harness.next(SessionFailed)
    assert (failure.job_id, failure.epoch, failure.code) == (JOB, 1, "disk_full")
    harness.run("stat", {"path": "a"})
    error = (await harness.next(OpEnded)).answer.error
    assert error is not None
    assert error.code == "disk_full"
    harness.executor.execute(EndSession(JOB, 1, 10.0, "broke"))
    await harness.next(SessionEnded)
    await harness.executor.close()


async def test_the_session_with_the_highest_disk_usage_is_failed(harness: Harness) -> None:
    """This enforces the quota for all sessions together."""
    harness.executor.fail_largest("nothing runs")
    harness.open()
    harness.open(OTHER, epoch=7)
    (harness.made.sessions[0].folder / "small").write_bytes(b"x" * 1000)
    (harness.made.sessions[1].folder / "large").write_bytes(b"x" * 100_000)
    harness.executor.fail_largest("too much")
    assert await harness.next(SessionFailed) == SessionFailed(OTHER, 7, "disk_full", "too much")
    await harness.executor.close()


async def test_a_session_is_not_failed_for_what_a_running_op_writes(harness: Harness) -> None:
    harness.open()
    harness.open(OTHER, epoch=7)
    (harness.made.sessions[0].folder / "growing").write_bytes(b"x" * 900_000)
    (harness.made.sessions[1].folder / "kept").write_bytes(b"x" * 100_000)
    harness.executor.execute(RunOp(JOB, 1, "video.compile", "op-1", "ffmpeg", FfmpegArgs(("wait",), 60), 60.0))
    harness.executor.fail_largest("too early", quota_bytes=500_000)
    harness.executor.fail_largest("too much", quota_bytes=50_000)
    assert await harness.next(SessionFailed) == SessionFailed(OTHER, 7, "disk_full", "too much")
    await harness.executor.close()


async def test_two_epochs_of_one_job_are_two_sessions(harness: Harness) -> None:
    harness.open(epoch=1)
    harness.executor.execute(EndSession(JOB, 1, 0.0, "lease_lost"))
    harness.open(epoch=2)
    assert harness.made.sessions[0].folder != harness.made.sessions[1].folder
    assert await harness.next(SessionEnded) == SessionEnded(JOB, 1)
    harness.executor.execute(RunOp(JOB, 2, "video.compile", "op-1", "stat", PathArgs(path="a"), 60.0))
    assert (await harness.next(OpEnded)).epoch == 2
    await harness.executor.close()
