"""Per-execution locks: an execution has at most one open session, and further sessions wait in order.

The lock is acquired before the runner job is created, since the job can be assigned at any moment, and is held until
the job has ended. These locks order the sessions of one process. `execution_lease` excludes those of other processes.
"""

import asyncio
from collections import deque

from rota.errors import SessionError
from rota.io import machine_waits


class ExecutionLocks:
    """The execution locks of one event loop. An execution without sessions uses no memory."""

    def __init__(self) -> None:
        self._waiting: dict[str, deque[asyncio.Future[None]]] = {}
        self._holders: dict[str, asyncio.Task[object] | None] = {}
        self._waits: dict[str, machine_waits.Wait] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    async def acquire(self, execution_id: str) -> None:
        """Acquires the execution's lock. Waiters are served first in, first out.

        The wait pauses the caller's timeouts, except those that also limit the holder.

        Raises:
            SessionError: The current task already holds the lock, so waiting would deadlock.
        """
        task = asyncio.current_task()
        queue = self._waiting.get(execution_id)
        if queue is None:
            self._waiting[execution_id] = deque()
            self._waits[execution_id] = machine_waits.Wait()
            self._set_holder(execution_id, task)
            return
        if self._holders[execution_id] is task:
            raise SessionError(
                "This job already has an open session, so a second one would wait for it forever. Leave the "
                "first `async with` block, or open the other session in a separate job."
            )
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        queue.append(waiter)
        try:
            with self._waits[execution_id].pausing():
                await waiter
        except asyncio.CancelledError:
            if waiter.done() and not waiter.cancelled():
                self.release(execution_id)
            elif waiter in queue:
                # The waiter is missing from the queue if `release` has already skipped it.
                queue.remove(waiter)
            raise
        self._set_holder(execution_id, task)

    def mark_closing(self, execution_id: str) -> None:
        """Notes that the holder's session is closing, so the same task may wait in `acquire` without a deadlock."""
        self._set_holder(execution_id, None)

    def is_closing(self, execution_id: str) -> bool:
        """Returns whether the lock has no holder whose session is still open."""
        return self._holders.get(execution_id) is None

    def release(self, execution_id: str) -> None:
        """Releases the execution's lock and wakes the next waiter."""
        queue = self._waiting[execution_id]
        self._set_holder(execution_id, None)
        while queue:
            waiter = queue.popleft()
            if not waiter.done():
                waiter.set_result(None)
                return
        del self._waiting[execution_id], self._holders[execution_id], self._waits[execution_id]

    def _set_holder(self, execution_id: str, task: asyncio.Task[object] | None) -> None:
        self._holders[execution_id] = task
        self._waits[execution_id].begin(excluded=() if task is None else machine_waits.LISTENERS.get())
