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
from pathlib import Path
from typing import Any, Final

assert sys.platform == "win32"

from rota.io.cancellation import run_shielded
from rota.io.windows.job_object import JobObject
from rota.io.windows.process import create_process, wait_for_exit

READ_BYTES: Final = 64 * 1024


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
    pending: list[asyncio.Future[Any]] = []
    try:
        # A pipe ends only when this process has closed its own copy of the command's end.
        with contextlib.ExitStack() as stack:
            descriptors = [os.open(os.devnull, os.O_RDONLY)]
            stack.callback(os.close, descriptors[0])
            for callback in outputs:
                read_end, write_end = os.pipe()
                stack.callback(os.close, write_end)
                descriptors.append(write_end)
                pending.append(loop.run_in_executor(threads, _drain, read_end, callback, loop))
            # A virus scanner can delay the start by seconds, in which the runner must go on sending heartbeats.
            creating = asyncio.to_thread(create_process, job, argv, env=env, folder=folder, descriptors=descriptors)
            process, cancelled = await run_shielded(creating)
        exited = loop.run_in_executor(threads, wait_for_exit, process)
        pending.append(exited)
        if cancelled:
            raise asyncio.CancelledError
        yield exited
    finally:
        job.terminate()  # This also ends the children that the command has left.
        _, cancelled = await run_shielded(_ended(job, pending))
        threads.shutdown(wait=False)
        if cancelled:
            raise asyncio.CancelledError


async def _ended(job: JobObject, pending: Sequence[asyncio.Future[Any]]) -> None:
    await asyncio.gather(*pending)
    await asyncio.to_thread(job.wait_until_empty)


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
