"""Runs the programs of a benchmark as separate processes."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import psutil

from bench.fleet import usage

REPOSITORY: Final = Path(__file__).parents[1]


@contextlib.asynccontextmanager
async def running(
    command: Sequence[str], settings: Mapping[str, str], *, log: Path, source: Path | None = None
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Runs a command during the block, and then kills it with its child processes.

    Args:
        command: The program and its arguments.
        settings: Environment variables, without their prefix `BENCH_`.
        log: The file for its output. The file's directory is its working directory and holds its temporary files.
        source: A directory from which it imports Rota, in place of this checkout.
    """
    environment = {
        **os.environ,
        **{f"BENCH_{name}": value for name, value in settings.items()},
        "PYTHONPATH": os.pathsep.join(str(path) for path in (source, REPOSITORY) if path is not None),
        "TMPDIR": str(log.parent),
    }
    with log.open("wb") as file:
        process = await asyncio.create_subprocess_exec(
            *command, cwd=log.parent, env=environment, stdout=file, stderr=file, start_new_session=True
        )
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()


def tail(log: Path) -> str:
    """Returns the end of a log, for an error message."""
    return log.read_text(errors="replace").strip()[-600:]


def kill_tree(pid: int) -> None:
    """Kills a process and its descendants, including those in process groups of their own."""
    with contextlib.suppress(psutil.NoSuchProcess):
        for process in usage.trees([pid]):
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
