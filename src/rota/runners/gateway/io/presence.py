"""Copies a replica's runners to the table `runner_connections`, so that a claim can consider those of all replicas."""

import contextlib

from rota.errors import DatabaseAway
from rota.io.postgres.database import Database
from rota.runners.gateway.core.machine import Gateway
from rota.runners.gateway.core.state import Phase
from rota.runners.gateway.io.tables import GatewayTables, json_text
from rota.runners.matching import build_of, target_of, usable_job_types
from rota.runners.records import version_key


class Presence(GatewayTables):
    """Writes the rows of one replica. A runner that only takes and finishes jobs causes no write."""

    def __init__(self, database: Database, gateway: Gateway, *, org_cap: int | None) -> None:
        super().__init__(database)
        self._gateway = gateway
        self._instance = gateway.rules.instance
        self._org_cap = org_cap
        self._written: dict[str, dict[str, object]] = {}

    async def write(self, runner_ids: list[str]) -> None:
        """Brings the rows of these runners up to date. If that fails, `outdated` finds them."""
        rows = {runner_id: self._row(runner_id) for runner_id in dict.fromkeys(runner_ids)}
        changed = {name: row for name, row in rows.items() if row is not None and row != self._written.get(name)}
        gone = [name for name, row in rows.items() if row is None]
        for name in (*changed, *gone):
            self._written.pop(name, None)
        with contextlib.suppress(DatabaseAway):
            if changed:
                await self._fetch("list_runners.sql", json_text(list(changed.values())))
                self._written |= changed
            if gone:
                await self._fetch("unlist_runners.sql", self._instance, gone)

    async def outdated(self) -> set[str]:
        """Returns the runners whose write has failed, or whose row was lost in a crash or failover of the database."""
        listed = {row["runner_id"] for row in await self._fetch("listed_runners.sql", self._instance)}
        self._written = {name: row for name, row in self._written.items() if name in listed}
        return (listed | self._gateway.registry.of_runner.keys()) - self._written.keys()

    def _row(self, runner_id: str) -> dict[str, object] | None:
        conn = self._gateway.registry.of_runner.get(runner_id)
        if conn is None or conn.identity is None or conn.phase is not Phase.OPEN:
            return None
        return {
            "runner_id": runner_id,
            "gateway_instance": self._instance,
            "target": target_of(conn.identity.kind),
            "org_id": conn.identity.org_id,
            "job_types": usable_job_types(conn.capabilities),
            "runtime_digest": conn.capabilities.runtime_image_digest,
            "fontset_key": version_key(conn.capabilities.fontset_version),
            "output_bytes_max": conn.capabilities.max_output_bytes,
            "templates": conn.capabilities.templates,
            "labels": conn.capabilities.labels,
            "declined": tuple(conn.declined),
            "takes_work": conn.takes_work and self._gateway.draining is None,
            "slots": conn.offered_slots,
            "org_cap": self._org_cap,
            "build": build_of(conn.capabilities),
        }
