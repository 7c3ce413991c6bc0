"""Follow-up jobs, `ctx.finish_with`, yielding, child jobs and cancellation, with a real worker."""

import asyncio
import contextlib
import inspect
import threading
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import asyncpg
import psutil
import psycopg
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import rota
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.io.store.completions import Completions
from rota.queue.job import ClaimRequest, JobRow, State
from tests.integration.worker import flow_program
from tests.integration.worker.test_worker import NEVER_S, Bench, made_bench, until, working

pytestmark = pytest.mark.ci

WAIT_S = 60.0


@pytest.fixture
async def bench(migrated_dsn: str) -> AsyncIterator[Bench]:
    """An app that polls twenty times a second, on a database with a table for the application's data."""
    async with made_bench(migrated_dsn, poll_s=0.05, cancel_grace_s=0.5, stop_grace_s=0) as made:
        await made.conn.execute("CREATE TABLE data (what text)")
        yield made


async def kinds(bench: Bench) -> list[str]:
    return [row["kind"] for row in await bench.conn.fetch("SELECT kind FROM rota.jobs ORDER BY id")]


async def data(bench: Bench) -> list[str]:
    return [row["what"] for row in await bench.conn.fetch("SELECT what FROM data ORDER BY what")]


# Follow-ups


def handler_of(isolation: str, does: Callable[[rota.Context], Any]) -> tuple[Callable[..., Any], dict[str, Any]]:
    if isolation == "coroutine":

        async def handler(ctx: rota.Context) -> Any:
            return does(ctx)

        return handler, {}
    return does, {}


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["coroutine", "thread", "process"])
async def test_follow_ups_are_enqueued_with_the_success(bench: Bench, isolation: str) -> None:
    if isolation == "process":
        bench.app.job("work", isolation="process")(flow_program.follow)
    else:
        handler, options = handler_of(isolation, flow_program.follow)
        bench.app.job("work", **options)(handler)
    job = await bench.app.enqueue("work")
    async with working(bench.app):
        assert (await bench.ends(job.id, within_s=WAIT_S)).state is State.DONE
    follow_up = await bench.conn.fetchrow("SELECT kind, parent_id, payload FROM rota.jobs WHERE kind = 'next'")
    assert tuple(follow_up) == ("next", job.id, '{"n": 1}')
    assert await bench.value("SELECT count(DISTINCT xmin::text) FROM rota.ended_jobs") == 1


@pytest.mark.matrix
@pytest.mark.parametrize(
    "returned",
    [ValueError("no"), rota.Retry(60), rota.Snooze(60), rota.GiveBack(after_s=60), rota.Fail("no"), rota.Cancelled()],
    ids=lambda value: type(value).__name__,
)
async def test_follow_ups_are_dropped_unless_the_job_succeeds(bench: Bench, returned: Any) -> None:
    @bench.app.job(retry=rota.Fixed(60))
    async def work(ctx: rota.Context) -> Any:
        await ctx.enqueue("next")
        if isinstance(returned, Exception):
            raise returned
        return returned

    job = await bench.app.enqueue(work)
    async with working(bench.app):
        await bench.reaches(job.id, lambda row: row.lease_epoch == 1 and row.state is not State.LEASED)
    assert await kinds(bench) == ["work"]


async def test_follow_ups_that_cannot_be_added_fail_only_their_job(bench: Bench) -> None:
    await bench.conn.execute(
        "CREATE FUNCTION no() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'not today'; END$$;"
        "CREATE TRIGGER no BEFORE INSERT ON rota.open_jobs FOR EACH ROW WHEN (NEW.kind = 'bad') EXECUTE FUNCTION no()"
    )

    @bench.app.job
    async def work(ctx: rota.Context, follow_up: str) -> int:
        ctx.enqueue(follow_up)
        return 1

    jobs = [await bench.app.enqueue(work, kind) for kind in ("good", "bad", "good")]
    async with working(bench.app):
        rows = [await bench.ends(job.id) for job in jobs]
    assert [row.state for row in rows] == [State.DONE, State.FAILED, State.DONE]
    assert (rows[1].last_error or "").startswith("The jobs that follow cannot be added: not today")
    assert sorted(await kinds(bench)) == ["good", "good", "work", "work", "work"]


async def test_ctx_enqueue_rejects_invalid_arguments(bench: Bench) -> None:
    messages: list[str] = []

    def stranger() -> None: ...

    @bench.app.job
    async def work(ctx: rota.Context) -> None:
        for kind, payload, options in (
            (stranger, None, {}),
            ("x" * 201, None, {}),
            ("next", {"a": float("nan")}, {}),
            ("next", None, {"priority": 1.5}),
        ):
            with pytest.raises((rota.EnqueueError, rota.PayloadError)) as refused:
                ctx.enqueue(kind, payload, **options)
            messages.append(str(refused.value))

    job = await bench.app.enqueue(work)
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert row.state is State.DONE, row.last_error
    assert [message.split(":")[0] for message in messages] == [
        "stranger is not a task of this app. Decorate it with @app.task, or pass a task's name.",
        f"Invalid task {'x' * 50!r}",
        "The payload cannot be stored",
        "Invalid priority=1.5",
    ]


async def test_again_reruns_the_same_row(bench: Bench) -> None:
    """Three reruns are immediate and the last is delayed. No row is added, and the tries start from zero."""

    @bench.app.job
    async def refresh(ctx: rota.Context) -> rota.Again:
        bench.ran.append(f"{ctx.job.tries}/{ctx.job.lease.epoch}")
        return rota.Again() if ctx.job.lease.epoch < 4 else rota.Again(after_s=600)

    job = await bench.app.enqueue(refresh)
    async with working(bench.app):
        row = await bench.reaches(job.id, lambda row: row.lease_epoch == 4 and row.state is State.QUEUED)
    assert bench.ran == ["1/1", "1/2", "1/3", "1/4"]
    assert row.tries == 0 and (row.run_after - row.now).total_seconds() > 500
    assert await kinds(bench) == ["refresh"]


# The success in the handler's own transaction


async def by_asyncpg(ctx: rota.Context, dsn: str, what: str, own: bool) -> None:
    conn = await asyncpg.connect(dsn)
    try:
        async with contextlib.AsyncExitStack() as stack:
            if own:
                await stack.enter_async_context(conn.transaction())
            async with ctx.finish_with(conn, result=what):
                await conn.execute("INSERT INTO data VALUES ($1)", what)
            if what == "raises":
                raise ValueError("no")
    finally:
        await conn.close()


async def by_psycopg(ctx: rota.Context, dsn: str, what: str, own: bool) -> None:
    async with await psycopg.AsyncConnection.connect(dsn, autocommit=not own) as conn:
        if own:
            await conn.execute("SELECT 1")
        async with ctx.finish_with(conn, result=what):
            await conn.execute("INSERT INTO data VALUES (%s)", (what,))
        if what == "raises":
            raise ValueError("no")


async def by_sqlalchemy(ctx: rota.Context, dsn: str, what: str, own: bool) -> None:
    engine = create_async_engine(dsn.replace("postgresql:", "postgresql+psycopg:"))
    try:
        async with AsyncSession(engine) as session:
            if own:
                await session.begin()
            async with ctx.finish_with(session, result=what):
                await session.execute(sqlalchemy.text("INSERT INTO data VALUES (:what)"), {"what": what})
            if what == "raises":
                raise ValueError("no")
            if own:
                await session.commit()
    finally:
        await engine.dispose()


def by_psycopg_sync(ctx: rota.Context, dsn: str, what: str, own: bool) -> None:
    with psycopg.connect(dsn, autocommit=not own) as conn:
        if own:
            conn.execute("SELECT 1")
        with ctx.finish_with(conn, result=what):
            conn.execute("INSERT INTO data VALUES (%s)", (what,))
        if what == "raises":
            raise ValueError("no")


def by_psycopg2(ctx: rota.Context, dsn: str, what: str, own: bool) -> None:
    psycopg2 = pytest.importorskip("psycopg2")
    conn = psycopg2.connect(dsn)
    try:
        with ctx.finish_with(conn, result=what), conn.cursor() as cursor:
            cursor.execute("INSERT INTO data VALUES (%s)", (what,))
            if own and what == "raises":
                raise ValueError("no")
        if what == "raises":
            raise ValueError("no")
    finally:
        conn.close()


def by_session_sync(ctx: rota.Context, dsn: str, what: str, own: bool) -> None:
    engine = sqlalchemy.create_engine(dsn.replace("postgresql:", "postgresql+psycopg:"))
    try:
        with Session(engine) as session:
            if own:
                session.begin()
            with ctx.finish_with(session, result=what):
                session.execute(sqlalchemy.text("INSERT INTO data VALUES (:what)"), {"what": what})
            if what == "raises":
                raise ValueError("no")
            if own:
                session.commit()
    finally:
        engine.dispose()


WAYS = [by_asyncpg, by_psycopg, by_sqlalchemy, by_psycopg_sync, by_psycopg2, by_session_sync]


@pytest.mark.matrix
@pytest.mark.parametrize("own", [False, True], ids=["block", "own transaction"])
@pytest.mark.parametrize("way", WAYS)
async def test_success_and_data_commit_together(bench: Bench, way: Callable[..., Any], own: bool) -> None:
    dsn = bench.app.settings.require_dsn()
    if inspect.iscoroutinefunction(way):

        @bench.app.job("work")
        async def work(ctx: rota.Context, what: str) -> str:
            ctx.enqueue("next")
            await way(ctx, dsn, what, own)
            return "not used"
    else:

        @bench.app.job("work")
        def plain(ctx: rota.Context, what: str) -> str:
            ctx.enqueue("next")
            way(ctx, dsn, what, own)
            return "not used"

    job = await bench.app.enqueue("work", "well")
    failing = await bench.app.enqueue("work", "raises", max_tries=1)
    async with working(bench.app):
        row = await bench.ends(job.id, within_s=WAIT_S)
        failed = await bench.ends(failing.id, within_s=WAIT_S)
    assert (row.state, row.result) == (State.DONE, '"well"')
    together = await bench.value(
        "SELECT count(*) FROM data JOIN rota.ended_jobs AS e ON e.xmin = data.xmin "
        "JOIN rota.open_jobs AS o ON o.xmin = data.xmin WHERE what = 'well' AND o.kind = 'next'"
    )
    assert together == 1
    if own:
        # The handler raised before its commit, so the transaction is rolled back and the try fails.
        assert (failed.state, await data(bench)) == (State.FAILED, ["well"])
        assert (failed.last_error or "").startswith("ValueError: no")
    else:
        # The handler raised after the block had committed, so the job is done.
        assert (failed.state, await data(bench)) == (State.DONE, ["raises", "well"])


@pytest.mark.soak
async def test_finish_with_works_in_a_child_process(bench: Bench) -> None:
    bench.app.job("own", isolation="process")(flow_program.write_own)
    job = await bench.app.enqueue("own", bench.app.settings.require_dsn())
    async with working(bench.app):
        row = await bench.ends(job.id, within_s=WAIT_S)
    assert (row.state, row.result, await data(bench)) == (State.DONE, '"own"', ["child"])
    assert await kinds(bench) == ["own", "next"]


async def test_a_transaction_that_is_never_committed_is_a_failed_try(bench: Bench) -> None:
    dsn = bench.app.settings.require_dsn()

    @bench.app.job(max_tries=1)
    async def work(ctx: rota.Context) -> None:
        conn = await asyncpg.connect(dsn)
        transaction = conn.transaction()
        await transaction.start()
        await ctx.finish_with(conn)
        await transaction.rollback()
        await conn.close()

    job = await bench.app.enqueue(work)
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, row.last_error) == (State.FAILED, "The transaction of ctx.finish_with was not committed")


@pytest.mark.parametrize("why", ["cancelled", "taken"])
async def test_the_success_of_a_cancelled_or_lost_job_is_rejected_with_its_data(migrated_dsn: str, why: str) -> None:
    # The worker must not poll meanwhile, because it would stop the cancelled handler before that writes.
    async with made_bench(migrated_dsn, poll_s=NEVER_S, cancel_grace_s=0.5, stop_grace_s=0) as bench:
        await bench.conn.execute("CREATE TABLE data (what text)")
        await a_success_is_refused(bench, why)


async def a_success_is_refused(bench: Bench, why: str) -> None:
    dsn, messages = bench.app.settings.require_dsn(), []

    @bench.app.job
    async def work(ctx: rota.Context) -> None:
        conn = await asyncpg.connect(dsn)
        try:
            async with ctx.finish_with(conn):
                await conn.execute("INSERT INTO data VALUES ('no')")
                column = "cancel_asked_at = now()" if why == "cancelled" else "lease_epoch = lease_epoch + 1"
                await bench.conn.execute(f"UPDATE rota.open_jobs SET {column}")
        except rota.LeaseLost as error:
            messages.append(str(error))
            raise
        finally:
            await conn.close()

    job = await bench.app.enqueue(work)
    async with working(bench.app):
        await until(lambda: messages, what="the handler")
        if why == "cancelled":
            assert (await bench.ends(job.id)).state is State.CANCELLED
    assert await data(bench) == []
    assert messages[0].startswith(f"Job {job.id} cannot end in this transaction")
    assert "no" not in await data(bench)


async def test_an_uncommitted_success_does_not_block_other_heartbeats(bench: Bench) -> None:
    """The handler's transaction locks the row. Renewing it would block, and with it the whole batch."""
    dsn, go_on = bench.app.settings.require_dsn(), asyncio.Event()

    @bench.app.job(lease_s=30, heartbeat_s=0.2)
    async def work(ctx: rota.Context, role: str) -> None:
        if role == "other":
            while not go_on.is_set():
                ctx.progress()
                await asyncio.sleep(0.02)
            return
        conn = await asyncpg.connect(dsn)
        async with conn.transaction():
            ctx.progress(0.5)
            await ctx.finish_with(conn)
            ctx.progress(0.9)
            bench.ran.append("written")
            await go_on.wait()
        await conn.close()

    jobs = [await bench.app.enqueue(work, role) for role in ("ends", "other")]
    async with working(bench.app):
        await until(lambda: bench.ran, what="the end is written, not committed")
        first = (await bench.row(jobs[1].id)).heartbeat_at
        for _ in range(3):
            before = (await bench.row(jobs[1].id)).heartbeat_at
            await bench.reaches(jobs[1].id, lambda row, before=before: row.heartbeat_at != before)  # type: ignore[misc]
        blocked = await bench.value(
            "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
        )
        go_on.set()
        assert [(await bench.ends(job.id)).state for job in jobs] == [State.DONE] * 2
    assert first is not None and blocked == 0


# Yielding to more urgent jobs


@pytest.mark.parametrize("isolation", ["coroutine", "thread", "process"])
async def test_a_job_yields_to_a_more_urgent_one(bench: Bench, isolation: str, tmp_path: Path) -> None:
    """The job frees its slot at a point of its choice, and no try is counted."""
    path = tmp_path / "begun"
    if isolation == "coroutine":

        @bench.app.job("build", limit=1)
        async def build(ctx: rota.Context, path: str) -> str:
            Path(path).write_text("begun")
            while ctx.job.priority == 0 and ctx.job.lease.epoch == 1:
                await asyncio.sleep(0.01)
                if ctx.should_yield:
                    await ctx.yield_if_waiting()
            return "done"
    else:
        options: dict[str, Any] = {"isolation": "process"} if isolation == "process" else {}
        bench.app.job("build", limit=1, **options)(flow_program.request_yields)
    first = await bench.app.enqueue("build", str(path))
    async with working(bench.app):
        await until(path.exists, what="the first build", within_s=WAIT_S)
        same = await bench.app.enqueue("build", str(path))
        await asyncio.sleep(0.2)  # Several polls.
        assert (await bench.row(first.id)).lease_epoch == 1, "an equal one is no reason"
        await bench.app.cancel(same.id)
        urgent = await bench.app.enqueue("build", str(path), priority=40)
        rows = [await bench.ends(job.id, within_s=WAIT_S) for job in (first, urgent)]
    assert [row.state for row in rows] == [State.DONE] * 2
    assert (rows[0].tries, rows[0].lease_epoch, rows[0].run_after) == (1, 2, rows[0].created_at)
    assert rows[1].finished_at < rows[0].finished_at  # type: ignore[operator]


async def test_only_as_many_jobs_yield_as_are_waiting(bench: Bench) -> None:
    asked: dict[int, bool] = {}

    @bench.app.job(limit=3)
    async def build(ctx: rota.Context) -> None:
        while ctx.job.priority < 5:
            asked[ctx.job.priority] = ctx.should_yield
            await asyncio.sleep(0.01)
            if True in asked.values() and bench.ran:
                return

    for priority in (1, 2, 3):
        await bench.app.enqueue(build, priority=priority)
    async with working(bench.app):
        await until(lambda: len(asked) == 3, what="all slots are full")
        urgent = await bench.app.enqueue(build, priority=9)
        await until(lambda: any(asked.values()), what="one is asked")
        assert asked == {1: True, 2: False, 3: False}
        await bench.app.cancel(urgent.id)
        await until(lambda: not any(asked.values()), what="nobody waits any more")
        asked[1] = True
        bench.ran.append("go on")


# Child jobs and cancellation


async def test_cancelling_with_children_cancels_queued_and_running_descendants(bench: Bench) -> None:
    """Queued descendants end immediately, and running ones when their worker notices."""
    begun = asyncio.Event()

    @bench.app.job(limit=1)
    async def long(ctx: rota.Context) -> None:
        begun.set()
        await asyncio.sleep(600)

    @bench.app.job
    async def parent(ctx: rota.Context) -> None:
        ctx.enqueue(long, child=True)
        ctx.enqueue(long, child=True)
        ctx.enqueue(long)

    job = await bench.app.enqueue(parent)
    async with working(bench.app):
        await bench.ends(job.id)
        await asyncio.wait_for(begun.wait(), WAIT_S)
        assert await bench.app.cancel(job.id, children=True) is None, "it has ended itself"
        children = await bench.conn.fetch("SELECT id FROM rota.jobs WHERE parent_id = $1", job.id)
        rows = [await bench.ends(child["id"]) for child in children]
        assert [row.state for row in rows] == [State.CANCELLED] * 2
    assert await bench.value("SELECT count(*) FROM rota.open_jobs WHERE kind = 'long'") == 1


async def test_a_job_that_cancels_itself_with_its_children_cancels_all_of_them(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    @bench.app.job
    async def order(ctx: rota.Context) -> None:
        for _ in range(3):
            await bench.app.enqueue("parcel", parent=ctx.id)
        await bench.app.cancel(ctx.id, children=True)
        await asyncio.sleep(600)

    job = await bench.app.enqueue(order)
    cancels = Completions._cancel

    async def late(self: Completions, ids: Any, **options: Any) -> Any:
        states = await cancels(self, ids, **options)
        if job.id in ids:
            await asyncio.sleep(0.3)  # Several polls, during which the worker cancels the handler.
        return states

    monkeypatch.setattr(Completions, "_cancel", late)
    async with working(bench.app):
        assert (await bench.ends(job.id)).state is State.CANCELLED
        children = await bench.conn.fetch("SELECT id FROM rota.jobs WHERE parent_id = $1", job.id)
        assert [(await bench.ends(child["id"])).state for child in children] == [State.CANCELLED] * 3


async def test_a_cancelled_job_may_clean_up_only_during_the_grace_period(bench: Bench) -> None:
    cleanups: list[str] = []

    @bench.app.job
    async def tidy(ctx: rota.Context) -> None:
        try:
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(0.2)  # Several polls, each of which sees the cancellation.
            cleanups.append("tidied")

    @bench.app.job
    async def deaf(ctx: rota.Context) -> None:
        while True:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(600)

    jobs = [await bench.app.enqueue(tidy), await bench.app.enqueue(deaf)]
    async with working(bench.app):
        for job in jobs:
            await bench.reaches(job.id, lambda row: row.state is State.LEASED)
            assert await bench.app.cancel(job.id) is State.LEASED
        rows = [await bench.ends(job.id, within_s=WAIT_S) for job in jobs]
    assert [(row.state, row.last_error) for row in rows] == [(State.CANCELLED, "Cancelled by the program")] * 2
    assert cleanups == ["tidied"]


@pytest.mark.soak
async def test_a_cancelled_child_process_is_killed_with_its_descendants(bench: Bench, tmp_path: Path) -> None:
    """Descendants that ignore SIGTERM are killed and reaped within the grace period."""
    path = tmp_path / "pids"
    bench.app.job("stubborn", isolation="process")(flow_program.stubborn)
    job = await bench.app.enqueue("stubborn", str(path))
    async with working(bench.app):
        await until(lambda: path.exists() and path.read_text().count("\n") == 3, what="the tree", within_s=WAIT_S)
        pids = [int(line) for line in path.read_text().split()]
        await bench.app.cancel(job.id)
        row = await bench.ends(job.id, within_s=WAIT_S)
        assert row.state is State.CANCELLED
        await until(lambda: not any(map(is_running, pids)), what="all of them are gone", within_s=WAIT_S)
    own = [child.pid for child in psutil.Process().children() if child.pid in pids]
    assert own == [], "no zombie is left under the worker"


def is_running(pid: int) -> bool:
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


async def test_a_cancelled_thread_is_notified_and_its_lease_is_no_longer_renewed(bench: Bench) -> None:
    """Only exiting the process can force a thread to stop, so the thread has to notice `should_stop`."""
    go_on = threading.Event()

    @bench.app.job(lease_s=60)
    def slow(ctx: rota.Context) -> str:
        bench.ran.append("begun")
        go_on.wait(WAIT_S)
        return "seen" if ctx.should_stop else "not seen"

    job = await bench.app.enqueue(slow)
    async with working(bench.app) as worker:
        await until(lambda: bench.ran, what="the thread")
        await bench.app.cancel(job.id)
        executor = worker._executor
        await until(lambda: executor._running[job.id].cancel_asked, what="the worker sees the cancellation")
        assert executor._running[job.id].held.closing, "it is renewed no more"
        go_on.set()
        assert (await bench.ends(job.id)).state is State.CANCELLED


async def test_a_cancelled_job_of_an_unresponsive_worker_is_ended_by_the_sweep(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another worker sweeps it. If it is retried, it may start only when its old lease has expired."""
    store = bench.store
    job = await bench.app.enqueue("work")
    monkeypatch.setattr("rota.worker.io.poll_loop.CANCEL_MARGIN_S", 0.2)
    (claimed,) = await store.claim([ClaimRequest("work", 1, 300.0, 3)], holder=Holder("silent:1:aa"))
    until_then = (await bench.row(job.id)).lease_until
    await bench.app.cancel(job.id)
    assert (await bench.row(job.id)).lease_until == until_then

    @bench.app.job
    async def other() -> None: ...

    async with working(bench.app):
        row: JobRow = await bench.ends(job.id, within_s=WAIT_S)
    assert row.state is State.CANCELLED and row.finished_at < until_then  # type: ignore[operator]
    await store.retry(job.id)
    assert (await bench.row(job.id)).run_after == until_then
    assert claimed.id == job.id


# Completions with their own commit (`ends_alone`)


async def test_ends_alone_commits_each_completion_separately(bench: Bench) -> None:
    @bench.app.job(ends_alone=True, limit=50)
    async def pay(ctx: rota.Context, number: int) -> int:
        if number == 7:
            raise ValueError("no")
        return number

    @bench.app.job(limit=50)
    async def plain(ctx: rota.Context) -> None: ...

    jobs = [bench.app.new(pay, number, max_tries=1) for number in range(60)]
    added = await bench.app.enqueue_many(jobs + [bench.app.new(plain) for _ in range(60)])
    async with working(bench.app):
        rows = [await bench.ends(job.id) for job in added]
    assert [row.state for row in rows[:60]].count(State.DONE) == 59 and rows[7].state is State.FAILED
    commits = await bench.conn.fetch("SELECT kind, count(DISTINCT xmin::text) FROM rota.ended_jobs GROUP BY kind")
    assert dict(map(tuple, commits))["pay"] == 60
    assert dict(map(tuple, commits))["plain"] < 60


async def test_ends_alone_completions_are_written_after_an_outage(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures = iter([OSError("away")] * 3)
    real = Store.finish_each

    async def flaky(self: Any, *args: Any, **options: Any) -> Any:
        for failure in failures:
            raise failure
        return await real(self, *args, **options)

    monkeypatch.setattr(Store, "finish_each", flaky)

    @bench.app.job(ends_alone=True)
    async def pay() -> None: ...

    added = await bench.app.enqueue_many([bench.app.new(pay) for _ in range(20)])
    async with working(bench.app):
        assert {(await bench.ends(job.id, within_s=WAIT_S)).state for job in added} == {State.DONE}
