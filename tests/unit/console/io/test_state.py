"""The console's tasks, when a database that hangs turns their cancellation into an error."""

import asyncio
import contextlib

import pytest

from rota.console.io.state import LoopState


async def outlasts_one_cancellation():
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.Event().wait()
    await asyncio.Event().wait()


async def test_a_timeout_does_not_wait_for_such_a_task_and_stopping_ends_it():
    state, before = LoopState(), asyncio.all_tasks()
    state.spawn(outlasts_one_cancellation())
    async with asyncio.timeout(30):
        with pytest.raises(TimeoutError):
            await state.within(0.01, outlasts_one_cancellation())
        await state.stop()
    assert asyncio.all_tasks() == before
