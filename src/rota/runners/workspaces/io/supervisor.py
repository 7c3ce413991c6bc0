"""The runner's end of the connection to a container's supervisor (supervisor.pl).

Whatever the supervisor sends, this end uses bounded memory, and a wait for an answer has a timeout.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rota.io import timeouts
from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.workspaces import frames
from rota.runners.workspaces.frames import Report
from rota.runners.workspaces.runtime import OnOutput

SCRIPT: Final = Path(__file__).with_name("supervisor.pl").read_bytes()
PROGRAM: Final = (frames.INTERPRETER, *frames.loader_arguments(SCRIPT))
"""The command that a container must run as its process 1."""
START_TIMEOUT_S: Final = 120.0
"""Rootless Podman may copy the whole image at its first start, to change the owner of the files."""
ANSWER_TIMEOUT_S: Final = 5.0
"""How long a query or a kill may take. It is half of the time in which a cancelled job must have stopped."""
STDERR_BYTES: Final = 600
"""How much of the end of the runtime's error output is kept for messages."""


def unavailable(reason: str) -> OpFailure:
    """Returns the failure of an op whose container cannot be used."""
    return OpFailure(OpCode.CONTAINER_UNAVAILABLE, reason, retryable=True)


class Supervisor:
    """One start of a container.

    Args:
        process: The runtime's process, whose standard streams are attached to `PROGRAM` in the container.
        process_limit: The limit that the supervisor must set, in a container without cgroups.

    Attributes:
        report: The latest report.
        failure: Why the connection has ended, or `None` while it is usable.
    """

    def __init__(self, process: asyncio.subprocess.Process, process_limit: int | None) -> None:
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        self.process = process
        self.report = Report()
        self.failure: str | None = None
        self._stdin = process.stdin
        self._stderr_tail = b""
        self._outputs: dict[bytes, OnOutput] = {}
        self._output_error: Exception | None = None
        self._exited: asyncio.Future[Report | None] | None = None
        self._answers: deque[asyncio.Future[Report | None]] = deque()
        self._ready = self._ask(SCRIPT + frames.setup_frame(process_limit))
        self._stderr_reader = asyncio.create_task(self._read_stderr(process.stderr))
        self._frame_reader = asyncio.create_task(self._read_frames(process.stdout))

    async def ready(self) -> None:
        """Waits until the container can run commands. Raises `OpFailure` if it does not start."""
        if not await timeouts.wait_any([self._ready], START_TIMEOUT_S):
            self._fail(f"it does not answer within {START_TIMEOUT_S:g} s")
        if self._ready.result() is None:
            raise unavailable(f"The container cannot be started: {self.failure}.")

    def start(self, frame: bytes, outputs: Sequence[OnOutput]) -> asyncio.Future[Report | None]:
        """Sends a run frame. The result is the report of the command's exit, or `None` if the connection ends first."""
        assert self._exited is None and self.failure is None, "a container runs one command at a time"
        self._outputs, self._output_error = dict(zip(frames.OUTPUTS, outputs, strict=False)), None
        self._exited = asyncio.get_running_loop().create_future()
        self._stdin.write(frame)
        return self._exited

    def check_outputs(self) -> None:
        """Raises the exception with which an output callback has stopped the last command, if any."""
        if self._output_error is not None:
            raise self._output_error

    def discard_output(self) -> None:
        """Stops calling the output callbacks of the running command."""
        self._outputs = {}

    async def kill_command(self) -> None:
        """Kills the running command, and waits for its exit. If that takes too long, the connection ends."""
        if (exited := self._exited) is not None:
            self._stdin.write(frames.KILL)
            if not await timeouts.wait_any([exited], ANSWER_TIMEOUT_S):
                self._fail(f"a killed command did not exit within {ANSWER_TIMEOUT_S:g} s")

    async def refresh(self) -> None:
        """Updates `report`, unless the container is too busy to answer."""
        if self.failure is None:
            await timeouts.wait_any([self._answers[0] if self._answers else self._ask(frames.QUERY)], ANSWER_TIMEOUT_S)

    def disconnect(self) -> None:
        """Closes the supervisor's stdin, which makes it exit."""
        self._fail("it was stopped")

    async def exits_within(self, timeout_s: float) -> bool:
        """Waits for the runtime's process to exit, and returns whether it has."""
        with contextlib.suppress(TimeoutError):
            async with timeouts.timeout(timeout_s):
                await self.process.wait()
                await asyncio.wait([self._frame_reader, self._stderr_reader])
        return self.process.returncode is not None

    def _ask(self, frame: bytes) -> asyncio.Future[Report | None]:
        self._answers.append(asyncio.get_running_loop().create_future())
        self._stdin.write(frame)
        return self._answers[-1]

    def _fail(self, reason: str) -> None:
        if self.failure is not None:
            return
        self.failure = reason
        self._stdin.close()
        for waiter in (self._exited, *self._answers):
            if waiter is not None:
                waiter.set_result(None)
        self._exited = None
        self._answers.clear()

    async def _read_frames(self, stdout: asyncio.StreamReader) -> None:
        try:
            while self.failure is None:
                kind, size = frames.HEADER.unpack(await stdout.readexactly(frames.HEADER.size))
                if size > frames.PAYLOAD_BYTES_MAX:
                    raise ValueError("it is too long")
                self._handle(kind, await stdout.readexactly(size))
        except ValueError:
            self._fail("its supervisor sent an invalid frame")
        except asyncio.IncompleteReadError, OSError:
            await timeouts.wait_any([self._stderr_reader], ANSWER_TIMEOUT_S)
            self._fail(" ".join(self._stderr_tail.decode(errors="replace").split()).rstrip(".") or "it was killed")
        # The runtime's process cannot exit while it waits to write.
        with contextlib.suppress(OSError):
            while await stdout.read(frames.PAYLOAD_BYTES_MAX):
                pass

    def _handle(self, kind: bytes, payload: bytes) -> None:
        if kind in frames.OUTPUTS and self._exited is not None:
            self._deliver(kind, payload)
        elif kind == frames.EXITED and self._exited is not None:
            self.report = frames.parse_report(payload)
            self._exited.set_result(self.report)
            self._exited = None
        elif kind == frames.USAGE and self._answers:
            self.report = frames.parse_report(payload)
            self._answers.popleft().set_result(self.report)
        else:
            raise ValueError("it is not expected")

    def _deliver(self, kind: bytes, chunk: bytes) -> None:
        try:
            if (output := self._outputs.get(kind)) is not None:
                output(chunk)
        except Exception as error:
            self._outputs, self._output_error = {}, error
            self._stdin.write(frames.KILL)

    async def _read_stderr(self, stderr: asyncio.StreamReader) -> None:
        with contextlib.suppress(OSError):
            while chunk := await stderr.read(frames.PAYLOAD_BYTES_MAX):
                self._stderr_tail = (self._stderr_tail + chunk)[-STDERR_BYTES:]
