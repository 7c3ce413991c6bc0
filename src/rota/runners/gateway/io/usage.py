"""Reads credits, and settles the runner jobs that `end_jobs.sql` has not settled.

Those are the jobs that an operator cancelled in the queue. Any replica may settle jobs, and each job is recorded once.
"""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Final

from rota.runners.gateway.io.tables import GatewayTables
lazy from rota.runners.gateway.usage import charge

RECORDED_MAX: Final = 500
"""The most jobs per pass."""


@dataclass(frozen=True, slots=True)
class CreditTotals:
    """The credits that an organisation's open jobs have reserved, and the sum of its usage records."""

    org_id: str
    open_jobs: int
    reserved: Decimal
    settled_jobs: int
    settled: Decimal


class UsageRecorder(GatewayTables):
    """The reservations and usage records of one database. Its methods raise `DatabaseAway` if that is unavailable."""

    async def record(self, *, limit: int = RECORDED_MAX, now: datetime | None = None) -> int:
        """Records the usage of up to `limit` ended jobs that have no record yet, and returns their number."""
        due = await self._fetch("usage_due.sql", limit)
        if not due:
            return 0
        units = [row["units"] if row["ran"] else None for row in due]
        credits = [str(charge(row["price"], row["failure_class"])) for row in due]
        columns = [[row[name] for row in due] for name in ("id", "org_id", "target", "job_type")]
        outcomes = [[row[name] for row in due] for name in ("outcome", "failure_class")]
        await self._fetch("record_usage.sql", *columns, units, credits, *outcomes, now)
        return len(due)

    async def totals(self, org_id: str | None = None) -> list[CreditTotals]:
        """Returns the credits of one organisation, or of all that have an open job or a usage record."""
        return [CreditTotals(**dict(row)) for row in await self._fetch("credit_totals.sql", org_id)]
