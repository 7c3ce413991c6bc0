"""The loop that deletes ended jobs, with their other rows, when their retention has passed.

Every worker prunes all kinds by their stored periods.

Each retention rule resumes where it last stopped, so that neither long-retained jobs nor
the whole history are scanned every minute. A full scan runs after startup and about once an hour.

A statement deletes a bounded number of those other rows. The round then deletes the rest: see schema/job_rows.sql.

Each round also advances the rollup behind the job counts and charts, and counts a long queue.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from random import Random
from typing import Final

from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.health.housekeeping import HousekeepingFailures
from rota.io.postgres.chunks import SIZE_MAX, Chunks
from rota.queue.declarations.kind_settings import KEEP_S_MAX, KindSettings
from rota.queue.history.retention import Pruned, Rule, rules
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.monitor.io.statistics import Statistics
from rota.retention.io.stored import StoredPeriods
from rota.retention.periods import WHOLE_DATABASE, Wish, wish

WORKER_PERIODS: Final = ("keep_days", "keep_failed_days", "webhook_keep_days")
"""The retention settings of a worker."""
EVERY_S: Final = 60.0
"""The average interval between two rounds. Jitter spreads the workers out."""
ROWS_PER_JOB: Final = 100
"""How many steps, stream items and other rows a statement deletes for each job of its limit. Most have fewer."""
LATE_S: Final = 120.0
"""How long after its timestamp a completion may become visible. A statement takes 30 seconds at most."""
FULL_SCAN_S: Final = 3600.0
"""The interval between full scans. They find rows that another worker had locked but did not delete."""
BATCHES_SCAN_S: Final = 600.0
"""How long after its retention each round examines a batch. If it still has jobs then, only full scans do."""
ROLLUP_S: Final = 30.0
"""The longest that a round spends on the rollup, which has a whole history to read after an upgrade."""


def wishes_of(
    settings_s: Mapping[str, float | None],
    *,
    served: Sequence[KindSettings] = (),
    others: Sequence[KindSettings] = (),
    is_burst: bool = False,
) -> list[Wish]:
    """Returns the periods of a worker.

    Args:
        settings_s: Its settings in seconds, or None for those that are not set.
        served: The kinds that it runs.
        others: The other kinds of its program. Only their own workers may shorten their periods.
        is_burst: Whether it runs with `--burst`.
    """
    found = [wish(setting, given_s, may_shorten=not is_burst) for setting, given_s in settings_s.items()]
    for kinds, may_shorten in ((served, not is_burst), (others, False)):
        for kind in kinds:
            for setting, task_s in (("keep_days", kind.keep_s), ("keep_failed_days", kind.keep_failed_s)):
                found.append(wish(setting, settings_s[setting], kind=kind.name, task_s=task_s, may_shorten=may_shorten))
    return found


class Pruner:
    """The pruning task of one worker.

    Args:
        store: The queue.
        periods: The stored periods.
        random: The source of jitter.
        failures: Receives the failures of the rollup and the count, which do not end a round.
    """

    def __init__(
        self, store: Store, periods: StoredPeriods, *, random: Random, failures: HousekeepingFailures | None = None
    ) -> None:
        self._store = store
        self._sql = queue_statements(store.database)
        self._statistics = Statistics(store.database, failures=failures)
        self._periods = periods
        self._random = random
        self._pruned_before: dict[Rule, datetime] = {}
        self._full_scan_at = 0.0

    async def run(self, backoff: Backoff) -> None:
        """Prunes about once a minute, until cancelled."""
        while True:
            await asyncio.sleep(EVERY_S * (0.5 + self._random.random()))
            await self.prune()
            backoff.reset()

    async def prune(self, is_late: Callable[[], bool] = lambda: False) -> int:
        """Deletes the jobs whose retention has passed, and returns their number. For `is_late`, see `Chunks`."""
        is_full_scan = lease_clock() >= self._full_scan_at
        if is_full_scan:
            self._full_scan_at = lease_clock() + FULL_SCAN_S * (0.5 + self._random.random())
            self._pruned_before.clear()
        # First, so that the charts include the jobs of kinds with a short retention.
        await self._statistics.roll_up(for_s=ROLLUP_S)
        periods = await self._periods.sync()
        declared = [row["kind"] for row in await self._sql.fetch("declared_names.sql")]
        all_removed = 0
        for rule in rules(periods, declared=declared):
            all_removed += await self._apply_rule(rule, Chunks(is_late=is_late))
        keep_s = periods.get(("keep_days", WHOLE_DATABASE), KEEP_S_MAX)
        await Chunks(is_late=is_late).delete(partial(self._prune_batches, keep_s=keep_s, is_full_scan=is_full_scan))
        await Chunks(size_max=SIZE_MAX * ROWS_PER_JOB, is_late=is_late).delete(self._prune_leftovers)
        if all_removed:
            await self._statistics.roll_up(for_s=ROLLUP_S)
        await self._statistics.keep_queue_counted()
        return all_removed

    async def _apply_rule(self, rule: Rule, chunks: Chunks) -> int:
        since = self._pruned_before.get(rule)
        results: list[Pruned] = []

        async def prune_jobs(limit: int) -> int:
            results.append(await self._store.prune(rule, since=since, limit=limit, rows_max=limit * ROWS_PER_JOB))
            return results[-1].removed

        # Each turn clears one stretch of the history.
        while await chunks.delete(prune_jobs):
            since = results[-1].before
            self._pruned_before[rule] = since - timedelta(seconds=LATE_S)
            if not results[-1].more:
                break
        return sum(pruned.removed for pruned in results)

    async def _prune_batches(self, limit: int, *, keep_s: float, is_full_scan: bool) -> int:
        scan_s = None if is_full_scan else BATCHES_SCAN_S
        return await self._store.prune_batches(keep_s=keep_s, scan_s=scan_s, limit=limit)

    async def _prune_leftovers(self, limit: int) -> int:
        (row,) = await self._sql.fetch("prune_leftovers.sql", limit)
        return int(row["removed"])
