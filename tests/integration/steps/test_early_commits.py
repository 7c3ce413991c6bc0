"""A commit inside a step with `conn=` or a `finish_with` block is refused before it stores anything."""

import itertools
import sys
from contextlib import closing, nullcontext, suppress
from functools import partial

import asyncpg
import psycopg
import psycopg2
import pytest
from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import rota
from tests.integration.contrib.django_project import environment
from tests.integration.programs import run
from tests.integration.steps.test_rolled_back_steps import DJANGO_PROGRAM, RETRY, Entry, ledger
from tests.integration.worker.test_worker import bench, working

__all__ = ["bench", "ledger"]  # fixtures

FORMS = ("step", "finish")


def engine(dsn):
    return create_engine("postgresql+psycopg://", creator=partial(psycopg.connect, dsn), poolclass=NullPool)


def async_engine(dsn):
    return create_async_engine("postgresql+asyncpg://", async_creator=partial(asyncpg.connect, dsn), poolclass=NullPool)


SYNC = {
    "session": lambda dsn: Session(engine(dsn)),
    "connection": lambda dsn: engine(dsn).connect(),
    "psycopg": psycopg.connect,
    "psycopg2": psycopg2.connect,
}
ASYNC = {
    "session": lambda dsn: AsyncSession(async_engine(dsn)).__aenter__(),
    "connection": lambda dsn: async_engine(dsn).connect(),
    "psycopg": psycopg.AsyncConnection.connect,
    "asyncpg": asyncpg.connect,
}


def execute(conn, sql):
    if type(conn).__module__.startswith("sqlalchemy"):
        return conn.execute(text(sql))
    return (conn if hasattr(conn, "execute") else conn.cursor()).execute(sql)


def record(ctx, form, conn, work):
    if form == "step":
        ctx.step("book", work, conn=conn)
    else:
        with ctx.finish_with(conn):
            work()


async def outcomes(bench, flow, cases):
    """Runs a job for each case, which books its number. Returns each job's state, number of rows and warnings."""
    async with working(bench.app):
        jobs = [await bench.app.enqueue(flow, [number, *case]) for number, case in enumerate(cases)]
        rows = [await bench.ends(job.id) for job in jobs]
    return {
        case: (
            row.state,
            await bench.value("SELECT count(*) FROM ledger WHERE cents = $1", number),
            [entry.event for entry in await bench.store.logs([row.id])],
        )
        for number, (case, row) in enumerate(zip(cases, rows, strict=True))
    }


@pytest.mark.parametrize("libraries", [SYNC, ASYNC], ids=["sync", "async"])
async def test_each_library(bench, migrated_dsn, libraries):
    def plain(ctx, case: list):
        number, library, form, reads = case

        def work():
            execute(conn, f"INSERT INTO ledger VALUES ({number})")
            conn.commit()
            execute(conn, "SELECT 1")

        with closing(SYNC[library](migrated_dsn)) as conn:
            if reads:
                execute(conn, "SELECT 1")
            record(ctx, form, conn, work)
        if form == "step":
            ctx.sleep("replay", 0.05)

    async def coroutine(ctx, case: list):
        number, library, form, reads = case

        async def work():
            await execute(conn, f"INSERT INTO ledger VALUES ({number})")
            await (conn.execute("COMMIT") if library == "asyncpg" else conn.commit())

        conn = await ASYNC[library](migrated_dsn)
        try:
            if reads:
                await execute(conn, "BEGIN" if library == "asyncpg" else "SELECT 1")
            if form == "step":
                await ctx.step("book", work, conn=conn)
                await ctx.sleep("replay", 0.05)
            else:
                async with ctx.finish_with(conn):
                    await work()
        finally:
            await conn.close()

    def expected(library, form, reads):
        if (library, form, reads) == ("asyncpg", "finish", False):
            return "failed", 1, []
        if library == "asyncpg" or (library == "psycopg2" and not reads):
            return "done", 1, []  # Rota cannot see these commits.
        return "failed", 0, []

    bench.app.job("flow", retry=RETRY)(plain if libraries is SYNC else coroutine)
    cases = list(itertools.product(libraries, FORMS, (False, True)))
    assert await outcomes(bench, "flow", cases) == {case: expected(*case) for case in cases}


async def test_other_uses_of_a_session(bench, migrated_dsn):
    @bench.app.job(retry=RETRY)
    def flow(ctx, case: list):
        number, use, form = case
        entry = Entry(cents=number)

        def work():
            with session.begin_nested():
                session.add(entry)
            if use == "rolls back":
                session.rollback()
            elif use in ("refreshes", "commits in begin"):
                session.commit()
                session.refresh(entry)

        with Session(engine(migrated_dsn)) as session, session.begin() if "begin" in use else nullcontext():
            if use == "forgets":
                execute(session, "SELECT 1")
            record(ctx, form, session, work)

    by_use = {
        "plain": ("done", 1, []),
        "in begin": ("done", 1, []),
        "refreshes": ("failed", 0, []),
        "commits in begin": ("failed", 0, []),
        "rolls back": ("failed", 0, []),
    }
    expected = {(use, form): outcome for use, outcome in by_use.items() for form in FORMS}
    expected |= {("forgets", "step"): ("failed", 0, []), ("forgets", "finish"): ("failed", 0, [])}
    assert await outcomes(bench, flow, list(expected)) == expected


async def test_a_transaction_of_psycopg_stays_with_its_caller(bench, migrated_dsn):
    @bench.app.job
    def flow(ctx, case: list):
        number, fails = case

        def work():
            conn.execute("INSERT INTO ledger VALUES (%s)", [number])

        with psycopg.connect(migrated_dsn) as conn:
            conn.execute("SET LOCAL lock_timeout = '1min'")
            ctx.step("book", work, conn=conn)
            if fails:
                raise rota.Fail("no")

    expected = {(False,): ("done", 1, []), (True,): ("failed", 0, [])}
    assert await outcomes(bench, flow, list(expected)) == expected


async def test_the_caller_can_commit_after_an_error_in_the_block(bench, migrated_dsn):
    @bench.app.job
    def flow(ctx, case: list):
        with closing(SYNC[case[1]](migrated_dsn)) as conn:
            execute(conn, f"INSERT INTO ledger VALUES ({case[0]})")
            with suppress(KeyError), ctx.finish_with(conn):
                raise KeyError
            conn.commit()

    expected = {(library,): ("done", 1, []) for library in SYNC}
    assert await outcomes(bench, flow, list(expected)) == expected


async def test_a_rollback_is_not_taken_for_a_commit(bench, migrated_dsn):
    @bench.app.job(retry=RETRY)
    def flow(ctx, case: list):
        with closing(SYNC[case[1]](migrated_dsn)) as conn:
            execute(conn, f"INSERT INTO ledger VALUES ({case[0]})")
            record(ctx, "finish", conn, conn.rollback)

    expected = {(library,): ("failed", 0, []) for library in ("psycopg", "psycopg2")}
    assert await outcomes(bench, flow, list(expected)) == expected


DJANGO_TASK = """
@app.task(retry=rota.Fixed(0.01))
def flow(autocommit: bool):
    transaction.set_autocommit(autocommit)
    try:
        with rota.current().finish_with(connection):
            book()
            transaction.commit()
    finally:
        connection.close()

async def main():
    async with app:
        running = asyncio.ensure_future((worker := app.worker()).run())
        jobs = [await flow.aenqueue(autocommit) for autocommit in (True, False)]
        await asyncio.gather(*(app.result(job, timeout_s=60) for job in jobs), return_exceptions=True)
        worker.stop()
        await running

asyncio.run(main())
"""


@pytest.mark.ci
def test_django(migrated_dsn, psql, tmp_path):
    (tmp_path / "shop.py").write_text(DJANGO_PROGRAM.partition("@app.task")[0] + DJANGO_TASK)
    environ = {"ROTA_DSN": migrated_dsn, "SHOP_DATABASE": environment(migrated_dsn)["SHOP_DATABASE"]}
    done = run([sys.executable, "shop.py"], folder=tmp_path, environ=environ)
    assert done.status == 0, done.err
    assert psql(migrated_dsn, "SELECT state FROM rota.jobs ORDER BY id").split() == ["failed", "failed"]
    assert psql(migrated_dsn, "SELECT count(*) FROM ledger") == "0"
