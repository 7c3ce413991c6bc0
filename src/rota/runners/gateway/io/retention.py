"""Deletes old nonces, ended runner jobs and audit events.

Every replica does this concurrently with other replicas and with workers, in batches that hold few locks. In a
deployment without workers, nothing else would delete runner jobs. Usage records are never deleted, because billing
depends on them.
"""

from datetime import datetime
from typing import Final

from rota.io.clock import lease_clock
from rota.io.postgres.chunks import Chunks
from rota.io.postgres.database import Database
from rota.retention.io.stored import StoredPeriods
from rota.retention.periods import WHOLE_DATABASE, wish
from rota.runners.gateway.io.tables import GatewayTables

NONCE_S: Final = 600.0
"""How long nonces are kept. The protocol requires at least 240 s, and clocks may differ by 120 s either way."""
BATCH: Final = 5000
FACTS_EVERY_S: Final = 3600.0
"""The interval between searches for orphaned `runner_jobs` rows, each of which scans that table."""


class Retention(GatewayTables):
    """Deletes rows whose stored retention has passed. It stores the gateway's own periods, of which None is not set.

    Args:
        database: The database.
        keep_s: How long ended jobs are kept.
        keep_failed_s: How long failed jobs are kept. Values below `keep_s` have no effect.
        audit_s: How long audit events are kept.
    """

    def __init__(
        self, database: Database, *, keep_s: float | None, keep_failed_s: float | None, audit_s: float | None
    ) -> None:
        super().__init__(database)
        given = {"keep_days": keep_s, "keep_failed_days": keep_failed_s, "gateway_audit_days": audit_s}
        wishes = [wish(setting, given_s, may_shorten=True) for setting, given_s in given.items()]
        self._periods = StoredPeriods(database, lambda: wishes)
        self._facts_at = 0.0

    async def confirm_periods(self) -> None:
        """Stores or confirms the gateway's periods."""
        await self._periods.sync()

    async def remove(self, *, batch: int = BATCH) -> None:
        """Deletes everything that is due. Raises `DatabaseAway` if the database is unavailable."""
        await Chunks(size_max=batch).delete(lambda limit: self.tidy(limit=limit))
        await Chunks(size_max=batch).delete(lambda limit: self.prune_jobs(limit=limit))
        await Chunks(size_max=batch).delete(lambda limit: self.prune_audit(limit=limit))
        if lease_clock() >= self._facts_at:
            self._facts_at = lease_clock() + FACTS_EVERY_S
            await Chunks(size_max=batch).delete(lambda limit: self.prune_facts(limit=limit))

    async def tidy(self, *, limit: int = BATCH, now: datetime | None = None) -> int:
        """Deletes up to `limit` old nonces and returns their number.

        Also deletes expired pairing codes, rejections and pool secrets, and stale replicas, of which there are few.
        """
        return await self._removed("tidy.sql", NONCE_S, limit, now)

    async def prune_jobs(self, *, limit: int = BATCH, now: datetime | None = None) -> int:
        """Deletes up to `limit` ended runner jobs and returns their number."""
        periods = await self._periods.sync()
        keep_s, failed_s = (periods.get((setting, WHOLE_DATABASE)) for setting in ("keep_days", "keep_failed_days"))
        return await self._removed("prune_jobs.sql", keep_s, failed_s, limit, now)

    async def prune_facts(self, *, limit: int = BATCH, now: datetime | None = None) -> int:
        """Deletes the runner rows of up to `limit` jobs that workers have pruned, and returns their number."""
        return await self._removed("prune_facts.sql", limit, now)

    async def prune_audit(self, *, limit: int = BATCH, now: datetime | None = None) -> int:
        """Deletes up to `limit` old audit events and returns their number."""
        return await self._removed("prune_audit.sql", await self._periods.keep_s("gateway_audit_days"), limit, now)

    async def report_failures(self, instance: str, failures: str) -> None:
        """Stores the housekeeping tasks that keep failing in a gateway, given as JSON."""
        await self._fetch("report_gateway_housekeeping.sql", instance, failures)

    async def _removed(self, name: str, *args: object) -> int:
        removed: int = (await self._fetch(name, *args))[0]["removed"]
        return removed
