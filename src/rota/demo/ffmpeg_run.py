"""Runs ffmpeg or ffprobe for the demo, and turns a failure into a readable `MediaError`.

`rota.demo.inputs` and `rota.runners.media.io.tools` build the command lines, and `rota.io.process.subreapers.command`
starts and stops the processes.
"""

import asyncio
import os
import re
import signal
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from rota.errors import MediaError
from rota.formats.text import HeadTailBuffer
from rota.io.loop_local import LoopLocal
from rota.io.process.subreapers.command import start_command
from rota.io.process.subreapers.subreaper_pool import SubreaperDied, SubreaperPool
from rota.runners.media.ffmpeg_output import ProgressReader
from rota.runners.media.refused_format import refused_format
from rota.runners.media.tool_faults import STDERR_BYTES, fault_of

OnProgress = Callable[[float], Awaitable[None]]
"""Called with a fraction from 0.0 to 1.0 whenever a run advances. If the length is unknown, it is 0.0 until the end."""

STDOUT_KEPT_BYTES_MAX = 8 * 1024 * 1024  # Enough for one raw frame, or ffprobe's JSON for thousands of chapters.
STDERR_KEPT_BYTES_MAX = 256 * 1024  # A damaged file causes one line per frame. The first and last ones are enough.
REASON_CHARS_MAX = 300

# The tool's whole environment, so that the caller's FFREPORT, proxies and library paths cannot affect a run.
_ENVIRONMENT: Mapping[str, str] = {"LC_ALL": "C", "PATH": os.defpath}

# Lines that ffmpeg prints for every failure and that do not explain it.
_GENERIC = (
    "Error opening input",
    "Error opening output",
    "Conversion failed",
    "Error while processing the decoded data",
)
_PREFIX = re.compile(r"^(?:\[[^\]]*\]\s*)+")
_SEVERE = re.compile(r"^(?:\[[^\]]*\]\s*)*\[(?:panic|fatal|error)\]")


class ToolFault(MediaError):
    """A tool could not be started, was killed or lacked a resource. This says nothing about its input."""


class _Pool(SubreaperPool):
    """A subreaper pool that `LoopLocal` can close when its event loop ends."""

    async def stop(self) -> None:
        await self.close()


_pools = LoopLocal(_Pool)


@dataclass(frozen=True, slots=True, kw_only=True)
class ToolResult:
    """The output of a tool that exited with code 0.

    Attributes:
        stdout: Its standard output, without the middle if it was too long.
        stderr: Its standard error, shortened likewise.
        out_time_s: How many seconds of media it wrote, if it reported progress.
    """

    stdout: bytes
    stderr: str
    out_time_s: float | None

    @property
    def has_errors(self) -> bool:
        """Whether the tool logged an error and continued, as ffmpeg does with damaged media."""
        return any(_SEVERE.match(line) for line in self.stderr.splitlines())


def decisive_line(stderr: str) -> str:
    """Picks the line of a tool's stderr that explains why it failed.

    Returns:
        The first error that is not one of ffmpeg's generic ones, or else the last line, or "" if there is no output.
        The
        line has no prefix and no control characters (which a media file can inject), and is cut to `REASON_CHARS_MAX`.
    """
    lines = [line for line in stderr.splitlines() if line.strip()]
    severe = [_PREFIX.sub("", line) for line in lines if _SEVERE.match(line)]
    specific = [line for line in severe if line and not line.startswith(_GENERIC)]
    if refused := refused_format(stderr):
        return f"its format, {refused}, is not allowed, because it can refer to other files or is not a media format"
    line = next(iter(specific or severe or [_PREFIX.sub("", line) for line in lines[-1:]]), "")
    return "".join(c if c.isprintable() else " " for c in line).strip()[:REASON_CHARS_MAX]


async def run_tool(
    argv: Sequence[str],
    *,
    timeout_s: float,
    on_progress: OnProgress | None = None,
    duration_s: float | None = None,
    about: str | None = None,
) -> ToolResult:
    """Runs a tool with an empty stdin and a minimal environment, and returns its output.

    No process of the tool outlives this call, even after a cancellation, a timeout or an exception in `on_progress`.

    Args:
        argv: The program's absolute path and its arguments, from `ffmpeg_argv` or `ffprobe_argv`.
        timeout_s: The wall time after which the tool is stopped.
        on_progress: Called when the tool advances, about twice a second. A slow callback skips reports.
        duration_s: The length of the input, which is needed to express progress as a fraction.
        about: The name of the input file, for error messages.

    Raises:
        ToolFault: The tool could not be started, was killed, lacked a resource or timed out.
        MediaError: It failed for another reason.
    """
    output = _Output(duration_s)
    timeout = asyncio.timeout(timeout_s)
    try:
        async with (
            start_command(
                _pools.get(),
                argv,
                env=_ENVIRONMENT,
                folder=Path.cwd(),
                stdout=output.on_stdout,
                stderr=output.stderr.write,
            ) as running,
            timeout,
        ):
            running.exited.add_done_callback(lambda _: output.changed.set())
            while not running.exited.done():
                await output.changed.wait()
                await output.report_progress(on_progress)
        exited = running.exited.result()
    except TimeoutError:
        if not timeout.expired():
            raise
        raise ToolFault(f"{_describe(argv, about)} did not end within {timeout_s:g} s and was stopped.") from None
    except (SubreaperDied, OSError) as error:
        raise ToolFault(f"{_describe(argv, about)} failed: {error}.") from error
    if exited.status is None:
        raise ToolFault(f"{Path(argv[0]).name} cannot be started: {exited.error}.")
    await output.report_progress(on_progress)
    stderr = output.stderr.joined().decode(errors="replace")
    if code := os.waitstatus_to_exitcode(exited.status):
        is_fault = fault_of(argv[0], code, output.stderr.tail[-STDERR_BYTES:]) is not None
        raise (ToolFault if is_fault else MediaError)(_failure(argv, code, stderr, about=about))
    return ToolResult(stdout=output.stdout.joined(), stderr=stderr, out_time_s=output.progress.out_time_s)


class _Output:
    """Collects the output of one run. `changed` is set when there is progress to report."""

    def __init__(self, duration_s: float | None) -> None:
        self.stdout = HeadTailBuffer(head_bytes=STDOUT_KEPT_BYTES_MAX // 2, tail_bytes=STDOUT_KEPT_BYTES_MAX // 2)
        self.stderr = HeadTailBuffer(head_bytes=STDERR_KEPT_BYTES_MAX // 2, tail_bytes=STDERR_KEPT_BYTES_MAX // 2)
        self.progress = ProgressReader(duration_s)
        self.changed = asyncio.Event()
        self._unreported: float | None = None

    def on_stdout(self, chunk: bytes) -> None:
        self.stdout.write(chunk)
        if (fraction := self.progress.feed(chunk)) is not None:
            self._unreported = fraction
            self.changed.set()

    async def report_progress(self, on_progress: OnProgress | None) -> None:
        self.changed.clear()
        fraction, self._unreported = self._unreported, None
        if fraction is not None and on_progress is not None:
            await on_progress(fraction)


def _describe(argv: Sequence[str], about: str | None) -> str:
    tool = Path(argv[0]).name.partition("-")[0]  # The media extra names them like ffmpeg-linux-x64.
    return f"{tool} on {about}" if about else tool


def _failure(argv: Sequence[str], code: int, stderr: str, *, about: str | None) -> str:
    if code < 0:
        hint = "; the machine may be short of memory" if -code == signal.SIGKILL else ""
        return f"{_describe(argv, about)} was ended by signal {-code} ({signal.strsignal(-code)}){hint}."
    line = decisive_line(stderr).rstrip(".")
    return f"{_describe(argv, about)} failed: {line or f'exit code {code}, and it gave no reason'}."
