"""A table of the application, in which a rollback really removes a row."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final, Literal

import psycopg
import sqlalchemy
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker

from tests.conformance.reruns.plain import is_plain, resolved

type Library = Literal["psycopg", "SQLAlchemy"]
TABLE: Final = "CREATE TABLE IF NOT EXISTS public.debits (id serial, name text, version integer)"


class Bank:
    """Stores debits. A task uses a psycopg connection, or the global session."""

    def __init__(self, dsn: str) -> None:
        self.dsn = dsn
        self._conn = psycopg.connect(dsn, autocommit=True)
        self._conn.execute(TABLE)
        url = "postgresql+psycopg://"
        self._engine = sqlalchemy.create_engine(url, creator=lambda: psycopg.connect(dsn))
        self._async_engine = create_async_engine(url, async_creator=lambda: psycopg.AsyncConnection.connect(dsn))
        self._sessions = scoped_session(sessionmaker(self._engine))
        self._async_sessions = async_scoped_session(async_sessionmaker(self._async_engine), scopefunc=lambda: None)

    async def close(self) -> None:
        self._conn.close()
        self._engine.dispose()
        await self._async_engine.dispose()

    def debits(self) -> dict[str, int]:
        """Returns the version of the newest committed debit of each name."""
        return dict(self._conn.execute("SELECT name, version FROM public.debits ORDER BY id").fetchall())

    def clear(self) -> None:
        self._conn.execute("DELETE FROM public.debits")

    def lose(self, name: str) -> None:
        """Deletes the newest debit of a name, as a failover does."""
        self._conn.execute("DELETE FROM public.debits WHERE id = (SELECT max(id) FROM debits WHERE name = %s)", [name])

    @asynccontextmanager
    async def reading(self, library: Library) -> AsyncIterator[Any]:
        """Provides a connection or a session in which a read has opened a transaction. The end rolls it back."""
        if library == "SQLAlchemy":
            conn = self._sessions() if is_plain() else self._async_sessions()
        elif is_plain():
            conn = psycopg.connect(self.dsn)
        else:
            conn = await psycopg.AsyncConnection.connect(self.dsn)
        try:
            await _execute(conn, "SELECT count(*) FROM public.debits")
            yield conn
        finally:
            await resolved(conn.close())

    async def debit(self, conn: Any | None, name: str, version: int) -> None:
        """Inserts a row. Without a connection, it uses the global session."""
        if conn is None:
            conn = self._sessions if is_plain() else self._async_sessions
        await _execute(conn, f"INSERT INTO public.debits (name, version) VALUES ('{name}', {version})")


async def _execute(conn: Any, sql: str) -> None:
    is_psycopg = isinstance(conn, psycopg.Connection | psycopg.AsyncConnection)
    await resolved(conn.execute(sql if is_psycopg else sqlalchemy.text(sql.replace(":", r"\:"))))
