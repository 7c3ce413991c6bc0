"""A job is not done without the changes of a step, whether the step has `conn=` or uses a global session."""

import asyncio
import inspect
import sys
from contextlib import nullcontext, suppress

import pytest
from sqlalchemy import Column, Integer, text
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker
from sqlalchemy.orm import declarative_base, scoped_session, sessionmaker

import rota
from rota.testing import in_memory
from tests.integration.contrib.django_project import environment
from tests.integration.programs import run
from tests.integration.steps import uncommitted_program as program
from tests.integration.steps.test_rolled_back_steps import BOOK, DJANGO_PROGRAM, RETRY, Entry, ledger, names_the_step
from tests.integration.worker.test_worker import bench, working

__all__ = ["bench", "ledger"]  # fixtures

LOST, DONE = ("failed", 0, True), ("done", 1, False)
CASES = {
    ("close", "return"): LOST,
    ("open", "return"): LOST,
    ("rollback", "again"): LOST,
    ("rollback", "sleep"): LOST,
    ("savepoint", "return"): LOST,
    ("savepoint", "step"): LOST,
    ("savepoint", "finish_with"): LOST,
    ("rollback", "repeat"): DONE,
    ("commit", "step"): DONE,
    ("commit", "repeat"): ("failed", 1, False),
    ("with the success", "finish_with"): DONE,
}
CI = pytest.mark.ci


@pytest.fixture(autouse=True)
async def close_connections(migrated_dsn):
    yield
    while program.LEFT_OPEN:
        if inspect.isawaitable(closed := program.LEFT_OPEN.pop().close()):
            await closed


def is_not_committed(error):
    return "NotCommitted: Step 'book' joined an open transaction" in (error or "")


@pytest.mark.parametrize(
    ("isolation", "library"),
    [
        ("async", "asyncpg"),
        pytest.param("thread", "session", marks=CI),
        pytest.param("async", "psycopg", marks=CI),
        pytest.param("async", "session", marks=CI),
        pytest.param("thread", "psycopg", marks=CI),
        pytest.param("process", "psycopg", marks=CI),
    ],
)
async def test_a_try_fails_unless_its_step_is_committed(bench, migrated_dsn, isolation, library):
    is_async = isolation == "async"
    bench.app.job("flow", isolation=isolation, max_tries=1)(program.coroutine if is_async else program.plain)
    expected = CASES | {("rollback", "spawn") if is_async else ("close", "finish_with"): LOST}
    outcomes = {}
    async with working(bench.app):
        for number, case in enumerate(expected):
            row = await bench.ends((await bench.app.enqueue("flow", [migrated_dsn, number, library, *case])).id)
            rows = await bench.value("SELECT count(*) FROM ledger WHERE cents = $1", number)
            outcomes[case] = row.state, rows, is_not_committed(row.last_error)
    assert outcomes == expected
    assert await bench.value("SELECT count(*) FROM rota.steps WHERE name = 'mail'") == 1


@pytest.mark.parametrize(
    ("task", "library"), [(program.coroutine, "asyncpg"), pytest.param(program.plain, "session", marks=CI)]
)
async def test_the_test_queue_agrees(migrated_dsn, psql, task, library):
    app, outcomes = rota.App(), {}
    app.job("flow", max_tries=1)(task)
    # A test's own transaction is still open when a job ends.
    expected = {case: outcome for case, outcome in CASES.items() if case[0] != "open"}
    with in_memory(app, dsn=migrated_dsn) as queue:
        for number, case in enumerate(expected):
            await app.enqueue("flow", [migrated_dsn, number, library, *case])
            ran = (await queue.drain(for_s=60))[-1]
            outcomes[case] = ran.state, is_not_committed(ran.reason)
    assert outcomes == {case: (state, is_lost) for case, (state, _, is_lost) in expected.items()}
    assert psql(migrated_dsn, "SELECT count(*) FROM ledger") == str(sum(rows for _, rows, _ in expected.values()))


async def test_rollbacks_after_errors(bench):
    @bench.app.job(retry=RETRY, max_tries=3)
    async def flow(ctx, case: str):
        is_first = ctx.job.lease.epoch == 1

        async def book():
            await conn.execute("INSERT INTO ledger VALUES ($1)", list(expected).index(case))
            return ctx.job.lease.epoch if case != "same result" else 0

        async def confirm():
            if case == "declined":
                raise PermissionError
            if is_first:
                raise ConnectionError

        async with ctx.connection() as conn:
            if case == "another name":
                with suppress(ConnectionError):
                    async with conn.transaction():
                        await ctx.step("book-1", book, conn=conn)
                        await confirm()
                        return
                await ctx.step("book-2", book, conn=conn)
                return
            try:
                async with conn.transaction():
                    await ctx.step("book", book, conn=conn)
                    await ctx.step("charge", bench.ran.append, case)
                    await ctx.step("confirm", confirm, conn=conn, raises=PermissionError)
            except PermissionError:
                await ctx.step("refund", int)
        await ctx.sleep("replay", 0.05)

    expected = {
        "same result": ("done", 1),
        "another result": ("failed", 0),
        "declined": ("done", 0),
        "another name": ("done", 1),
    }
    outcomes = {}
    async with working(bench.app):
        for number, job in enumerate([await bench.app.enqueue(flow, case) for case in expected]):
            row = await bench.ends(job.id)
            rows = await bench.value("SELECT count(*) FROM ledger WHERE cents = $1", number)
            outcomes[list(expected)[number]] = row.state, rows
    assert outcomes == expected
    assert sorted(bench.ran) == ["another result", "declined", "same result"]


GLOBAL_CASES = {
    (use, ending): use != "read" and ending == "rollback"
    for use in ("execute", "add", "change", "read")
    for ending in ("commit", "rollback")
}


class Account(declarative_base()):
    __tablename__ = "accounts"
    id = Column(Integer, primary_key=True)
    cents = Column(Integer)


@pytest.mark.parametrize("isolation", ["thread", "async"])
async def test_a_step_that_writes_through_a_global_session(bench, migrated_dsn, isolation):
    await bench.conn.execute("CREATE TABLE accounts AS SELECT generate_series(0, 20) AS id, 0 AS cents")
    # The functions reach the session through a dict, as they would reach a global.
    if isolation == "thread":
        db = {"session": scoped_session(sessionmaker(program.engine(migrated_dsn)))}
    else:
        sessions = async_sessionmaker(program.async_engine(migrated_dsn))
        db = {"session": async_scoped_session(sessions, asyncio.current_task)}

    def work(use, account):
        if use == "change":
            account.cents += 1
        elif use == "add":
            db["session"].add(Entry(cents=1))
        else:
            return db["session"].execute(text(BOOK if use == "execute" else "TABLE ledger"))
        return None

    async def async_work(use, account):
        if (executed := work(use, account)) is not None:
            await executed

    def plain(ctx, case: list):
        number, use, ending = case
        db["session"].execute(text(BOOK))
        account = db["session"].get(Account, number)
        ctx.step("book", lambda: work(use, account) and None)
        getattr(db["session"], ending)()
        db["session"].remove()

    async def coroutine(ctx, case: list):
        number, use, ending = case
        await db["session"].execute(text(BOOK))
        await ctx.step("book", async_work, use, await db["session"].get(Account, number))
        await getattr(db["session"], ending)()
        await db["session"].remove()

    bench.app.job("flow")(plain if isolation == "thread" else coroutine)
    async with working(bench.app):
        jobs = [await bench.app.enqueue("flow", [number, *case]) for number, case in enumerate(GLOBAL_CASES)]
        rows = [await bench.ends(job.id) for job in jobs]
    failed = [row.state != "done" and names_the_step(row.last_error) for row in rows]
    assert dict(zip(GLOBAL_CASES, failed, strict=True)) == GLOBAL_CASES
    assert [row.state != "done" for row in rows] == failed


@CI
@pytest.mark.parametrize("commits", [False, True])
async def test_a_session_that_a_step_leaves_open_in_its_thread(bench, migrated_dsn, commits):
    db = {"session": scoped_session(sessionmaker(program.engine(migrated_dsn)))}

    def book():
        program.LEFT_OPEN.append(db["session"]())
        db["session"].execute(text(BOOK))
        if commits:
            db["session"].commit()

    @bench.app.job
    async def flow(ctx):
        await ctx.step("book", book)

    async with working(bench.app):
        row = await bench.ends((await bench.app.enqueue(flow)).id)
    assert row.state == "done" if commits else "the task has left open" in row.last_error


DJANGO_TASK = """
@app.task(max_tries=1)
def flow(how: str):
    try:
        transaction.set_autocommit(how != "open")
        with transaction.atomic():
            with transaction.atomic():
                rota.current().step_sync("book", book, conn=connection)
                transaction.set_rollback(how == "savepoint")
            rota.current().step_sync("mail", int)
            transaction.set_rollback(how == "rollback")
    finally:
        if how != "open":
            connection.close()

async def main():
    async with app:
        running = asyncio.ensure_future((worker := app.worker()).run())
        for how in ("commit", "savepoint", "rollback", "open"):
            await asyncio.gather(app.result(await flow.aenqueue(how), timeout_s=60), return_exceptions=True)
        worker.stop()
        await running

asyncio.run(main())
"""


@CI
def test_django(migrated_dsn, psql, tmp_path):
    (tmp_path / "shop.py").write_text(DJANGO_PROGRAM.partition("@app.task")[0] + DJANGO_TASK)
    environ = {"ROTA_DSN": migrated_dsn, "SHOP_DATABASE": environment(migrated_dsn)["SHOP_DATABASE"]}
    done = run([sys.executable, "shop.py"], folder=tmp_path, environ=environ)
    assert done.status == 0, done.err
    errors = psql(migrated_dsn, "SELECT state || ' ' || coalesce(last_error, '') FROM rota.jobs ORDER BY id")
    assert [is_not_committed(line) for line in errors.splitlines()] == [False, True, True, True], errors
    assert psql(migrated_dsn, "SELECT count(*) FROM ledger") == "1"


@pytest.fixture(params=["test queue", pytest.param("PostgreSQL", marks=CI)])
def finish(request, bench, migrated_dsn):
    """Runs a task once for each case, and returns the state and the error of each job."""

    async def in_postgres(task, cases):
        bench.app.job("flow", max_tries=1)(task)
        async with working(bench.app):
            rows = {case: await bench.ends((await bench.app.enqueue("flow", case)).id) for case in cases}
        return {case: (row.state, row.last_error or "") for case, row in rows.items()}

    async def in_test_queue(task, cases):
        app, outcomes = rota.App(), {}
        app.job("flow", max_tries=1)(task)
        with in_memory(app, dsn=migrated_dsn) as queue:
            for case in cases:
                await app.enqueue("flow", case)
                ran = (await queue.drain(for_s=60))[-1]
                outcomes[case] = ran.state, ran.reason or ""
        return outcomes

    return in_postgres if request.param == "PostgreSQL" else in_test_queue


@pytest.fixture
def sessions(migrated_dsn):
    return async_sessionmaker(program.async_engine(migrated_dsn))


async def insert(session):
    await session.execute(text(BOOK))


async def decline():
    raise PermissionError


def states(outcomes):
    return {case: state for case, (state, _) in outcomes.items()}


@pytest.mark.parametrize("joins", [True, False])
async def test_only_a_rollback_that_a_failure_has_caused_is_exempt(finish, sessions, joins):
    undone = []

    async def flow(ctx, case: str):
        async def charge():
            await ctx.step("charge", decline, raises=PermissionError)

        try:
            async with sessions() as session, session.begin() if case == "explicit" else nullcontext():
                await session.execute(text("SELECT 1"))
                await ctx.step("book", insert, session, conn=session if joins else None)
                if case == "caught inside":
                    with suppress(PermissionError):
                        await charge()
                elif case in ("explicit", "refund"):
                    await charge()
                elif case == "own error":
                    raise ValueError
        except PermissionError:
            if case == "refund":
                await ctx.step("refund", int)
                if joins:
                    await ctx.sleep("replay", 0.05)
        except ValueError:
            await ctx.step("undo", undone.append, case)
            raise
        if case == "unrelated except":
            try:
                raise KeyError
            except KeyError:
                await ctx.step("ship", int)
        elif case == "later failure":
            with suppress(PermissionError):
                await charge()

    lost = ["unrelated except", "later failure", "caught inside"]
    outcomes = await finish(flow, [*lost, "own error", "explicit", "refund"])
    assert states(outcomes) == dict.fromkeys([*lost, "own error"], "failed") | {"explicit": "done", "refund": "done"}
    assert all("Step 'book'" in outcomes[case][1] for case in lost), outcomes
    assert undone == ["own error"]


async def test_a_transaction_that_ends_inside_a_step_is_left_to_the_step(finish, sessions):
    async def dry_run(how):
        async with sessions() as session:
            await insert(session)
            await getattr(session, how)()

    async def flow(ctx, how: str):
        await ctx.step("try", dry_run, how)

    assert states(await finish(flow, ["rollback", "close"])) == {"rollback": "done", "close": "done"}


async def test_a_replay_may_repeat_a_transaction(finish, sessions, bench):
    async def flow(ctx, case: str):
        async with sessions() as session:
            for has_conflict in (True, False):
                await session.execute(text("SAVEPOINT s"))
                await ctx.step("a", insert, session, conn=session)
                await ctx.step("b", insert, session, conn=session)
                if not has_conflict or case == "commit":
                    await session.commit()
                    await ctx.sleep(f"replay-{has_conflict}", 0.05)
                else:
                    await (session.rollback() if case == "rollback" else session.execute(text("ROLLBACK TO s")))

    outcomes = await finish(flow, ["rollback", "savepoint", "commit"])
    assert states(outcomes) == {"rollback": "done", "savepoint": "done", "commit": "failed"}, outcomes
    assert "'a' is used twice" in outcomes["commit"][1]
    assert await bench.value("SELECT count(*) FROM ledger") == 6


async def test_a_step_that_only_reads_needs_no_commit(finish, sessions):
    seen = {}

    async def flow(ctx, case: str):
        async def read():
            return await session.scalar(text("SELECT random()"))

        async def add():
            session.add(Entry(cents=1))

        async with sessions() as session:
            await session.execute(text("SELECT 1"))
            seen.setdefault(case, []).append(await ctx.step("read", read, conn=session))
            await ctx.step("second", add if case == "add" else read, conn=session)
            if case == "step inside":
                await ctx.step("mail", int)
        if case == "step":
            await ctx.step("mail", int)
        await ctx.sleep("replay", 0.05)

    reads = ["sleep", "step", "step inside"]
    outcomes = await finish(flow, [*reads, "add"])
    assert states(outcomes) == dict.fromkeys(reads, "done") | {"add": "failed"}, outcomes
    assert all(len(seen[case]) > 1 and len(set(seen[case])) == 1 for case in reads), seen


async def test_the_advice_for_a_savepoint_skips_an_item(finish, sessions, bench):
    async def flow(ctx, where: str):
        async def book(item):
            await insert(session)
            if item == 1 and where == "in the step":
                raise ValueError
            return await session.scalar(text("SELECT random()"))

        async with sessions() as session:
            for item in range(3):
                with suppress(ValueError):
                    async with session.begin_nested():
                        await ctx.step(f"book-{item}", book, item, conn=session, raises=ValueError)
                        if item == 1:
                            raise ValueError
            await session.commit()
        await ctx.sleep("replay", 0.05)

    outcomes = await finish(flow, ["in the task", "in the step"])
    assert states(outcomes) == {"in the task": "failed", "in the step": "done"}, outcomes
    assert "as to a savepoint, raise an exception inside the step's function" in outcomes["in the task"][1]
    assert await bench.value("SELECT count(*) FROM ledger") == 2
