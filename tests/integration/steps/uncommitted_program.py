"""Tasks whose step with `conn=` joins a transaction. Each books its number, and ends the transaction in some way."""

from contextlib import closing, nullcontext
from functools import partial

import asyncpg
import psycopg
from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import rota

LEFT_OPEN = []


def engine(dsn):
    return create_engine("postgresql+psycopg://", creator=partial(psycopg.connect, dsn), poolclass=NullPool)


def async_engine(dsn):
    return create_async_engine("postgresql+asyncpg://", async_creator=partial(asyncpg.connect, dsn), poolclass=NullPool)


SYNC = {"psycopg": psycopg.connect, "session": lambda dsn: Session(engine(dsn))}
ASYNC = {
    "asyncpg": asyncpg.connect,
    "psycopg": psycopg.AsyncConnection.connect,
    "session": lambda dsn: AsyncSession(async_engine(dsn)).__aenter__(),
}


def execute(conn, sql):
    return conn.execute(text(sql) if isinstance(conn, Session | AsyncSession) else sql)


def end(conn, how):
    return conn.execute(how) if isinstance(conn, asyncpg.Connection) else getattr(conn, how)()


def plain(ctx, case: list):
    dsn, number, library, how, then = case

    def book():
        execute(conn, f"INSERT INTO ledger VALUES ({number})")

    conn = SYNC[library](dsn)
    execute(conn, "SAVEPOINT s")
    ctx.step("book", book, conn=conn)
    if how == "open":
        LEFT_OPEN.append(conn)
        return None
    with closing(conn):
        if how == "savepoint":
            execute(conn, "ROLLBACK TO s")
        elif how != "with the success":
            end(conn, how)
        if then == "repeat":
            execute(conn, "SELECT 1")
            ctx.step("book", book, conn=conn)
        elif then == "step":
            ctx.step("mail", int)
        elif then == "finish_with":
            with SYNC[library](dsn) if how == "close" else nullcontext(conn) as last, ctx.finish_with(last):
                pass
        if how != "close":
            conn.commit()
    if then in ("sleep", "repeat"):
        ctx.sleep("nap", 0.2)
    return rota.Again(3600) if then == "again" else None


async def coroutine(ctx, case: list):
    dsn, number, library, how, then = case

    async def book():
        await execute(conn, f"INSERT INTO ledger VALUES ({number})")

    conn = await ASYNC[library](dsn)
    await execute(conn, "BEGIN; SAVEPOINT s" if library == "asyncpg" else "SAVEPOINT s")
    await ctx.step("book", book, conn=conn)
    if how == "open":
        LEFT_OPEN.append(conn)
        return None
    try:
        if how == "savepoint":
            await execute(conn, "ROLLBACK TO s")
        elif how == "close":
            await conn.close()
        elif how != "with the success":
            await end(conn, how)
        if then == "repeat":
            await ctx.step("book", book, conn=conn)
        elif then == "step":
            await ctx.step("mail", int)
        elif then == "spawn":
            await ctx.spawn("mail", "mail")
        elif then == "finish_with":
            await ctx.finish_with(conn)
        if how != "close":
            await end(conn, "commit")
    finally:
        await conn.close()
    if then in ("sleep", "repeat"):
        await ctx.sleep("nap", 0.2)
    return rota.Again(3600) if then == "again" else None
