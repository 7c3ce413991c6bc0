"""Writes and reads the audit log."""

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

from rota.console.access import User
from rota.console.accounts.audit import DEPLOYMENT, AuditPage, Entry, TenantEntry, clean_details, storable
from rota.console.accounts.io.statements import statements
from rota.console.accounts.records import Identity
from rota.io.postgres.database import Connection, Database
from rota.retention.io.stored import StoredPeriods
from rota.retention.periods import given_s, wish

SETTING: Final = "console_audit_days"
ID_MAX: Final = 2**63 - 1
PRUNE_BATCH: Final = 100
"""How many expired entries each new one deletes, so that no background task is needed."""
SEARCH_ENTRIES_MAX: Final = 10_000
"""How many entries one search looks at, which keeps it fast in a log of any size."""


def audit_periods(database: Database, keep_days: float, *, may_shorten: bool = False) -> StoredPeriods:
    """Returns the stored retention of the audit log, for a process with this setting."""
    return StoredPeriods(database, lambda: [wish(SETTING, given_s(keep_days), may_shorten=may_shorten)])


class AuditLog:
    """Records who did what, and when.

    Args:
        database: The database.
        keep_days: The setting `console_audit_days`. A longer stored period applies instead. Without it, nothing is
            deleted.
    """

    def __init__(self, database: Database, *, keep_days: float | None = None) -> None:
        self._sql = statements(database)
        self._periods = None if keep_days is None else audit_periods(database, keep_days)

    async def record(
        self, user: User, action: str, *, details: Mapping[str, Any], outcome: str, address: str | None
    ) -> None:
        """Adds an entry under the user's tenant. Secrets and payloads among the details are left out."""
        await self._sql.fetch(
            "record_action.sql",
            actor=storable(str(user.name)),
            token=user.token if isinstance(user, Identity) else None,
            tenant=user.tenant,
            action=storable(action),
            outcome=storable(outcome),
            address=address and storable(address),
            details=json.dumps(clean_details(details)),
            keep_s=None if self._periods is None else await self._periods.keep_s(SETTING),
            prune_max=PRUNE_BATCH,
        )

    async def record_for_tenants(self, entries: Iterable[TenantEntry], *, conn: Connection | None = None) -> None:
        """Adds entries that only their tenants' logs show. The deployment's log has its own, which name the actor."""
        for entry in entries:
            details = json.dumps(clean_details(entry.details))
            await self._sql.fetch("record_copy.sql", DEPLOYMENT, entry.tenant, entry.action, details, conn=conn)

    async def read(self, *, tenant: str | None, search: str = "", before: int | None = None, limit: int) -> AuditPage:
        """Returns the newest entries whose IDs are below `before`.

        Args:
            tenant: Only this tenant's entries, or None for all.
            search: Text that an entry must contain, in any letter case. A page of a search may be short, or empty,
                and still have a next one.
            before: The `next` of the previous page.
            limit: The size of the page.
        """
        search = storable(search.strip())
        window = max(SEARCH_ENTRIES_MAX if search else 0, limit + 1)
        rows = await self._sql.fetch(
            "audit_entries.sql", tenant, ID_MAX if before is None else before, search, limit + 1, window
        )
        entries = [_entry(row) for row in rows if row["matches"]]
        if len(entries) > limit:
            return AuditPage(entries[:limit], entries[limit - 1].id)
        return AuditPage(entries, rows[-1]["id"] if rows and rows[-1]["is_last"] else None)


def _entry(row: Any) -> Entry:
    fields = {name: row[name] for name in Entry.__dataclass_fields__}
    return Entry(**{**fields, "details": json.loads(row["details"])})
