"""The `Container` that all runtimes share. They differ only in how they launch and remove it."""

import asyncio
import contextlib
import os
import sys
import time
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import Final, Protocol, Self

from rota.io.cancellation import cancel_and_wait, run_shielded
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.workspaces import frames
from rota.runners.workspaces.cgroups import Counters
from rota.runners.workspaces.io.monitor import Monitor
from rota.runners.workspaces.io.supervisor import Supervisor, unavailable
from rota.runners.workspaces.runtime import CommandExit, ContainerLimits, OnOutput, ReachedLimit

EXIT_TIMEOUT_S: Final = 4.0
"""How long a container may take to exit, first by itself and then after it was killed."""
_WORKING_FOLDER: Final = "/proc" if sys.platform == "linux" else "/"
"""Podman's conmon creates a file named `oom` in its working folder at the memory limit. It cannot do that in /proc."""


class Launch(Protocol):
    """What a runtime does for one start of a container."""

    @property
    def monitored(self) -> ContainerLimits | None:
        """The limits that the supervisor and a `Monitor` must enforce, because the container has no cgroups."""
        ...

    def prepare(self) -> Sequence[str]:
        """Returns the command that runs the supervisor in a new container. Raises `OSError` or `OpFailure`."""
        ...

    async def kill(self, pid: int) -> None:
        """Kills a container that does not exit by itself. `pid` is the process of the command."""
        ...

    async def remove(self, *, clean_exit: bool) -> None:
        """Removes what is left of the container."""
        ...


class SupervisedContainer:
    """Implements `Container` through a supervisor, which is the container's process 1.

    If the supervisor dies or stops answering, the running command fails, and the next one gets a new container on the
    same folder. It also gets a new one if earlier commands may have left it too little memory or temporary space.
    """

    def __init__(self, new_launch: Callable[[], Launch]) -> None:
        self._new_launch = new_launch
        self._launch: Launch | None = None
        self._supervisor: Supervisor | None = None
        self._monitor: Monitor | None = None
        self._before = Counters()
        self._earlier_cpu_s = 0.0
        self._stopped = False
        self._lifecycle = asyncio.Lock()

    @classmethod
    async def start(cls, new_launch: Callable[[], Launch], folder: Path, owner: tuple[int, int] | None) -> Self:
        """See `Runtime.start`."""
        if owner is not None:
            try:
                os.chown(folder, *owner, follow_symlinks=False)
            except OSError as error:
                raise unavailable(
                    f"The session's folder cannot be given to user {owner[0]}: {error.strerror}."
                ) from None
        container = cls(new_launch)
        await container._connected()
        return container

    async def run(
        self, argv: Sequence[str], *, stdout: OnOutput, stderr: OnOutput, fd3: OnOutput | None = None
    ) -> CommandExit:
        """See `Container.run`. If a callback raises an exception, the command is killed and this raises it too."""
        outputs = [stdout, stderr] if fd3 is None else [stdout, stderr, fd3]
        try:
            frame = frames.run_frame(argv, outputs=len(outputs))
        except ValueError as error:
            raise OpFailure(OpCode.INVALID_ARGS, f"The command cannot be run: {error}.") from None
        supervisor = await self._connected()
        self._before, started_at = self._counters(), time.monotonic()
        exited = supervisor.start(frame, outputs)
        watchers = [] if self._monitor is None else [asyncio.create_task(self._monitor.watch(supervisor))]
        try:
            await asyncio.wait([exited])
        finally:
            await _to_completion(self._end_command(supervisor, watchers))
        supervisor.check_outputs()
        if (report := exited.result()) is None:
            raise unavailable(f"The container ended while the command ran: {supervisor.failure}.")
        if self._monitor is not None:
            self._monitor.count_threads(report.threads_left)
        duration_ms = round((time.monotonic() - started_at) * 1000)
        return CommandExit(report.exit_code, duration_ms, self._counters().reached_since(self._before))

    async def reached_limit(self) -> ReachedLimit | None:
        """See `Container.reached_limit`."""
        await self._refresh()
        return self._counters().reached_since(self._before)

    async def processes(self) -> int:
        """See `Container.processes`."""
        await self._refresh()
        return 0 if self._supervisor is None or self._supervisor.failure else self._supervisor.report.processes

    async def cpu_s(self) -> float | None:
        """See `Container.cpu_s`."""
        await self._refresh()
        cpu_s = self._counters().cpu_s
        return None if cpu_s is None else self._earlier_cpu_s + cpu_s

    async def stop(self) -> None:
        """See `Container.stop`."""
        self._stopped = True
        if self._supervisor is not None:
            self._supervisor.disconnect()
        await _to_completion(self._remove_when_unlocked())

    def _counters(self) -> Counters:
        if self._monitor is not None:
            return self._monitor.counters()
        return Counters() if self._supervisor is None else self._supervisor.report.counters

    async def _refresh(self) -> None:
        if self._supervisor is not None:
            await self._supervisor.refresh()
        if self._monitor is not None:
            await self._monitor.sample()

    def _is_reusable(self, supervisor: Supervisor) -> bool:
        # Temporary files and System V shared memory outlive their command, and count as memory.
        return supervisor.failure is None and not supervisor.report.temp_full and not self._counters().oom_kills

    async def _connected(self) -> Supervisor:
        async with self._lifecycle:
            if self._supervisor is not None and self._is_reusable(self._supervisor):
                return self._supervisor
            await _to_completion(self._remove())
            try:
                await _to_completion(self._spawn())
                assert self._supervisor is not None
                if self._stopped:
                    self._supervisor.disconnect()
                await self._supervisor.ready()
                if self._supervisor.failure is not None:
                    raise unavailable(f"The container has ended: {self._supervisor.failure}.")
            except BaseException:
                await _to_completion(self._remove())
                raise
            return self._supervisor

    async def _spawn(self) -> None:
        if self._stopped:
            raise unavailable("The container has been stopped.")
        self._launch = launch = self._new_launch()
        pipe = asyncio.subprocess.PIPE
        try:
            # In its own session, Ctrl-C in the runner's terminal does not reach it.
            process = await asyncio.create_subprocess_exec(
                *launch.prepare(), stdin=pipe, stdout=pipe, stderr=pipe, cwd=_WORKING_FOLDER, start_new_session=True
            )
        except OSError as error:
            raise unavailable(f"The container cannot be started: {error}.") from None
        limits = launch.monitored
        self._supervisor = Supervisor(process, None if limits is None else limits.pids)
        self._monitor = None if limits is None else Monitor(process.pid, limits)

    async def _end_command(self, supervisor: Supervisor, watchers: Sequence[asyncio.Task[None]]) -> None:
        supervisor.discard_output()
        await supervisor.kill_command()
        await cancel_and_wait(watchers)
        if supervisor.failure is not None:
            await self._remove_when_unlocked()

    async def _remove_when_unlocked(self) -> None:
        async with self._lifecycle:
            await self._remove()

    async def _remove(self) -> None:
        launch, supervisor = self._launch, self._supervisor
        self._earlier_cpu_s += self._counters().cpu_s or 0.0
        self._launch = self._supervisor = self._monitor = None
        if launch is None:
            return
        if supervisor is not None:
            supervisor.disconnect()
            if not await supervisor.exits_within(EXIT_TIMEOUT_S):
                await launch.kill(supervisor.process.pid)
                if not await supervisor.exits_within(EXIT_TIMEOUT_S):
                    with contextlib.suppress(ProcessLookupError):
                        supervisor.process.kill()
                    await supervisor.exits_within(EXIT_TIMEOUT_S)
        await launch.remove(clean_exit=supervisor is not None and supervisor.process.returncode == 0)


async def _to_completion(work: Coroutine[None, None, None]) -> None:
    """Runs `work` to its end, and only then passes on a cancellation."""
    _, cancelled = await run_shielded(work)
    if cancelled:
        raise asyncio.CancelledError
