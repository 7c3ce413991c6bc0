"""Runs one command in a workspace's container, within its timeout and the disk quota, and reports its progress."""

import asyncio
import time
from collections.abc import Sequence
from functools import partial
from typing import Final

from rota.formats.text import HeadTailBuffer
from rota.io import timeouts
from rota.model.stall import StallDetector
from rota.runners.agent.io.sessions.commands import OnProgress
from rota.runners.agent.io.sessions.dispatch import in_thread, stop_task
from rota.runners.agent.io.sessions.workspace_cleanup import remove_command_files
from rota.runners.agent.io.sessions.workspace_container import WorkspaceContainer
from rota.runners.agent.io.sessions.workspace_files import WorkspaceFiles
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.media.tool_faults import KILL_SIGNAL
from rota.runners.workspaces.command_output import CommandOutput
from rota.runners.workspaces.runtime import CommandExit, Container

QUOTA_INTERVAL_S: Final = 0.25
"""The pause between two measurements of the workspace. A command can exceed the quota by what it writes meanwhile."""
PROGRESS_INTERVAL_S: Final = 2.0
KILLED: Final = 128 + KILL_SIGNAL


class WorkspaceCommand:
    """One command. Call `run` once, within `WorkspaceQuota.op`.

    Attributes:
        output: What the command has written.
    """

    def __init__(self, container: WorkspaceContainer, files: WorkspaceFiles, progress: OnProgress) -> None:
        self.output = CommandOutput()
        self._container, self._files, self._quota, self._progress = container, files, files.quota, progress

    async def run(self, argv: Sequence[str], timeout_s: float) -> CommandExit:
        """Runs the command. However this call ends, its processes are gone by then.

        Returns:
            How it ended. A command that reached a limit of the container and then hung counts as killed at that limit.

        Raises:
            OpFailure: With the code `timeout`, `disk_full` or `container_unavailable`.
        """
        started_ns = time.time_ns()
        check = partial(self._quota.check_command, free_bytes_min=self._quota.free_bytes_min())

        async def watch_quota() -> None:
            while True:
                await asyncio.sleep(QUOTA_INTERVAL_S)
                await in_thread(check)

        self._quota.stale = True
        try:
            async with self._container.running() as container:
                ended = await self._supervise(container, argv, timeout_s, asyncio.create_task(watch_quota()))
            await in_thread(check)
        except OpFailure as failure:
            if (error := failure.error).code != OpCode.DISK_FULL:
                raise
            # The other sessions share the disk, so the space is freed without waiting for a `deletePath`.
            text = error.message + await in_thread(partial(remove_command_files, self._files, started_ns))
            if fatal := self._quota.is_overdrawn():
                text += " The workspace still exceeds the quota, so its session ends."
            raise OpFailure(error.code, text, retryable=error.retryable, fatal=fatal) from None
        self._quota.stale = False
        if ended is None:
            text = (
                f"The command did not end within {max(1, round(timeout_s))} s and was stopped.{self.output.summary()}"
            )
            raise OpFailure(OpCode.TIMEOUT, text, retryable=True)
        return ended

    async def _supervise(
        self, container: Container, argv: Sequence[str], timeout_s: float, quota_watch: asyncio.Task[None]
    ) -> CommandExit | None:
        """Returns `None` after a plain timeout."""
        started_at = time.monotonic()
        running = asyncio.create_task(
            container.run(
                argv, stdout=partial(self._take, self.output.stdout), stderr=partial(self._take, self.output.stderr)
            )
        )
        activity_watch = asyncio.create_task(self._watch_activity(container))
        try:
            await timeouts.wait_any({running, quota_watch}, timeout_s)
            if quota_watch.done():
                quota_watch.result()
            limit = None if running.done() else await container.reached_limit()
        finally:
            activity_watch.cancel()
            quota_watch.cancel()
            await stop_task(running)
            await asyncio.gather(activity_watch, quota_watch, return_exceptions=True)
        if self.output.count:
            self.output.latest.close()
            self._report()
        if not running.cancelled():
            return running.result()
        if limit is None:
            return None
        note = f"\nThe command reached the container's {limit} limit, and was killed at its timeout.\n"
        self.output.stderr.write(note.encode())
        return CommandExit(KILLED, round((time.monotonic() - started_at) * 1000), limit)

    def _take(self, stream: HeadTailBuffer, chunk: bytes) -> None:
        before = self.output.counted
        self.output.write(stream, chunk)
        if self.output.counted != before:
            self._report()

    async def _watch_activity(self, container: Container) -> None:
        """Reports output and CPU time as progress, so that an engine can tell a slow command from a stalled one."""
        detector = StallDetector(time.monotonic())
        await asyncio.sleep(PROGRESS_INTERVAL_S)
        self._report(f"{self.output.count:,} bytes of output")
        cpu_before_s = await container.cpu_s() or 0.0
        counts = (0, self.output.count)
        while True:
            await asyncio.sleep(PROGRESS_INTERVAL_S)
            moves, cpu_s = detector.moves, max(0.0, (await container.cpu_s() or 0.0) - cpu_before_s)
            detector.observe(bytes_count=self.output.count, cpu_s=cpu_s, now=time.monotonic())
            # New output is reported twice, because a rate limit may drop the first report.
            if detector.moves != moves or self.output.count != counts[0]:
                self._report(f"{self.output.count:,} bytes of output", f"{cpu_s:.2f} s of CPU time")
            counts = (counts[1], self.output.count)

    def _report(self, *details: str) -> None:
        if self.output.counted is None:
            self._progress(None, ", ".join(details), self.output.latest.tail())
        else:
            done, total = self.output.counted
            self._progress(done / total, ", ".join((f"{done}/{total}", *details)), self.output.latest.tail())
