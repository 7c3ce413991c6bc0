"""Writes the usage records of ended runner jobs. Any replica may do so, and each job is recorded once."""

from datetime import datetime
from typing import Final

import msgspec

from rota.runners.gateway.io.store import GatewayTables
from rota.runners.gateway.usage import Rates, usage_of

RECORDED_MAX: Final = 500
"""The most jobs per pass."""


class UsageRecorder(GatewayTables):
    """The usage records of one database."""

    async def record(
        self, rates: Rates | None = None, *, limit: int = RECORDED_MAX, now: datetime | None = None
    ) -> int:
        """Records the usage of ended jobs that have no record yet.

        Args:
            rates: The price list. Defaults to `Rates()`.
            limit: The most jobs to process.
            now: Overrides the database's clock in tests.

        Returns:
            The number of jobs processed. If it equals `limit`, there may be more.

        Raises:
            DatabaseAway: The database is unavailable.
        """
        charged = rates if rates is not None else Rates()
        due = await self._fetch("usage_due.sql", limit)
        if not due:
            return 0
        units: list[str | None] = []
        credits: list[str | None] = []
        for row in due:
            if not row["ran"]:
                units.append(None)
                credits.append(None)
                continue
            spec = msgspec.json.decode(row["spec"])
            used = usage_of(
                row["job_type"], spec if isinstance(spec, dict) else {}, target=row["target"],
                failure_class=row["failure_class"], rates=charged,
            )  # fmt: skip
            units.append(msgspec.json.encode(used.units).decode())
            credits.append(str(used.credits))
        columns = [[row[name] for row in due] for name in ("id", "org_id", "target", "job_type")]
        outcomes = [[row[name] for row in due] for name in ("outcome", "failure_class")]
        await self._fetch("record_usage.sql", *columns, units, credits, *outcomes, now)
        return len(due)
