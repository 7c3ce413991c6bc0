"""Deletes the temporary objects of verification. A failure to do so is logged, and is never the caller's failure."""

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Coroutine
from typing import Final

from rota.errors import ObjectError
from rota.io.logs.log import get_logger
from rota.objects.io.replaced_sets import obsolete_keys
from rota.objects.keys import REPLACED, STAGING, VERIFYING
from rota.objects.store import ABANDONED_AFTER_S, ObjectStore

WAIT_S: Final = 5.0
"""How long a caller waits for deletions. They continue in the background afterwards."""
RETRY_S: Final = 15.0
"""The pause before failed deletions are first repeated. It doubles up to `SWEEP_S`."""
SWEEP_S: Final = 3600.0
"""The shortest interval between two sweeps."""
PENDING_MAX: Final = 10_000
"""How many failed deletions are remembered. A later sweep finds the others."""

log = get_logger("rota.objects")


async def sweep(store: ObjectStore, older_than_s: float = ABANDONED_AFTER_S) -> list[str]:
    """Deletes the outputs that have been unverified or replaced for `older_than_s`, and returns their keys.

    Raises:
        ObjectError: The store is unavailable, or refused a deletion. The other objects have been deleted.
    """
    limit = time.time() - older_than_s
    old = [
        found.key
        for prefix in (STAGING, VERIFYING, REPLACED)
        async for found in store.scan(f"{prefix}/")
        if found.modified_at is not None and found.modified_at.timestamp() <= limit
    ]
    failure: ObjectError | None = None
    deleted: list[str] = []
    for key in old:
        try:
            segments = await obsolete_keys(store, key) if key.startswith(REPLACED) else []
            for obsolete in (*segments, key):
                await store.delete(obsolete)
                deleted.append(obsolete)
        except ObjectError as error:
            failure = error
    if failure is not None:
        raise failure
    return deleted


class Cleanup:
    """Deletes objects, repeats failed deletions, and sweeps up what other processes have left."""

    def __init__(self, store: ObjectStore) -> None:
        self._store = store
        self._failed: deque[str] = deque(maxlen=PENDING_MAX)
        self._tasks: set[asyncio.Task[None]] = set()
        self._retrying: asyncio.Task[None] | None = None
        self._swept_at: float | None = None

    async def discard(self, *keys: str) -> None:
        """Deletes the objects, and waits a short time for that."""
        if keys:
            await asyncio.wait([self.start(self._delete(key)) for key in keys], timeout=WAIT_S)

    def sweep_if_due(self, new_key: str | None = None) -> None:
        """Starts a sweep in the background, unless one was started recently.

        Args:
            new_key: The key of an object that was just written. If the store lists it as old, its other objects are not
                as old as they seem either, and may still be in use.
        """
        if self._swept_at is None or time.monotonic() - self._swept_at >= SWEEP_S:
            self._swept_at = time.monotonic()
            self.start(self._sweep(new_key))

    async def close(self) -> None:
        """Briefly waits for the work in progress and repeats the failed deletions, then stops. Safe to repeat."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_S):
                if self._tasks:
                    await asyncio.wait(self._tasks)
                await self._delete_failed()
        tasks = [*self._tasks, *([self._retrying] if self._retrying else [])]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def start(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Runs clean-up work in the background. `close` waits for it briefly."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _delete(self, key: str) -> None:
        try:
            await self._store.delete(key)
        except ObjectError as error:
            log.warning("temporary object was not deleted", key=key, error=str(error))
            self._failed.append(key)
            if self._retrying is None or self._retrying.done():
                self._retrying = asyncio.create_task(self._retry())

    async def _retry(self) -> None:
        pause_s = RETRY_S
        while self._failed:
            await asyncio.sleep(pause_s)
            await self._delete_failed()
            pause_s = min(2 * pause_s, SWEEP_S)

    async def _delete_failed(self) -> None:
        """Repeats the failed deletions until one fails again. That one is repeated last the next time."""
        while self._failed:
            key = self._failed.popleft()
            try:
                await self._store.delete(key)
            except ObjectError:
                self._failed.append(key)
                return

    async def _sweep(self, new_key: str | None) -> None:
        try:
            lag_s = 0 if new_key is None else await self._listed_age_s(new_key)
            await sweep(self._store, ABANDONED_AFTER_S + lag_s)
        except ObjectError as error:
            log.warning("old temporary objects were not swept", error=str(error))

    async def _listed_age_s(self, key: str) -> float:
        async with contextlib.aclosing(self._store.scan(key)) as objects:
            async for found in objects:
                if found.key == key and found.modified_at is not None:
                    return max(0, time.time() - found.modified_at.timestamp())
        return 0
