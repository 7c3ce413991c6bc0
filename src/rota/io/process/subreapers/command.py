"""Runs one command on a subreaper and streams its output to callbacks."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.io.cancellation import run_shielded
from rota.io.process.subreapers.messages import CommandExited, RunCommand
from rota.io.process.subreapers.pipes import Drain
from rota.io.process.subreapers.subreaper_pool import Subreaper, SubreaperPool

TERM_GRACE_S: Final = 2.0
"""The time between SIGTERM and SIGKILL. It is short because the output of a stopped command is discarded."""


@dataclass(frozen=True, slots=True)
class RunningCommand:
    """A command that `start_command` has started.

    Attributes:
        subreaper_pid: Every descendant of this process belongs to the command.
        exited: Resolves when all processes of the command are gone, or fails with `SubreaperDied`. Wait for it with
            `asyncio.wait`, which does not cancel it.
    """

    subreaper_pid: int
    exited: asyncio.Future[CommandExited]


@contextlib.asynccontextmanager
async def start_command(
    pool: SubreaperPool,
    argv: Sequence[str],
    *,
    env: Mapping[str, str],
    folder: Path,
    stdout: Callable[[bytes], object],
    stderr: Callable[[bytes], object],
    fd3: Callable[[bytes], object] | None = None,
) -> AsyncIterator[RunningCommand]:
    """Runs a command, without a shell and with an empty stdin, for the duration of an `async with` block.

    If the command is still running when the block exits, its processes get SIGTERM and, after `TERM_GRACE_S`, SIGKILL.
    After the block they are all gone and all output has been delivered, even if the task was cancelled. They are also
    killed if this process dies. Both output streams are read continuously, so the command never blocks on a full pipe.

    Args:
        pool: Provides the subreaper.
        argv: The program and its arguments.
        env: The command's whole environment.
        folder: Its working directory.
        stdout: Called with each chunk of its standard output.
        stderr: Called with each chunk of its standard error.
        fd3: Called with each chunk that it writes to file descriptor 3, which is open only if this is given.

    Raises:
        SubreaperDied: No subreaper could be started or reached.
    """
    subreaper = await pool.take()
    drains: list[Drain] = []
    try:
        with contextlib.ExitStack() as stack:
            descriptors = [os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)]
            stack.callback(os.close, descriptors[0])
            for callback in (stdout, stderr) if fd3 is None else (stdout, stderr, fd3):
                read_end, write_end = os.pipe()
                stack.callback(os.close, write_end)
                descriptors.append(write_end)
                drains.append(Drain(read_end, callback))
            message = RunCommand(tuple(map(os.fsencode, argv)), dict(env), os.fsencode(folder), len(descriptors))
            exited = subreaper.run(message, descriptors)
        try:
            yield RunningCommand(subreaper.pid, exited)
        finally:
            _, cancelled = await run_shielded(_stop(subreaper, exited))
            if cancelled:
                raise asyncio.CancelledError
            for drain in drains:
                drain.finish()
    finally:
        for drain in drains:
            drain.close()
        pool.give_back(subreaper)


async def _stop(subreaper: Subreaper, exited: asyncio.Future[CommandExited]) -> None:
    if exited.done():
        return
    subreaper.stop(now=False)
    await asyncio.wait([exited], timeout=TERM_GRACE_S)
    if not exited.done():
        subreaper.stop(now=True)
        await asyncio.wait([exited])
