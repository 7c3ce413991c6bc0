"""Implements the ops of a media session on a runner: stage, ffmpeg, ffprobe, read, stat and publish.

The runner validates every op itself and does not rely on checks by the gateway or the client. Paths and command lines
are resolved within the session's folder, bytes are counted as they arrive, and a failed op leaves no partial output
behind. An op returns a result or an `OpError`; an exception indicates a bug.
"""

import asyncio
import base64
import contextlib
import errno
import os
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rota.errors import ArgvNotAllowed, ProtocolError
from rota.io.cancellation import run_shielded
from rota.runners import ops
from rota.runners.agent.io.sessions.disk import is_full, used_bytes
from rota.runners.agent.io.sessions.files import NewFile, make_folders, open_to_read, size_of
from rota.runners.agent.io.sessions.transfers import Transfers
from rota.runners.argv import Compiled, compile_argv
from rota.runners.codes import JobType, OpCode
from rota.runners.failures import OpFailure
from rota.runners.frames import PAYLOAD_BYTES_MAX
from rota.runners.media.ffmpeg_output import ProgressReader, StderrTail, expected_s
from rota.runners.media.io.run import ToolRunner
from rota.runners.media.io.session_folder import SessionFolder
from rota.runners.messages import OpError, Part

OnProgress = Callable[[float | None, str | None], None]
"""Receives an op's progress: a fraction from 0.0 to 1.0 if it is known, and a short description."""

STDOUT_BYTES_MAX: Final = PAYLOAD_BYTES_MAX
"""The limit for ffprobe's output, which must fit into one message."""
PROGRESS_ARGS: Final = ("-progress", "pipe:1", "-nostats", "-stats_period", "1")
"""Makes ffmpeg report progress on stdout, which is free because a session's outputs are always files."""


@dataclass(frozen=True, slots=True)
class MediaLimits:
    """The resource limits of one session.

    Attributes:
        output_bytes_max: The size limit for each published object.
        session_bytes_max: The disk space that all of the session's files may use.
    """

    output_bytes_max: int
    session_bytes_max: int


class MediaSession:
    """Executes the ops of one session, one at a time.

    Args:
        folder: The session's own folder, initially empty.
        tools: Runs ffmpeg and ffprobe.
        limits: The session's resource limits.
        transfers: Downloads and uploads through presigned URLs.
    """

    def __init__(self, folder: Path, tools: ToolRunner, limits: MediaLimits, transfers: Transfers) -> None:
        self._folder = folder
        self._tools = tools
        self._limits = limits
        self._transfers = transfers
        self._running: asyncio.Task[Part] | None = None

    async def run(
        self,
        op: str,
        args: Mapping[str, Any],
        *,
        timeout_s: float,
        progress: OnProgress,
        cancelled: asyncio.Event,
    ) -> Part | OpError:
        """Executes one op.

        Args:
            op: The name of the op.
            args: Its arguments as received, not yet validated.
            timeout_s: After this many seconds, the op is stopped with the error `timeout`.
            progress: Receives progress reports.
            cancelled: When this is set, the op is stopped with the error `cancelled`.

        Returns:
            The op's result struct from `rota.runners.ops`, or an error.
        """
        try:
            parsed = ops.args_of(JobType.COMPILE, op, dict(args))
        except ProtocolError as error:
            return OpError(code=error.code, message=str(error), retryable=False)
        if cancelled.is_set():
            return _stop_error(cancelled, timeout_s)
        self._running = work = asyncio.create_task(self._dispatch(parsed, op, timeout_s, progress))
        stop = asyncio.create_task(cancelled.wait())
        try:
            await asyncio.wait({work, stop}, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            stop.cancel()
            if not work.done():
                work.cancel()
                _, interrupted = await run_shielded(_wait_for(work))
                if interrupted:
                    raise asyncio.CancelledError
        if work.cancelled():
            return _stop_error(cancelled, timeout_s)
        exception = work.exception()
        if exception is None:
            return work.result()
        if isinstance(exception, OpFailure):
            return exception.error
        if isinstance(exception, OSError) and exception.errno in (errno.ENOSPC, errno.EDQUOT):
            return OpError(code=OpCode.DISK_FULL, message="The runner's disk is full.", retryable=True)
        raise exception

    async def close(self) -> None:
        """Stops the running op. Safe to repeat. The caller is responsible for deleting the folder."""
        work = self._running
        if work is not None and not work.done():
            work.cancel()
            await run_shielded(_wait_for(work))

    def _dispatch(self, args: Part, op: str, timeout_s: float, progress: OnProgress) -> Coroutine[None, None, Part]:
        match args:
            case ops.StageArgs():
                return self._stage(args, progress)
            case ops.FfmpegArgs() if op == "ffmpeg":
                return self._ffmpeg(args, min(timeout_s, args.timeout_sec or timeout_s), progress)
            case ops.FfmpegArgs():
                return self._ffprobe(args, min(timeout_s, args.timeout_sec or timeout_s))
            case ops.ReadArgs():
                return asyncio.to_thread(_read, self._folder, args)
            case ops.PublishArgs():
                return self._publish(args, progress)
            case ops.PathArgs():
                return asyncio.to_thread(_stat, self._folder, args)
            case _:
                return _empty_result()

    async def _stage(self, args: ops.StageArgs, progress: OnProgress) -> Part:
        available = await asyncio.to_thread(self._bytes_left)
        if available <= 0:
            # Reject empty objects too, because a directory entry also uses space.
            raise OpFailure(OpCode.DISK_FULL, "The session has used up its disk quota, so nothing more can be staged.")
        bytes_max = min(args.max_bytes, available)
        too_large = (
            OpFailure(OpCode.FILE_TOO_LARGE, f"The object has more than {args.max_bytes:,} bytes.")
            if bytes_max == args.max_bytes
            else OpFailure(
                OpCode.DISK_FULL, f"The object exceeds the session's disk quota: {bytes_max:,} bytes are left."
            )
        )
        new_file = await asyncio.to_thread(NewFile, self._folder, args.path)
        try:
            transferred = await self._transfers.get(
                args.url, new_file.write, bytes_max=bytes_max, too_large=too_large, on_bytes=_byte_progress(progress)
            )
            if args.sha256 is not None and args.sha256.lower() != transferred.sha256:
                raise OpFailure(
                    OpCode.STAGE_FAILED, "The downloaded object does not have the expected SHA-256.", retryable=True
                )
            await asyncio.to_thread(new_file.commit)
        finally:
            await run_shielded(asyncio.to_thread(new_file.discard))
        return transferred

    async def _publish(self, args: ops.PublishArgs, progress: OnProgress) -> Part:
        with await asyncio.to_thread(open_to_read, self._folder, args.path) as file:
            size = os.fstat(file.fileno()).st_size
            bytes_max = min(args.max_bytes, self._limits.output_bytes_max)
            if size > bytes_max:
                raise OpFailure(
                    OpCode.OUTPUT_TOO_LARGE, f"The file has {size:,} bytes, but at most {bytes_max:,} may be published."
                )
            return await self._transfers.put(
                args.put_url, file, size=size, content_type=args.content_type, on_bytes=_byte_progress(progress)
            )

    async def _ffmpeg(self, args: ops.FfmpegArgs, timeout_s: float, progress: OnProgress) -> Part:
        compiled = await asyncio.to_thread(self._compile, "ffmpeg", args)
        before = await asyncio.to_thread(_snapshot, self._folder)
        stderr, report = StderrTail(), ProgressReader(None)
        furthest = 0.0

        def on_report(data: bytes) -> None:
            nonlocal furthest
            fraction = report.feed(data)
            expected = expected_s(args.argv, stderr.duration_s)
            if fraction == 1.0:
                progress(1.0, None)
            elif fraction is not None and report.out_time_s is not None:
                if expected:
                    # The expected duration can grow as ffmpeg lists more inputs. Progress must not go backwards.
                    furthest = max(furthest, min(0.999, report.out_time_s / expected))
                progress(furthest if expected else None, f"{report.out_time_s:.1f} s written")

        succeeded = False
        try:
            # The caller's options come last, so they override the progress options.
            result = await self._tools.run(
                "ffmpeg", (*PROGRESS_ARGS, *compiled.argv), folder=self._folder, timeout_s=timeout_s,
                bytes_left=self._bytes_left, stdout=on_report, stderr=stderr.take,
            )  # fmt: skip
            succeeded = result.exit_code == 0
            if not succeeded and await asyncio.to_thread(is_full, self._folder):
                # Check this before the partial outputs are deleted, which frees space.
                raise OpFailure(OpCode.DISK_FULL, "The runner's disk is full.", retryable=True)
        finally:
            if not succeeded:
                # Partial files from a failed run must never be mistaken for outputs.
                await run_shielded(asyncio.to_thread(_remove_new, self._folder, before))
        return ops.FfmpegResult(exit_code=result.exit_code, stderr_tail=stderr.tail, duration_ms=result.duration_ms)

    async def _ffprobe(self, args: ops.FfmpegArgs, timeout_s: float) -> Part:
        compiled = await asyncio.to_thread(self._compile, "ffprobe", args)
        stderr, out, overflowed = StderrTail(), bytearray(), False

        def collect(data: bytes) -> None:
            nonlocal overflowed
            overflowed = overflowed or len(out) + len(data) > STDOUT_BYTES_MAX
            if not overflowed:
                out.extend(data)

        result = await self._tools.run(
            "ffprobe", compiled.argv, folder=self._folder, timeout_s=timeout_s, bytes_left=self._bytes_left,
            stdout=collect, stderr=stderr.take,
        )  # fmt: skip
        if overflowed:
            # Truncated output could be mistaken for complete output.
            raise OpFailure(
                OpCode.OUTPUT_TOO_LARGE,
                f"ffprobe wrote more than {STDOUT_BYTES_MAX:,} bytes. Request less output per call.",
            )
        return ops.FfprobeResult(
            exit_code=result.exit_code, stdout=bytes(out).decode(errors="replace"), stderr_tail=stderr.tail
        )

    def _compile(self, tool: str, args: ops.FfmpegArgs) -> Compiled:
        try:
            compiled = compile_argv(tool, args.argv, SessionFolder(self._folder))
        except ArgvNotAllowed as error:
            raise OpFailure(OpCode.ARGV_NOT_ALLOWED, str(error)[:2000]) from None
        for path in compiled.writes:
            make_folders(self._folder, path)
        return compiled

    def _bytes_left(self) -> int:
        return self._limits.session_bytes_max - used_bytes(self._folder)


def _read(folder: Path, args: ops.ReadArgs) -> Part:
    with open_to_read(folder, args.path) as file:
        content = bytearray()
        # Read to the end instead of trusting the file's size, so that a growing file is never returned truncated.
        while chunk := file.read(args.max_bytes + 1 - len(content)):
            content += chunk
            if len(content) > args.max_bytes:
                raise OpFailure(
                    OpCode.FILE_TOO_LARGE,
                    f"{args.path[:200]!r} has more than {args.max_bytes:,} bytes: publish it, and read the object.",
                )
    try:
        text, encoding = content.decode(), "utf8"
    except UnicodeDecodeError:
        text, encoding = base64.b64encode(content).decode(), "base64"
    return ops.ReadResult(content=text, encoding=encoding, bytes=len(content))


def _stat(folder: Path, args: ops.PathArgs) -> Part:
    size = size_of(folder, args.path)
    return ops.StatResult(exists=size is not None, bytes=size or 0)


async def _empty_result() -> Part:
    return ops.Nothing()


def _byte_progress(progress: OnProgress) -> Callable[[int, int | None], None]:
    def on_bytes(count: int, total: int | None) -> None:
        progress(count / total if total else None, f"{count:,} bytes")

    return on_bytes


def _stop_error(cancelled: asyncio.Event, timeout_s: float) -> OpError:
    if cancelled.is_set():
        return OpError(code=OpCode.CANCELLED, message="The op was stopped.", retryable=False)
    return OpError(
        code=OpCode.TIMEOUT, message=f"The op did not end within {timeout_s:g} s and was stopped.", retryable=True
    )


async def _wait_for(work: "asyncio.Task[Part]") -> None:
    await asyncio.wait([work])


Snapshot = dict[str, tuple[int, int, int]]


def _snapshot(folder: Path) -> Snapshot:
    """Returns the inode, modification time and size of every file, to detect later writes."""
    files: Snapshot = {}
    for path, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(OSError):
                full_path = os.path.join(path, name)
                state = os.lstat(full_path)
                files[full_path] = (state.st_ino, state.st_mtime_ns, state.st_size)
    return files


def _remove_new(folder: Path, before: Snapshot) -> None:
    for path, state in _snapshot(folder).items():
        if before.get(path) != state:
            with contextlib.suppress(OSError):
                os.unlink(path)
