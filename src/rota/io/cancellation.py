"""The end of tasks that may miss that they were cancelled.

Work that is carried to its end although its caller is cancelled: what has begun to clean up has to finish.
"""

import asyncio
from collections.abc import Collection, Coroutine
from typing import Final, TypeVar

CANCEL_AGAIN_S: Final = 1.0
"""How long a task may take to end before it is told again."""


async def cancelled(tasks: Collection[asyncio.Task[None]]) -> None:
    """Cancels tasks until all have ended. While the database is away one may miss it: a wait for a connection that
    fails in the same moment takes the cancellation for its own."""
    left = set(tasks)
    while left:
        for task in left:
            task.cancel()
        _, left = await asyncio.wait(left, timeout=CANCEL_AGAIN_S)


Result = TypeVar("Result")


async def run_shielded(work: Coroutine[None, None, Result]) -> tuple[Result, bool]:
    """Runs `work` to its end though this task is cancelled meanwhile.

    Returns: its result, and whether the task was cancelled, for the caller to raise.

    Raises: what `work` raises; CancelledError if it fails and the task was cancelled.
    """
    task = asyncio.ensure_future(work)
    cancelled = False
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError:
            cancelled = True
    if cancelled and task.exception() is not None:
        raise asyncio.CancelledError
    return task.result(), cancelled
