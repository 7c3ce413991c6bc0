"""Runs one command in a job object, and streams its output to callbacks on the event loop.

The event loop cannot wait for an anonymous pipe, so each pipe has a thread, and another waits for the process.
"""

import asyncio
import contextlib
import os
import sys
import threading
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

assert sys.platform == "win32"

from rota.io.cancellation import run_shielded
from rota.io.windows.job_object import JobObject
from rota.io.windows.process import create_process, wait_for_exit

READ_BYTES: Final = 64 * 1024
TERMINATE_RETRY_S: Final = 0.05


@contextlib.asynccontextmanager
async def start_command(
    job: JobObject,
    argv: Sequence[str],
    *,
    env: Mapping[str, str],
    folder: Path,
    outputs: Sequence[Callable[[bytes], object]],
) -> AsyncIterator[asyncio.Future[int]]:
    """Runs a command, without a shell and with an empty stdin, for the duration of an `async with` block.

    After the block its processes are all gone and all output has been delivered, even if the task was cancelled.

    Args:
        job: An empty job object.
        argv: The program's path and its arguments.
        env: The command's whole environment.
        folder: Its working directory.
        outputs: Called with each chunk of its descriptors 1, 2 and so on.

    Yields:
        Its exit status. Wait for it with `asyncio.wait`, which does not cancel it.

    Raises:
        OSError: It cannot be started.
    """
    loop = asyncio.get_running_loop()
    # The threads of the default executor are few, and these would occupy them for as long as the command runs.
    threads = ThreadPoolExecutor(len(outputs) + 1, thread_name_prefix="rota-command")
    drains: list[asyncio.Future[None]] = []
    try:
        with contextlib.ExitStack() as stack:
            descriptors = [os.open(os.devnull, os.O_RDONLY)]
            stack.callback(os.close, descriptors[0])
            for callback in outputs:
                read_end, write_end = os.pipe()
                stack.callback(os.close, write_end)
                descriptors.append(write_end)
                drains.append(loop.run_in_executor(threads, _drain, read_end, callback, loop))
            create = partial(create_process, job, argv, env=env, folder=folder, descriptors=descriptors)
            # A virus scanner can delay the start by seconds, in which the runner must go on sending heartbeats.
            exited = loop.run_in_executor(threads, _run, job, create, stack.pop_all())
        try:
            yield exited
        finally:
            await _stop(job, exited)
        exited.result()
    finally:
        _, cancelled = await run_shielded(_drained(drains))
        threads.shutdown(wait=False)
        if cancelled:
            raise asyncio.CancelledError


def _run(job: JobObject, create: Callable[[], int], descriptors: contextlib.ExitStack) -> int:
    """Runs a command to its end, and then ends what it has left in its job."""
    try:
        with descriptors:  # Its pipes end only if this process has closed its own copies.
            process = create()
        return wait_for_exit(process)
    finally:
        job.terminate()
        job.wait_until_empty()


async def _stop(job: JobObject, exited: asyncio.Future[int]) -> None:
    async def terminate() -> None:
        # This is repeated, because the process may not have been created yet.
        while not exited.done():
            job.terminate()
            await asyncio.wait([exited], timeout=TERMINATE_RETRY_S)
        exited.exception()  # marks it as retrieved

    _, cancelled = await run_shielded(terminate())
    if cancelled:
        raise asyncio.CancelledError


async def _drained(drains: Sequence[asyncio.Future[None]]) -> None:
    await asyncio.gather(*drains)


def _drain(descriptor: int, take: Callable[[bytes], object], loop: asyncio.AbstractEventLoop) -> None:
    """Reads a pipe to its end. The next chunk is read once the event loop has taken the last, which bounds memory."""
    taken = threading.Semaphore(0)

    def deliver(chunk: bytes) -> None:
        try:
            take(chunk)
        finally:
            taken.release()

    with open(descriptor, "rb", buffering=0) as pipe:
        while chunk := pipe.read(READ_BYTES):
            loop.call_soon_threadsafe(deliver, chunk)
            taken.acquire()
