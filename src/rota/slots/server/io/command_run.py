"""One command from start to receipt: its subreaper process, its streams, its files and its limits.

The receipt reports whichever cause ended the command first.

A command that has no pipes and finishes within its first moments costs one message to its subreaper and one back (see
`rota.io.process.subreapers.messages`). No descriptor, timer or task is created for it. A longer command gets those when
its subreaper hands over its output descriptors.
"""

import asyncio
import os
import time
from collections.abc import Callable, Coroutine
from typing import Final

from rota.io import timeouts
from rota.io.logs.log import get_logger
from rota.io.process.subreapers.messages import CommandExited, Outputs, RunCommand
from rota.io.process.subreapers.subreaper_pool import Subreaper, SubreaperDied
from rota.io.process.trees.usage import SAMPLE_INTERVAL_S, UsageSample
from rota.model.stall import StallDetector
from rota.slots.messages import EndedBy, Fault, Receipt
from rota.slots.server.files import Routes
from rota.slots.server.io.command_files import CommandFiles, FileProblem
from rota.slots.server.io.pipe_client import PipeClient
from rota.slots.server.io.stdio import Stdio
from rota.slots.server.output import Stderr, Stdout
from rota.slots.server.receipts import Reason, RunFacts, receipt, refused, succeeded
from rota.slots.server.service import Plan
from rota.slots.server.stall import ProgressSample

DELIVERED_AFTER: Final = frozenset({EndedBy.TIMEOUT, EndedBy.STALL, EndedBy.MEMORY})
"""After these terminations the caller still gets all that the command wrote to stdout. The others abort the stream."""

log = get_logger("rota.execserver")


class CommandRun:
    """The execution of one command.

    Attributes:
        subreaper: The process that runs the command, while it is running.
        started_at: The monotonic start time.
    """

    def __init__(self, routes: Routes, plan: Plan, folder: str, pipe_client: PipeClient) -> None:
        self._loop = asyncio.get_running_loop()
        self._routes = routes
        self._plan = plan
        self._folder = folder
        self._pipe_client = pipe_client
        self._stdio: Stdio | None = None
        self._files: CommandFiles | None = None
        self._transfer: asyncio.Task[None] | None = None
        self._stdout = Stdout(plan.limits.output_bytes_max if routes.as_stdout else plan.limits.stdout_bytes_max)
        self._stderr = Stderr(plan.limits.stderr_bytes_max)
        self._bytes_in = 0
        self._reason: Reason | None = None
        self._refusal: str | None = None
        self._status: int | None = None
        self._duration_s = 0.0
        self._timer: timeouts.Timer | None = None
        self._kill_timer: asyncio.TimerHandle | None = None
        self._to_be_killed = False
        self._task: asyncio.Task[None] | None = None
        self._on_done: Callable[[Receipt], None] | None = None
        self._peak_bytes = 0
        self.subreaper: Subreaper | None = None
        self.started_at = time.monotonic()
        self._stall_clock = timeouts.RunningClock(SAMPLE_INTERVAL_S)
        self._stall_detector = StallDetector(0.0)

    def begin(self, subreaper: Subreaper, on_done: Callable[[Receipt], None]) -> None:
        """Starts the command.

        Args:
            subreaper: An idle subreaper.
            on_done: Called once with the receipt, possibly before this method returns. By then all of the command's
                processes are dead and its output has been read.

        Raises:
            OSError: There are no file descriptors for its streams or files. The command was not started.
        """
        if self._reason is not None:
            on_done(self._receipt())
            return
        if self._routes.inputs or self._routes.outputs or self._routes.folders:
            self._files = CommandFiles(self._routes, self._plan.limits, self._folder, self._pipe_client)
        self.started_at = time.monotonic()
        self._on_done = on_done
        if self._files is None:
            self._start(subreaper)
        else:
            self._start_timeout()
            self._task = self._loop.create_task(self._fetch_and_start(self._files, subreaper))

    async def _fetch_and_start(self, files: CommandFiles, subreaper: Subreaper) -> None:
        await self._run_transfer(files.fetch)
        if self._reason is None:
            try:
                self._start(subreaper)
            except OSError as error:
                self._reason = Reason(EndedBy.REFUSED, cannot_start(error), retryable=True)
            else:
                return
        self._record_exit(None)
        self._finish()

    async def _run_transfer(self, transfer: Callable[[], Coroutine[None, None, None]]) -> None:
        """Transfers files until they are complete or the command is terminated. A failure terminates the command."""
        if self._reason is not None:
            return
        self._transfer = self._loop.create_task(transfer())
        await asyncio.wait({self._transfer})
        error = None if self._transfer.cancelled() else self._transfer.exception()
        if isinstance(error, FileProblem):
            self._end(error.reason)
        elif error is not None:
            self.end(EndedBy.BROKEN, f"A file transfer failed in the exec server: {type(error).__name__}.")

    def _start(self, subreaper: Subreaper) -> None:
        descriptors: tuple[int, ...] = ()
        if self._routes.stdin or self._routes.stdout:
            self._stdio, descriptors = Stdio.open(self, self._routes, self._pipe_client)
        try:
            run = RunCommand(
                self._plan.argv, dict(self._plan.env), self._folder, len(descriptors), self._plan.limits.data_bytes_max
            )
            subreaper.begin(run, descriptors, self)
        except SubreaperDied as error:
            self.died(error)
            return
        finally:
            for descriptor in descriptors:
                os.close(descriptor)
        self.subreaper = subreaper
        if self._stdio is not None:
            self._start_timeout()

    def end(self, ended_by: EndedBy, error: str) -> None:
        """Terminates the command. Only the first reason is kept."""
        self._end(Reason(ended_by, error))

    def _end(self, reason: Reason) -> None:
        if self._stdio is not None:
            self._stdio.stop(abort=reason.ended_by not in DELIVERED_AFTER)
        if self._reason is not None:
            return
        self._reason = reason
        if self._transfer is not None:
            self._transfer.cancel()
        if self.subreaper is not None:
            self._stop(self.subreaper)

    # Monitoring

    def progress(self) -> ProgressSample:
        """Returns the command's progress so far."""
        return ProgressSample(
            self._all_bytes_in(), self._stdout.count, self._stderr.last_line, self._stall_detector.moves
        )

    def observe(self, usage: UsageSample) -> bool:
        """Records a usage sample of the command's processes, and terminates the command if it has stalled.

        Returns:
            Whether the processes may be over their memory limit, so that an exact measurement is needed.
        """
        limits = self._plan.limits
        if self._on_done is not None:
            self._start_timeout()  # Enforce the timeout even if the subreaper could not hand over the outputs.
        if self._to_be_killed and self.subreaper is not None:
            self.subreaper.stop(now=True)  # Repeat the kill; see `Subreaper.stop`.
        self._peak_bytes = max(self._peak_bytes, usage.memory_bytes)
        total_bytes = self._all_bytes_in() + self._stdout.count + self._stderr.count
        if self._files is not None:
            try:
                total_bytes += self._files.measure() + self._files.bytes_sent
            except FileProblem as problem:
                self._end(problem.reason)
        now = self._stall_clock()
        self._stall_detector.observe(bytes_count=total_bytes, cpu_s=usage.cpu_s, now=now)
        if limits.stall_s is not None and self._stall_detector.idle_s(now) >= limits.stall_s:
            self.end(EndedBy.STALL, f"No progress for {limits.stall_s:g} s: no bytes, no output, no CPU time")
        return limits.memory_bytes_max is not None and usage.memory_bytes > limits.memory_bytes_max

    def check_memory(self, memory_bytes: int) -> None:
        """Terminates the command if an exact memory measurement exceeds its limit."""
        memory_bytes_max = self._plan.limits.memory_bytes_max
        if memory_bytes_max is not None and memory_bytes > memory_bytes_max:
            self.end(
                EndedBy.MEMORY, f"Its processes held {memory_bytes:,} bytes; the service allows {memory_bytes_max:,}"
            )

    # Callbacks from `Stdio`

    def count_stdin(self, count: int) -> None:
        """Counts bytes written to the command's stdin."""
        self._bytes_in += count

    def take_stdout[Data: (bytes, memoryview)](self, data: Data) -> Data:
        """Records bytes from stdout, and returns the part that is within the output limit."""
        if self._routes.as_stdout is not None:
            # A file takes the place of stdout, and what the command prints is as good as a log.
            self._stderr.take(bytes(data))
            return data
        allowed = self._stdout.take(data)
        if self._stdout.over:
            bytes_max = self._plan.limits.stdout_bytes_max
            self.end(EndedBy.OUTPUT, f"It wrote more than {bytes_max:,} bytes to stdout, which is its limit")
        return allowed

    def take_stderr(self, data: bytes) -> None:
        """Records bytes from stderr."""
        self._stderr.take(data)

    def stream_failed(self, error: str) -> None:
        """Terminates the command because one of its streams failed."""
        self.end(EndedBy.BROKEN, error)

    # Callbacks from the subreaper

    def outputs(self, so_far: Outputs, stdout: int, stderr: int) -> None:
        """Takes over reading the outputs of a command that is still running."""
        self._take(so_far.stdout, so_far.stderr)
        self._stdio = Stdio(self, stdout, stderr)
        if self._reason is not None:
            self._stdio.stop(abort=True)
        self._start_timeout()

    def outputs_lost(self) -> None:
        """Terminates a command that is still running and whose output descriptors could not be received."""
        self.end(EndedBy.BROKEN, "The exec server has too many files open to read its outputs. Raise that limit.")

    def ended(self, ended: CommandExited) -> None:
        """Handles the exit of the command and all of its processes."""
        if ended.status is None:
            self._refusal = f"'{self._plan.argv[0]}' cannot be started: {ended.error}. Check the service's command."
        self._peak_bytes = max(self._peak_bytes, ended.peak_memory_bytes)
        self._record_exit(ended.status)
        if ended.status and not self._succeeded():
            # The command may have hit the kernel's memory limit before it was first sampled.
            self.check_memory(ended.peak_memory_bytes)
        if self._stdio is None:
            self._take(ended.stdout, ended.stderr)
        self._wind_up()

    def died(self, error: SubreaperDied) -> None:
        """Handles the death of the subreaper, which takes the command with it."""
        self._record_exit(None)
        self.end(EndedBy.BROKEN, str(error))
        self._wind_up()

    def _wind_up(self) -> None:
        if self._stdio is None and self._files is None:
            self._finish()
        else:
            self._task = self._loop.create_task(self._close())

    def _succeeded(self) -> bool:
        return succeeded(self._status, self._reason, self._plan.success_codes)

    def _all_bytes_in(self) -> int:
        return self._bytes_in + (0 if self._files is None else self._files.bytes_fetched)

    def _record_exit(self, status: int | None) -> None:
        self.subreaper = None
        self._status = status
        self._duration_s = time.monotonic() - self.started_at
        if self._kill_timer is not None:
            self._kill_timer.cancel()

    async def _close(self) -> None:
        if self._stdio is not None:
            await self._close_stdio(self._stdio)
        if (files := self._files) is not None and self._succeeded():
            await self._run_transfer(lambda: files.send(self._stdout.take))
            # If the transfer was cut short, the length in the receipt must not match the part that was sent.
            self._stdout.count = max(self._stdout.count, files.stdout_bytes)
        self._finish()

    async def _close_stdio(self, stdio: Stdio) -> None:
        try:
            await stdio.end_input()
            if self._refusal is not None:
                self.end(EndedBy.REFUSED, self._refusal)
            stdio.set_outcome(succeeded=self._succeeded())
            await stdio.close()
        except Exception as error:
            log.exception("the streams of a command failed in the exec server itself")
            self.end(EndedBy.BROKEN, f"The exec server failed: {error!r}")

    def _finish(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._files is not None:
            self._files.close()
        assert self._on_done is not None, "the command has been started"
        self._on_done(self._receipt() if self._refusal is None else refused(self._refusal, fault=Fault.SERVER))

    def _take(self, stdout: bytes, stderr: bytes) -> None:
        if stdout:
            self.take_stdout(stdout)
        if stderr:
            self.take_stderr(stderr)

    def _stop(self, subreaper: Subreaper) -> None:
        assert self._reason is not None, "the reason is set before stopping"
        grace_s = 0.0 if self._reason.ended_by is EndedBy.MEMORY else self._plan.limits.grace_s
        if grace_s:
            subreaper.stop(now=False)
            self._kill_timer = self._loop.call_later(grace_s, self._kill, subreaper)
        else:
            self._kill(subreaper)

    def _kill(self, subreaper: Subreaper) -> None:
        self._to_be_killed = True
        subreaper.stop(now=True)

    def _start_timeout(self) -> None:
        if self._timer is None:
            left_s = self.started_at + self._plan.limits.timeout_s - time.monotonic()
            self._timer = timeouts.Timer(left_s, self._on_timeout)

    def _on_timeout(self) -> None:
        self.end(EndedBy.TIMEOUT, f"It ran for {self._plan.limits.timeout_s:g} s, which is its limit")

    def _receipt(self) -> Receipt:
        files, routes = self._files, self._routes
        file_delivered = files is not None and routes.as_stdout in files.outputs
        return receipt(
            RunFacts(
                reason=self._reason,
                status=self._status,
                stdout=self._stdout,
                stderr=self._stderr,
                bytes_in=self._all_bytes_in(),
                duration_s=self._duration_s,
                peak_memory_bytes=self._peak_bytes,
                streamed=routes.stdout is not None or routes.as_stdout is not None,
                delivered=file_delivered or (self._stdio is not None and self._stdio.delivered),
                success_codes=self._plan.success_codes,
                inputs={} if files is None else files.inputs,
                outputs={} if files is None else files.outputs,
            )
        )


def cannot_start(error: OSError) -> str:
    """Describes the lack of file descriptors or processes that keeps a command from starting."""
    return f"The command cannot be started: {error.strerror}. Raise that limit."
