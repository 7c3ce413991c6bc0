"""The loop that admits jobs with an order key or a key limit, and ends those that are past their deadline.

Any worker does this for all kinds. The poll reports when there is work, so the loop sends nothing while no job has such
a condition. Once the worker has run a job with a key, events of that kind wake the loop without waiting for a poll.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection
from typing import Final

from rota.io.backoff import Backoff
from rota.io.logs.log import get_logger
from rota.queue.io.store import Store

PAUSE_S_MIN: Final = 0.002
PAUSE_S_MAX: Final = 0.05
"""The pause grows between these while work is left and no job is admitted, as when another transaction holds a lock."""
GATHER_S: Final = 0.002
"""Unless it is urgent, an admission waits this long for each job of the previous one, so that a backlog has batches."""
BEHIND_S: Final = 0.25
"""It does not wait after work of this age. That may be a backlog to park, which every claim reads until then."""

log = get_logger("rota.worker")


class ConditionLoop:
    """The condition loop of one worker.

    Args:
        store: The queue.
        on_admitted: Receives the kinds that have new jobs to claim, and how long the oldest has been due.

    Attributes:
        on_expired: Receives the kinds of the jobs that the loop has ended as expired.
    """

    def __init__(self, store: Store, *, on_admitted: Callable[[Collection[str], float], None]) -> None:
        self._store = store
        self._on_admitted = on_admitted
        self._woken = asyncio.Event()
        self._urgent = asyncio.Event()
        self.on_expired: Callable[[Collection[str]], None] = lambda _kinds: None

    def wake(self, *, urgent: bool = False) -> None:
        """Makes the loop check for work."""
        self._woken.set()
        if urgent:
            self._urgent.set()

    async def run(self, backoff: Backoff) -> None:
        """Works each time it is woken or the next work is due, until it is cancelled."""
        wait_s: float | None = None
        pause_s, wake_up = PAUSE_S_MIN, self._woken
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await wake_up.wait()
            self._woken.clear()
            self._urgent.clear()
            admitted = await self._store.admit()
            backoff.reset()
            if admitted.kinds:
                self._on_admitted(set(admitted.kinds), admitted.waited_s)
            if admitted.expired:
                self.on_expired(admitted.expired.values())
            for job_id, kind in admitted.expired.items():
                log.warning("job expired", job_id=str(job_id), kind=kind)
            is_held_up = admitted.due_s is not None and admitted.due_s <= 0 and not (admitted.kinds or admitted.expired)
            pause_s = min(2 * pause_s, PAUSE_S_MAX) if is_held_up else PAUSE_S_MIN
            gather_s = min(len(admitted.kinds) * GATHER_S, PAUSE_S_MAX)
            if gather_s > pause_s and (admitted.due_s or 0) > -BEHIND_S:
                wake_up, wait_s = self._urgent, gather_s
            else:
                wake_up, wait_s = self._woken, None if admitted.due_s is None else max(admitted.due_s, pause_s)
