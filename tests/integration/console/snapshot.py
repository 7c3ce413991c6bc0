"""A copy of all of Rota's tables, to find what a request has changed and to undo it."""

from typing import Self

TABLES = """
    SELECT c.relname AS name, string_agg(quote_ident(a.attname), ', ') AS columns
    FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
    WHERE c.relnamespace = 'rota'::regnamespace AND c.relkind = 'r' AND a.attgenerated = '' GROUP BY 1"""
# Without triggers and foreign keys, the tables can be restored in any order, and that is not noted as a write.
SETUP = """
    SET session_replication_role = replica;
    CREATE UNLOGGED TABLE public.written (name text);
    CREATE FUNCTION public.note_write() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO public.written VALUES (TG_TABLE_NAME); RETURN NULL; END'"""
WATCH = """
    CREATE TRIGGER note_write AFTER INSERT OR UPDATE OR DELETE ON rota.{0}
        FOR EACH ROW EXECUTE FUNCTION public.note_write();
    CREATE TEMP TABLE copy_{0} AS SELECT {1} FROM ONLY rota.{0}"""
RESTORE = """
    CREATE FUNCTION pg_temp.restore(OUT changed text[]) LANGUAGE plpgsql AS $$
    DECLARE
        noted_tables text[];
    BEGIN
        WITH noted AS (DELETE FROM public.written RETURNING name)
        SELECT array_agg(DISTINCT name) INTO noted_tables FROM noted;
        changed := '{{}}';
        {0}
    END $$"""
RESTORE_ONE = """
    IF '{0}' = ANY (noted_tables) THEN
        IF ARRAY(SELECT ROW({1})::text FROM ONLY rota.{0} ORDER BY 1)
           <> ARRAY(SELECT ROW({1})::text FROM copy_{0} ORDER BY 1) THEN
            changed := changed || '{0}'::text;
            DELETE FROM ONLY rota.{0};
            INSERT INTO rota.{0} ({1}) OVERRIDING SYSTEM VALUE SELECT * FROM copy_{0};
        END IF;
    END IF;"""


class Snapshot:
    """Triggers note the tables that are written, so only those are compared."""

    def __init__(self, connection):
        self._connection = connection

    @classmethod
    async def take(cls, connection) -> Self:
        tables = await connection.fetch(TABLES)
        await connection.execute(SETUP)
        # One transaction for each table, because the console's own statements lock several.
        for table in tables:
            await connection.execute(WATCH.format(*table))
        await connection.execute(RESTORE.format("".join(RESTORE_ONE.format(*table) for table in tables)))
        return cls(connection)

    async def is_written(self, *tables: str) -> bool:
        """Returns whether one of these tables has been written since it was restored."""
        return await self._connection.fetchval(
            "SELECT EXISTS (SELECT FROM public.written WHERE name = ANY ($1))", tables
        )

    async def restore(self) -> set[str]:
        """Restores the tables that have changed, and returns their names."""
        return set(await self._connection.fetchval("SELECT pg_temp.restore()"))
