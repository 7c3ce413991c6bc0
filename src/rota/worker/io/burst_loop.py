"""The loop of `rota worker --burst` that reads the queue until `rota.worker.claiming.burst` ends the burst."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from rota.errors import DatabaseAway
from rota.formats.hints import ROTA
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.burst import BACKOFFS_MAX, RATE_WINDOW_S_MAX, STALL_S, Backlog, Burst
from rota.worker.claiming.capacity import Slots
from rota.worker.io.built_in import BuiltIn
from rota.worker.io.burst_retention import BurstRetention

PAUSE_S: Final = 0.2
"""The shortest pause between two snapshots."""
REST: Final = 9
"""The pause is this many times as long as a slow snapshot took, which leaves most of the database's time to jobs."""
PAUSE_S_MAX: Final = 5.0

log = get_logger("rota.worker")


class BurstLoop:
    """Waits for the end of a burst.

    Args:
        store: The queue.
        slots: The worker's slots.
        built_in: The webhook deliveries, which the worker adds to its slots when it finds their first job.
        retention: The burst's rounds of retention, which the caller runs.
        is_busy: Returns whether the worker runs a job, or is shutting down.
        ready: Set when the worker knows the pauses, and has stored its schedules.
    """

    def __init__(
        self,
        store: Store,
        slots: Slots,
        *,
        built_in: BuiltIn | None,
        retention: BurstRetention,
        is_busy: Callable[[], bool],
        ready: asyncio.Event,
    ) -> None:
        self._store = store
        self._sql = queue_statements(store.database)
        self._slots = slots
        self._built_in = built_in
        self._retention = retention
        self._is_busy = is_busy
        self._ready = ready

    async def run(self) -> None:
        """Returns when the burst has ended. Raises `DatabaseAway` if the database is unavailable for `STALL_S`."""
        burst, available_at, pause_s, has_waited = Burst(), lease_clock(), 0.0, False
        while True:
            await asyncio.sleep(pause_s)
            began, pause_s, was_ready = lease_clock(), PAUSE_S, self._ready.is_set()
            if self._is_busy():
                burst, available_at = Burst(), began
                continue
            try:
                async with asyncio.timeout(STALL_S):
                    kinds, blocked, has_housekeeping = await self._snapshot()
            except (DatabaseAway, OSError) as error:
                if lease_clock() - available_at >= STALL_S:
                    raise DatabaseAway(f"The database has been unavailable for {STALL_S:g} seconds.") from error
                continue
            available_at = now = lease_clock()
            pause_s = min(max(PAUSE_S, REST * (now - began)), PAUSE_S_MAX)
            if self._is_busy() or not was_ready:
                continue
            has_ended = burst.has_ended(kinds, blocked=blocked, has_housekeeping=has_housekeeping, now=now)
            if has_ended and self._retention.lets_burst_end(now):
                return _log_end(kinds)
            if not has_waited and (running := sum(backlog.running for backlog in kinds.values())):
                has_waited = True
                log.info("burst waits for the jobs of other workers", jobs=running)

    async def _snapshot(self) -> tuple[dict[str, Backlog], set[str], bool]:
        await self._store.close_batches()
        served, names = self._store.served, list(self._slots.kinds)
        failing: list[str] = []
        if self._built_in is not None:
            names.append(WEBHOOK_KIND)
            failing = await self._built_in.failing_targets(
                self._store.database, backoffs_max=BACKOFFS_MAX, wait_s_max=RATE_WINDOW_S_MAX
            )
        (row,) = await self._sql.fetch("backlog.sql", names, served.queues, served.guests, RATE_WINDOW_S_MAX, failing)
        kinds = msgspec.json.decode(row["kinds"], type=dict[str, Backlog])
        return kinds, {name for name in kinds if await self._is_blocked(name)}, row["has_housekeeping"]

    async def _is_blocked(self, name: str) -> bool:
        kind = self._slots.kinds.get(name)
        if not self._slots.accepts(name) or (kind is not None and not kind.limit):
            return True
        if kind is None or (rate := kind.limits.rate) is None or rate.per_s <= RATE_WINDOW_S_MAX:
            return False
        (window,) = await self._sql.fetch("why_rate.sql", kind=name, window_s=rate.per_s, now=None)
        return bool(window["started"] >= rate.count)


def _log_end(kinds: Mapping[str, Backlog]) -> None:
    for name, backlog in sorted(kinds.items()):
        if backlog.due:
            advice = (
                f"A pause, a limit, a key or a failing target holds them back. `{ROTA} jobs why ID` shows the reason."
            )
            log.warning("burst leaves due jobs", kind=name, jobs=backlog.due, advice=advice)
    log.info("burst finished")
