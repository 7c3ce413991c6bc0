"""A copy of all of Rota's tables, to find what a request has changed and to undo it."""

from typing import Self

TABLES = """
    SELECT c.relname AS name, string_agg(quote_ident(a.attname), ', ') AS columns
    FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
    WHERE c.relnamespace = 'rota'::regnamespace AND c.relkind = 'r' AND a.attgenerated = '' GROUP BY 1"""


class Snapshot:
    def __init__(self, connection, columns: dict[str, str]):
        self._connection, self._columns = connection, columns
        digest = "SELECT '{0}', sum(hashtextextended(t::text, 0)) FROM ONLY rota.{0} AS t"
        self._digests_sql = " UNION ALL ".join(map(digest.format, columns))
        self._taken = {}

    @classmethod
    async def take(cls, connection) -> Self:
        columns = dict(await connection.fetch(TABLES))
        copies = [f"CREATE TEMP TABLE copy_{name} AS SELECT * FROM ONLY rota.{name}" for name in columns]
        # Without triggers and foreign keys, the tables can be restored in any order.
        await connection.execute(";".join(["SET session_replication_role = replica", "SET jit = off", *copies]))
        snapshot = cls(connection, columns)
        snapshot._taken = await snapshot._digests()
        return snapshot

    async def restore(self) -> set[str]:
        """Restores the tables that have changed, and returns their names."""
        changed = {name for name, digest in (await self._digests()).items() if digest != self._taken[name]}
        statements = [
            f"DELETE FROM ONLY rota.{name}; INSERT INTO rota.{name} ({self._columns[name]}) OVERRIDING SYSTEM VALUE "
            f"SELECT {self._columns[name]} FROM copy_{name}"
            for name in changed
        ]
        if statements:
            await self._connection.execute(";".join(statements))
        return changed

    async def _digests(self) -> dict:
        return dict(await self._connection.fetch(self._digests_sql))
