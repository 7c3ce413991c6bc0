"""Manages a runner's sessions: their folders, their running ops and their cached results.

The executor carries out the state machine's commands and reports back with events. It makes no decisions about jobs,
and leaves the ops themselves to `MediaSession` and `WorkspaceSession`. Every op produces exactly one `OpEnded`. Every
session produces exactly one `SessionEnded`, after its processes have exited and its folder has been scheduled for
deletion.
"""

import asyncio
import contextlib
import os
import traceback
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, Protocol

from rota.io import timeouts
from rota.io.logs.log import get_logger, redact
from rota.io.logs.rotating import RotatingLog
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
from rota.runners.agent.io.sessions.commands import OnProgress
from rota.runners.agent.io.sessions.disk import used_bytes
from rota.runners.agent.io.sessions.op_results import OpResults
from rota.runners.codes import OpCode
from rota.runners.failures import FatalOpError
from rota.runners.messages import Assign, OpError, OutputTail, Part
from rota.runners.ops import plain

FILES: Final = "files"
RESULTS: Final = "answers"
TIMEOUT_SLACK_S: Final = 5.0
"""Added to an op's timeout before the executor stops the op. The session normally enforces the timeout first."""
GRACE_SHARE: Final = 0.5
"""The share of the grace period in which an op may stop on its own. The rest is for killing it and cleaning up."""

ExecutorCommand = OpenSession | RunOp | CacheResult | EvictResult | LoadResult | EndSession

log = get_logger("rota.runner")


class Media(Protocol):
    """Executes the ops of one session."""

    async def run(
        self,
        op: str,
        args: Mapping[str, Any],
        *,
        timeout_s: float,
        progress: OnProgress,
        cancelled: asyncio.Event,
    ) -> Part | OpError:
        """Executes one op. When `cancelled` is set, stops the op and returns promptly."""
        ...

    async def close(self) -> None:
        """Stops any op that is still running, and removes the session's container if it has one."""
        ...


MakeMedia = Callable[[Path, Assign], Media]
"""Creates the op implementation for a session, given its folder and its job assignment."""


class SessionExecutor:
    """Manages all sessions of one runner.

    Args:
        scratch: Provides the session folders.
        make_media: Creates the op implementation for each session.
        emit: Receives the events that result from commands.
        audit_log: The local log that records which ops ran.
    """

    def __init__(
        self, scratch: Scratch, *, make_media: MakeMedia, emit: Callable[[Event], None], audit_log: RotatingLog
    ) -> None:
        self._scratch = scratch
        self._make_media = make_media
        self._emit = emit
        self._audit_log = audit_log
        self._sessions: dict[tuple[str, int], _Session] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def execute(self, command: ExecutorCommand) -> None:
        """Executes one command. The resulting event may be emitted immediately or later."""
        if isinstance(command, OpenSession):
            session = _Session(
                command, self._scratch, make_media=self._make_media, emit=self._emit, audit_log=self._audit_log
            )
            self._sessions[command.job_id, command.assign.lease_epoch] = session
            return
        key = command.job_id, command.epoch
        if isinstance(command, EndSession):
            ending = asyncio.create_task(self._end(self._sessions.pop(key, None), command))
            self._tasks.add(ending)
            ending.add_done_callback(self._tasks.discard)
            return
        session = self._sessions[key]
        match command:
            case RunOp():
                session.run(command)
            case CacheResult():
                session.results.store(command.op_id, command.answer)
            case EvictResult():
                session.results.evict(command.op_id)
            case LoadResult():
                self._emit(ResultLoaded(*key, command.op_id, session.results.load(command.op_id)))

    def fail_largest(self, message: str, *, quota_bytes: int = 0) -> None:
        """Reports the largest idle session as failed, if the files of the idle sessions exhaust the quota.

        This is a last resort for files that no op has accounted for. An op that exceeds the quota fails and removes
        its own output, and its session goes on.
        """
        sizes = {
            key: used_bytes(Path(session.folder) / FILES)
            for key, session in self._sessions.items()
            if session.folder and session.idle
        }
        if sizes and sum(sizes.values()) >= quota_bytes:
            job_id, epoch = max(sizes, key=lambda key: sizes[key])
            self._emit(SessionFailed(job_id, epoch, OpCode.DISK_FULL, message))

    async def close(self) -> None:
        """Stops all sessions immediately and deletes their folders. Safe to repeat."""
        await asyncio.gather(*(session.end(0.0) for session in self._sessions.values()))
        self._sessions.clear()
        while self._tasks:
            await asyncio.wait(set(self._tasks))
        await self._scratch.close()

    async def _end(self, session: _Session | None, command: EndSession) -> None:
        if session is not None:
            await session.end(command.grace_s)
        self._audit_log.write("session ended", job_id=command.job_id, epoch=command.epoch, reason=command.reason)
        self._emit(SessionEnded(command.job_id, command.epoch))


class _Session:
    def __init__(
        self,
        command: OpenSession,
        scratch: Scratch,
        *,
        make_media: MakeMedia,
        emit: Callable[[Event], None],
        audit_log: RotatingLog,
    ) -> None:
        self.folder = ""
        self.results = OpResults(Path("."))
        self._job_id = command.job_id
        self._assign = command.assign
        self._scratch = scratch
        self._make_media = make_media
        self._emit = emit
        self._audit_log = audit_log
        self._media: Media | None = None
        self._cancelled = asyncio.Event()
        self._op: asyncio.Task[None] | None = None
        self._open()

    def _open(self) -> None:
        self._audit_log.write("session begins", job_id=self._job_id, job_type=self._assign.job_type)
        try:
            self.folder = self._scratch.take()
            files = Path(self.folder) / FILES
            os.mkdir(files, 0o700)
            self.results = OpResults(Path(self.folder) / RESULTS)
            self._media = self._make_media(files, self._assign)
        except OSError as error:
            reason = f"cannot create a folder for this session: {error.strerror}"
            self._emit(SessionFailed(self._job_id, self._assign.lease_epoch, OpCode.DISK_FULL, reason))

    @property
    def idle(self) -> bool:
        """Whether no op is running."""
        return self._op is None

    def run(self, command: RunOp) -> None:
        """Starts an op. The state machine sends only one at a time."""
        self._op = asyncio.create_task(self._run(command))

    async def end(self, grace_s: float) -> None:
        """Asks the running op to stop, cancels it if it does not, and releases the folder."""
        self._cancelled.set()
        op = self._op
        if op is not None:
            await asyncio.wait([op], timeout=grace_s * GRACE_SHARE)
            op.cancel()
            await asyncio.wait([op])
        if self._media is not None:
            with contextlib.suppress(OSError):
                await self._media.close()
        if self.folder:
            self._scratch.give_back(self.folder)
            self.folder = ""

    async def _run(self, command: RunOp) -> None:
        started_at = asyncio.get_running_loop().time()
        answer = Answer(
            error=OpError(code=OpCode.CANCELLED, message="the session was ended while this op ran", retryable=False)
        )
        try:
            answer = await self._execute(command)
        except asyncio.CancelledError:
            pass  # the op is reported as cancelled below, which ends the task
        except Exception as error:
            # The error message may contain a presigned URL.
            trace = redact(traceback.format_exc())
            log.error("op broke", job_id=self._job_id, op_id=command.op_id, op=command.op, trace=trace)
            text = f"internal error in the runner while executing this op ({type(error).__name__})"
            answer = Answer(error=OpError(code="internal_error", message=text, retryable=True))
        self._audit_log.write(
            "op ended",
            job_id=self._job_id,
            op_id=command.op_id,
            op=command.op,
            code="ok" if answer.error is None else answer.error.code,
            duration_s=round(asyncio.get_running_loop().time() - started_at, 3),
        )
        self._op = None
        self._emit(OpEnded(command.job_id, command.epoch, command.op_id, answer))
        if isinstance(fatal := answer.error, FatalOpError):
            self._emit(SessionFailed(command.job_id, command.epoch, fatal.code, fatal.message, fatal.retryable))

    async def _execute(self, command: RunOp) -> Answer:
        if self._media is None:
            return Answer(error=OpError(code=OpCode.DISK_FULL, message="this session has no folder", retryable=True))
        output: OutputTail | None = None

        def on_progress(fraction: float | None, detail: str | None, tail: OutputTail | None = None) -> None:
            nonlocal output
            output = tail or output
            percent = None if fraction is None else round(min(max(fraction, 0.0), 1.0) * 100, 2)
            self._emit(OpProgressed(command.job_id, command.epoch, command.op_id, command.op, percent, detail, output))

        try:
            async with timeouts.timeout(command.timeout_s + TIMEOUT_SLACK_S):
                outcome = await self._media.run(
                    command.op,
                    plain(command.args),
                    timeout_s=command.timeout_s,
                    progress=on_progress,
                    cancelled=self._cancelled,
                )
        except TimeoutError:
            return Answer(
                error=OpError(
                    code=OpCode.TIMEOUT, message=f"the op took more than {command.timeout_s:g} s", retryable=True
                )
            )
        if isinstance(outcome, OpError):
            return Answer(error=outcome)
        # The last report may be dropped, so the result repeats its lines.
        return Answer(result=plain(outcome) | ({"outputTail": plain(output)} if output else {}))
