"""Per-execution locks: first-in-first-out order, deadlock detection and cancelled waiters."""

import asyncio

import pytest

from rota.errors import SessionError
from rota.io.machine_waits import listening
from rota.runners.client.io.execution_lock import ExecutionLocks


async def waiting(locks: ExecutionLocks, *names: str) -> list[asyncio.Task[None]]:
    tasks = [asyncio.create_task(locks.acquire("e"), name=name) for name in names]
    await asyncio.sleep(0)
    return tasks


async def test_waiters_are_served_in_order_and_leave_no_state() -> None:
    locks = ExecutionLocks()
    await locks.acquire("e")
    await locks.acquire("another")
    first, second = await waiting(locks, "first", "second")
    locks.release("e")
    await first
    assert not second.done()
    locks.release("e")
    await second
    locks.release("e")
    locks.release("another")
    assert len(locks) == 0


async def test_a_task_that_would_deadlock_gets_an_error() -> None:
    locks = ExecutionLocks()
    await locks.acquire("e")
    with pytest.raises(SessionError, match="would wait for it forever"):
        await locks.acquire("e")


@pytest.mark.parametrize("freed", ["never", "before", "meanwhile"])
async def test_a_cancelled_waiter_passes_the_lock_to_the_next(freed: str) -> None:
    locks = ExecutionLocks()
    await locks.acquire("e")
    first, second = await waiting(locks, "first", "second")
    if freed == "before":
        locks.release("e")  # the waiter is granted the lock but has not resumed yet
    first.cancel()
    if freed == "meanwhile":
        locks.release("e")  # the waiter is cancelled but still in the queue
    with pytest.raises(asyncio.CancelledError):
        await first
    if freed == "never":
        locks.release("e")
    await second
    locks.release("e")
    assert len(locks) == 0


async def test_releasing_the_lock_after_the_last_waiter_is_cancelled_leaves_no_state() -> None:
    locks = ExecutionLocks()
    await locks.acquire("e")
    (only,) = await waiting(locks, "only")
    only.cancel()
    locks.release("e")
    with pytest.raises(asyncio.CancelledError):
        await only
    assert len(locks) == 0


async def test_a_wait_does_not_pause_a_timeout_that_limits_the_holder() -> None:
    locks, job, step = ExecutionLocks(), [False], [False]
    with listening(job.append):
        await locks.acquire("a")
        with listening(step.append):
            second = asyncio.create_task(locks.acquire("a"))
            await asyncio.sleep(0)
            assert (job[-1], step[-1]) == (False, True)
            locks.mark_closing("a")
            assert (job[-1], step[-1]) == (True, True)
            locks.release("a")
            await second
            assert (job[-1], step[-1]) == (False, False)
