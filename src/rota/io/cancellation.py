"""Helpers for asyncio cancellation: making sure that tasks stop, and letting cleanup finish."""

import asyncio
from collections.abc import Collection, Coroutine
from typing import Final

CANCEL_AGAIN_S: Final = 1.0
"""How long a task may take to finish before it is cancelled again."""


async def cancel_and_wait(tasks: Collection[asyncio.Task[None]]) -> None:
    """Cancels tasks repeatedly until all of them have finished.

    One cancellation is not always enough. While the database is unavailable, a wait for a connection that fails at the
    same moment swallows it.
    """
    pending = set(tasks)
    while pending:
        for task in pending:
            task.cancel()
        _, pending = await asyncio.wait(pending, timeout=CANCEL_AGAIN_S)


async def run_shielded[Result](work: Coroutine[None, None, Result]) -> tuple[Result, bool]:
    """Runs `work` to completion even if the calling task is cancelled meanwhile.

    Returns:
        The result of `work`, and whether the task was cancelled. If it was, the caller must raise `CancelledError`.

    Raises:
        Exception: Whatever `work` raises.
        CancelledError: `work` failed and the task was also cancelled.
    """
    task = asyncio.ensure_future(work)
    was_cancelled = False
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError:
            was_cancelled = True
    if was_cancelled and task.exception() is not None:
        raise asyncio.CancelledError
    return task.result(), was_cancelled
