"""A worker inside the test's process, on a fresh database: outcomes, ordering, notifications and shutdown.

Faults that need a separate process (kills, suspensions, network cuts) are tested in `tests/faults/`.
"""

import asyncio
import contextlib
import json
import os
import re
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from itertools import pairwise
from pathlib import Path
from typing import Any

import asyncpg
import pytest
from pydantic import BaseModel, field_serializer, model_validator

import rota
from rota.queue.io.store import Store
from rota.queue.job import JobFilter, JobRow, State
from rota.settings import Settings
from rota.worker.io import pruner
from rota.worker.io import worker as worker_module
from rota.worker.io.execution.job_run import FORKED_EXIT
from tests.postgres_servers import DEFAULT_SERVER

pytestmark = pytest.mark.ci

WAIT_S = 60.0
"""Generous, because only a failing test waits this long."""
SOON_S = 10.0
"""What "immediately" may take on a busy machine. It is far less than the poll interval of the tests that use it."""
NEVER_S = 60.0
"""A poll interval that no test waits for."""


@dataclass
class Bench:
    """An application under test, with a separate connection to its database."""

    app: rota.App
    store: Store
    conn: asyncpg.Connection
    ran: list[str] = field(default_factory=list)
    """What the handlers have recorded, in order."""

    async def row(self, job_id: rota.JobId) -> JobRow:
        """Returns a job's current row."""
        (row,) = await self.store.show(job_id)
        return row

    async def ends(self, job_id: rota.JobId, *, within_s: float = WAIT_S) -> JobRow:
        """Waits until a job has ended."""
        return await self.reaches(job_id, lambda row: row.finished_at is not None, within_s=within_s)

    async def reaches(
        self, job_id: rota.JobId, condition: Callable[[JobRow], bool], *, within_s: float = WAIT_S
    ) -> JobRow:
        """Waits until a job's row meets a condition."""
        give_up_at = time.monotonic() + within_s
        while not condition(row := await self.row(job_id)):
            assert time.monotonic() < give_up_at, f"not within {within_s:g} s; the job is {row}"
            await asyncio.sleep(0.01)
        return row

    async def value(self, sql: str, *args: Any) -> Any:
        """Runs a query that returns one value."""
        return await self.conn.fetchval(sql, *args)


async def until(condition: Callable[[], Awaitable[Any] | Any], *, what: str, within_s: float = WAIT_S) -> Any:
    """Waits until a condition returns a true value, and returns that value."""
    give_up_at = time.monotonic() + within_s
    while True:
        found = condition()
        if isinstance(found, Awaitable):
            found = await found
        if found:
            return found
        assert time.monotonic() < give_up_at, f"not within {within_s:g} s: {what}"
        await asyncio.sleep(0.01)


@asynccontextmanager
async def made_bench(dsn: str, **settings: Any) -> AsyncIterator[Bench]:
    """Creates an application with these settings."""
    app = rota.App(settings=Settings(dsn=dsn, **{"poll_s": 0.1, "stop_grace_s": 5.0, **settings}))
    conn = await asyncpg.connect(dsn)
    try:
        yield Bench(app, await app._store(), conn)
    finally:
        await conn.close()
        await app.stop()


@pytest.fixture
async def bench(migrated_dsn: str) -> AsyncIterator[Bench]:
    """An application whose worker polls ten times a second."""
    async with made_bench(migrated_dsn) as made:
        yield made


@pytest.fixture
async def sleepy(migrated_dsn: str) -> AsyncIterator[Bench]:
    """An application whose worker polls once a minute, so that anything faster must be due to a notification."""
    async with made_bench(migrated_dsn, poll_s=NEVER_S) as made:
        yield made


@asynccontextmanager
async def working(app: rota.App) -> AsyncIterator[rota.Worker]:
    """Runs a worker for the duration of the block, which starts once the worker is ready."""
    worker = app.worker()
    task = asyncio.create_task(worker.run())
    ready = asyncio.create_task(worker.ready.wait())
    try:
        async with asyncio.timeout(WAIT_S):
            await asyncio.wait({task, ready}, return_when=asyncio.FIRST_COMPLETED)
        yield worker
    finally:
        ready.cancel()
        worker.stop(now=True)
        async with asyncio.timeout(WAIT_S):
            await task


async def is_listening(bench: Bench) -> bool:
    query = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query ~ '^LISTEN'"
    return bool(await bench.value(query))


async def is_subscribed(bench: Bench) -> bool:
    """Returns whether a worker has subscribed to notifications and is listening.

    A test without polling must wait for this. Only a poll finds a job whose enqueue began before the subscription and
    commits after it.
    """
    return bool(await bench.value("SELECT count(*) FROM rota.waiting")) and await is_listening(bench)


# Outcomes


@dataclass(frozen=True)
class Ending:
    """What a handler does in its first try, and the expected state of its job afterwards."""

    does: Callable[[], Any]
    state: State
    tries: int = 1
    result: Any = None
    error: str | None = None
    waits_s: float | None = None


def raises(error: BaseException) -> Callable[[], Any]:
    def does() -> Any:
        raise error

    return does


class Unprintable(Exception):
    """An exception whose `__str__` raises."""

    def __str__(self) -> str:
        raise KeyError("gone")


class Leaves(Exception):
    """An exception whose `__str__` raises SystemExit."""

    def __str__(self) -> str:
        raise SystemExit(3)


class Bare(BaseException):
    """A custom BaseException that is not an Exception."""


ENDINGS = {
    "nothing": Ending(lambda: None, State.DONE),
    "value": Ending(
        lambda: {"frames": [1, 2.5, None], "name": "日本 🎬"},
        State.DONE,
        result={"frames": [1, 2.5, None], "name": "日本 🎬"},
    ),
    "false": Ending(lambda: False, State.DONE, result=False),
    "retry": Ending(rota.Retry, State.QUEUED, error="The task asked for a retry", waits_s=40),
    "retry later": Ending(lambda: rota.Retry(after_s=90, error="busy"), State.QUEUED, error="busy", waits_s=90),
    "snooze": Ending(
        lambda: rota.Snooze(70, "closed on Sundays"), State.QUEUED, tries=0, error="closed on Sundays", waits_s=70
    ),
    "give back": Ending(
        lambda: rota.GiveBack("no GPU here", after_s=50), State.QUEUED, tries=0, error="no GPU here", waits_s=50
    ),
    "fail": Ending(lambda: rota.Fail("no such file"), State.FAILED, error="no such file"),
    "cancelled": Ending(lambda: rota.Cancelled("nobody wants it"), State.CANCELLED, error="nobody wants it"),
    "exception": Ending(
        raises(ValueError("no frame")), State.QUEUED, error="ValueError: no frame (test_worker.py:", waits_s=40
    ),
    "rota's own": Ending(raises(rota.RotaError("odd")), State.QUEUED, error="RotaError: odd", waits_s=40),
    "system exit": Ending(raises(SystemExit(3)), State.QUEUED, error="SystemExit: 3", waits_s=40),
    "stop iteration": Ending(raises(StopIteration()), State.QUEUED, error="RuntimeError: ", waits_s=40),
    "keyboard interrupt": Ending(raises(KeyboardInterrupt()), State.QUEUED, error="KeyboardInterrupt", waits_s=40),
    "generator exit": Ending(raises(GeneratorExit()), State.QUEUED, error="RuntimeError: The task raised ", waits_s=40),
    "bare": Ending(raises(Bare("b")), State.QUEUED, error="Bare: b", waits_s=40),
    "group": Ending(
        raises(BaseExceptionGroup("g", [Bare(), KeyboardInterrupt()])),
        State.QUEUED,
        error="BaseExceptionGroup: g",
        waits_s=40,
    ),
    "unprintable": Ending(
        raises(Unprintable()),
        State.QUEUED,
        error="Unprintable: its message cannot be read, because that raises KeyError",
        waits_s=40,
    ),
    "leaves": Ending(
        raises(Leaves()),
        State.QUEUED,
        error="Leaves: its message cannot be read, because that raises SystemExit",
        waits_s=40,
    ),
    "huge message": Ending(
        raises(ValueError("word " * 1_000_000)), State.QUEUED, error="ValueError: word word", waits_s=40
    ),
    "error with bad text": Ending(
        raises(OSError("bad \0 name \udcff")),
        State.QUEUED,
        error="OSError: bad \N{REPLACEMENT CHARACTER} name ?",
        waits_s=40,
    ),
    "no JSON": Ending(lambda: {"when": object()}, State.FAILED, error="The result cannot be stored: $.when "),
    "not a number": Ending(lambda: [float("nan")], State.FAILED, error="The result cannot be stored: $[0] is nan"),
}


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["coroutine", "thread"])
@pytest.mark.parametrize("ending", ENDINGS.values(), ids=ENDINGS.keys())
async def test_each_handler_outcome_leads_to_the_right_job_state(bench: Bench, ending: Ending, isolation: str) -> None:
    options: dict[str, Any] = {"max_tries": 3, "retry": rota.Fixed(40)}
    if isolation == "coroutine":

        @bench.app.job("kind", **options)
        async def handler() -> Any:
            return ending.does()
    else:

        @bench.app.job("kind", **options)
        def plain() -> Any:
            return ending.does()

    added = await bench.app.enqueue("kind")
    async with working(bench.app) as worker:
        row = await bench.reaches(added.id, lambda row: row.lease_epoch == 1 and row.state is not State.LEASED)
        assert (row.state, row.tries, row.lease_epoch) == (ending.state, ending.tries, 1)
        assert (None if row.result is None else json.loads(row.result)) == ending.result
        if ending.error is None:
            assert row.last_error is None
        else:
            assert row.last_error is not None and row.last_error.startswith(ending.error)
        if ending.waits_s is not None:
            assert row.started_at is not None
            # The delay started between the start of the try and now, and a backoff has some jitter.
            assert (row.run_after - row.started_at).total_seconds() > ending.waits_s - 5
            assert (row.run_after - row.now).total_seconds() < ending.waits_s + 5
        other = await bench.app.enqueue("kind")  # The worker must have survived.
        await bench.reaches(other.id, lambda row: row.lease_epoch == 1 and row.state is not State.LEASED)
    assert worker.ready.is_set()


async def test_a_yielded_job_keeps_its_position_and_counts_no_try(bench: Bench) -> None:
    @bench.app.job(limit=1)
    async def kind(ctx: rota.Context) -> rota.Yield | None:
        bench.ran.append(str(ctx.id))
        return rota.Yield() if ctx.job.lease.epoch == 1 and ctx.job.priority == 0 else None

    first = await bench.app.enqueue(kind)
    async with working(bench.app):
        row = await bench.ends(first.id)
    assert (row.state, row.tries, row.lease_epoch) == (State.DONE, 1, 2)
    assert row.run_after == row.created_at


async def test_a_failing_job_waits_and_fails_after_its_last_try(bench: Bench) -> None:
    times: list[float] = []

    @bench.app.job(max_tries=3, retry=rota.Fixed(0.3))
    async def broken(ctx: rota.Context) -> None:
        times.append(time.monotonic())
        raise ValueError(f"try {ctx.job.tries} of {ctx.job.max_tries}")

    job = await bench.app.enqueue(broken)
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, row.tries, row.lease_epoch) == (State.FAILED, 3, 3)
    assert row.last_error is not None and row.last_error.startswith("ValueError: try 3 of 3")
    assert len(times) == 3
    for earlier, later in pairwise(times):
        assert later - earlier >= 0.3


async def test_max_tries_of_the_job_overrides_that_of_the_kind(bench: Bench) -> None:
    @bench.app.job(max_tries=3, retry=rota.Fixed(0))
    async def broken() -> None:
        raise ValueError("no")

    job = await bench.app.enqueue(broken, max_tries=1)
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, row.tries, row.max_tries) == (State.FAILED, 1, 1)


@dataclass
class Size:
    width: int


async def test_a_payload_of_the_wrong_type_fails_the_job_without_a_retry(bench: Bench) -> None:
    @bench.app.job(max_tries=5)
    async def resize(ctx: rota.Context, job: list[Size]) -> None:
        bench.ran.append("called")

    bad = await bench.app.enqueue("resize", [{"width": 1}, {"width": "wide"}])
    good = await bench.app.enqueue("resize", [{"width": 1}])
    async with working(bench.app):
        row = await bench.ends(bad.id)
        assert (row.state, row.tries, row.max_tries) == (State.FAILED, 1, 5)
        assert row.last_error == ("The payload does not fit the task's type: $[1].width: Expected `int`, got `str`.")
        assert (await bench.ends(good.id)).state is State.DONE
    assert bench.ran == ["called"]


class Picky(BaseModel):
    """A model whose validator and serializer raise exceptions that pydantic does not expect."""

    number: int

    @model_validator(mode="after")
    def known(self) -> "Picky":
        """Raises KeyError for an unknown number."""
        if self.number not in NUMBERS:
            raise KeyError(self.number)
        return self

    @field_serializer("number")
    def written(self, number: int) -> str:
        """Serializes the number by its name, and raises LookupError if it has none."""
        return NUMBERS[number] or _unnamed()


NUMBERS = {1: "one", 2: ""}


def _unnamed() -> str:
    raise LookupError("no name")


async def test_an_exception_from_a_payload_or_result_type_fails_only_its_job(bench: Bench) -> None:
    """The jobs behind it in the worker's backlog still run."""

    @bench.app.job(max_tries=1, limit=10)
    async def pick(ctx: rota.Context, job: Picky) -> Picky:
        return job

    added = await bench.app.enqueue_many([bench.app.new("pick", {"number": number}) for number in (9, 2, 1, 9, 1)])
    async with working(bench.app):
        rows = [await bench.ends(job.id) for job in added]
    assert [row.state for row in rows] == [State.FAILED, State.FAILED, State.DONE, State.FAILED, State.DONE]
    assert (rows[0].last_error or "").startswith("KeyError: 9 (")
    assert (rows[1].last_error or "").endswith("Error calling function `written`: LookupError: no name.")


@pytest.mark.matrix
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("isolation", ["coroutine", "waiting coroutine", "thread"])
async def test_a_process_forked_by_a_handler_exits_instead_of_becoming_a_worker(bench: Bench, isolation: str) -> None:
    def fork() -> int | None:
        pid = os.fork()
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) if pid else None

    if isolation == "thread":

        @bench.app.job("kind")
        def plain() -> Any:
            return fork()
    else:

        @bench.app.job("kind")
        async def handler() -> Any:
            found = fork()
            if isolation == "waiting coroutine":
                await asyncio.sleep(0)
            return found

    added = await bench.app.enqueue_many([bench.app.new("kind") for _ in range(3)])
    async with working(bench.app):
        rows = [await bench.ends(job.id) for job in added]
    assert [(row.state, row.result) for row in rows] == [(State.DONE, str(FORKED_EXIT))] * 3


# Which jobs run, and when


async def test_an_unknown_kind_stays_queued(bench: Bench) -> None:
    @bench.app.job
    async def known() -> None: ...

    unknown = await bench.app.enqueue("unknown")
    last = await bench.app.enqueue(known)
    async with working(bench.app):
        await bench.ends(last.id)
        row = await bench.row(unknown.id)
    assert (row.state, row.lease_epoch, row.tries) == (State.QUEUED, 0, 0)


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["coroutine", "thread"])
async def test_the_concurrency_limit_is_never_exceeded(bench: Bench, isolation: str) -> None:
    lock, now, most = threading.Lock(), 0, 0

    def step(by: int) -> None:
        nonlocal now, most
        with lock:
            now += by
            most = max(most, now)

    if isolation == "coroutine":

        @bench.app.job("kind", limit=3)
        async def handler() -> None:
            step(1)
            await asyncio.sleep(0.01)
            step(-1)
    else:

        @bench.app.job("kind", limit=3)
        def plain() -> None:
            step(1)
            time.sleep(0.01)
            step(-1)

    jobs = await bench.app.enqueue_many([bench.app.new("kind") for _ in range(40)])
    async with working(bench.app):
        for job in jobs:
            await bench.ends(job.id)
    assert most == 3


async def test_a_limit_of_0_disables_a_kind(migrated_dsn: str) -> None:
    async with made_bench(migrated_dsn, limits={"ROTA_LIMIT_OFF": 0}) as bench:

        @bench.app.job
        async def off() -> None: ...

        @bench.app.job
        async def on() -> None: ...

        kept = await bench.app.enqueue(off, priority=100)
        runs = await bench.app.enqueue(on)
        async with working(bench.app):
            await bench.ends(runs.id)
            assert (await bench.row(kept.id)).state is State.QUEUED


async def test_jobs_of_a_kind_run_by_priority_then_due_time_then_age(bench: Bench) -> None:
    @bench.app.job(limit=1)
    async def kind(ctx: rota.Context, name: str) -> None:
        bench.ran.append(name)

    early = await bench.value("SELECT now() - interval '1 hour'")
    earlier = early - timedelta(hours=1)
    for name, options in {
        "third, oldest job": {},
        "fourth, oldest job": {},
        "first, by priority": {"priority": 2, "run_after": early},
        "second, by run_after": {"run_after": early},
        "before all": {"priority": 2, "run_after": earlier},
        "last, by priority": {"priority": -1, "run_after": earlier},
        "not today": {"priority": 9, "delay_s": 3600.0},
    }.items():
        last = await bench.app.enqueue(kind, name, **options)
    async with working(bench.app):
        await until(lambda: len(bench.ran) == 6, what=f"six jobs run; now {bench.ran}")
    assert [name.partition(",")[0] for name in bench.ran] == [
        "before all",
        "first",
        "second",
        "third",
        "fourth",
        "last",
    ]
    assert (await bench.row(last.id)).state is State.QUEUED


async def test_a_job_with_a_delay_runs_when_it_is_due(bench: Bench) -> None:
    @bench.app.job
    async def kind() -> None: ...

    async with working(bench.app):
        job = await bench.app.enqueue(kind, delay_s=0.5)
        row = await bench.ends(job.id)
    assert row.started_at is not None
    assert row.started_at >= row.run_after


# Notifications


async def test_a_job_from_another_connection_wakes_a_sleeping_worker(sleepy: Bench) -> None:
    @sleepy.app.job
    async def kind() -> None: ...

    @sleepy.app.job("!odd")
    async def odd() -> None: ...

    async with working(sleepy.app):
        for statement in (
            "SELECT id FROM rota.enqueue('kind')",
            "SELECT id FROM rota.enqueue('!odd')",
            "SELECT id FROM rota.enqueue_many(ARRAY['other', 'kind'], ARRAY['{}', '{}']::jsonb[]) WHERE number = 2",
        ):
            await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
            await sleepy.ends(await sleepy.value(statement), within_s=SOON_S)
        many = await sleepy.app.enqueue_many([sleepy.app.new(kind) for _ in range(200)])
        for job in many:
            await sleepy.ends(job.id, within_s=SOON_S)


async def test_a_manual_retry_wakes_a_sleeping_worker(sleepy: Bench) -> None:
    @sleepy.app.job
    async def kind(ctx: rota.Context) -> rota.Fail | None:
        return rota.Fail("not now") if ctx.job.lease.epoch == 1 else None

    async with working(sleepy.app):
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        job = await sleepy.app.enqueue(kind)
        assert (await sleepy.ends(job.id)).state is State.FAILED
        await sleepy.store.retry(job.id)
        assert (await sleepy.ends(job.id, within_s=SOON_S)).state is State.DONE


async def test_no_job_is_missed_while_a_worker_falls_asleep(sleepy: Bench, monkeypatch) -> None:
    """A job that is committed between its last claim and its subscription sends no notification."""
    subscribe, jobs = Store.wait, []

    @sleepy.app.job
    async def kind() -> None: ...

    async def enqueue_then_subscribe(self, *args, **options):
        if not jobs:
            await until(lambda: is_listening(sleepy), what="the worker listens")
            jobs.append(await sleepy.app.enqueue(kind))
        return await subscribe(self, *args, **options)

    monkeypatch.setattr(Store, "wait", enqueue_then_subscribe)
    async with working(sleepy.app):
        await until(lambda: jobs, what="the enqueue")
        await sleepy.ends(jobs[0].id, within_s=SOON_S)


@pytest.mark.soak
async def test_each_of_many_sequential_jobs_wakes_the_worker(sleepy: Bench) -> None:
    @sleepy.app.job(limit=2)
    async def kind() -> None: ...

    async with working(sleepy.app):
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        for _ in range(100):
            job = await sleepy.app.enqueue(kind)
            await sleepy.ends(job.id, within_s=SOON_S)


async def test_a_broken_listener_connection_is_reopened(sleepy: Bench) -> None:
    @sleepy.app.job
    async def kind() -> None: ...

    terminate = (
        "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity"
        " WHERE datname = current_database() AND application_name = 'rota wake-up'"
    )
    async with working(sleepy.app):
        for _ in range(3):
            await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
            assert await sleepy.value(terminate) == 1
            job = await sleepy.app.enqueue(kind)  # This notification is lost.
            await sleepy.ends(job.id, within_s=SOON_S + 1)


async def test_without_notifications_a_worker_finds_jobs_by_polling(migrated_dsn: str) -> None:
    async with made_bench(migrated_dsn, pooler="transaction", poll_s=0.2) as bench:

        @bench.app.job
        async def kind() -> None: ...

        async with working(bench.app):
            for _ in range(5):
                job = await bench.app.enqueue(kind)
                await bench.ends(job.id, within_s=SOON_S)
            assert not await is_subscribed(bench)


async def test_an_idle_worker_sends_about_one_statement_a_second(migrated_dsn: str, fast_place: Path) -> None:
    """It sends one poll a second at most, and occasionally renews its subscription."""
    log = fast_place / "servers" / DEFAULT_SERVER / "postgres.log"
    async with made_bench(migrated_dsn, poll_s=1.0) as bench:

        @bench.app.job
        async def kind() -> None: ...

        database = await bench.value("SELECT current_database()")
        await bench.conn.execute(f"ALTER DATABASE {database} SET log_statement = 'all'")  # Applies to new sessions.
        async with working(bench.app):
            await bench.ends((await bench.app.enqueue(kind)).id)
            await until(lambda: is_subscribed(bench), what="the worker sleeps")
            began_at, begin = time.monotonic(), log.stat().st_size

            def statements() -> list[str]:
                sent = re.findall(r"LOG:  (?:execute|statement).*(?:\n\t.*)*", log.read_bytes()[begin:].decode())
                # asyncpg looks up a type when a connection first uses it.
                return [text for text in sent if not re.search(r"typeinfo_tree|set_config\('jit'", text)]

            await until(lambda: len(statements()) >= 5, what="the worker polls")
            assert len(statements()) <= (time.monotonic() - began_at) / 0.9 + 2, statements()


# Running jobs


async def test_a_cancelled_coroutine_stops_promptly(sleepy: Bench) -> None:
    @sleepy.app.job
    async def kind(ctx: rota.Context) -> None:
        sleepy.ran.append("started")
        try:
            await asyncio.sleep(NEVER_S)
        finally:
            sleepy.ran.append("cleaned up")

    async with working(sleepy.app):
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        job = await sleepy.app.enqueue(kind)
        await until(lambda: sleepy.ran, what="the job starts")
        assert await sleepy.app.cancel(job.id, reason="not needed") is State.LEASED
        row = await sleepy.ends(job.id, within_s=SOON_S)
    assert (row.state, row.last_error, row.result) == (State.CANCELLED, "not needed", None)
    assert sleepy.ran == ["started", "cleaned up"]


async def test_a_cancelled_thread_sees_should_stop(sleepy: Bench) -> None:
    @sleepy.app.job
    def kind(ctx: rota.Context) -> str:
        sleepy.ran.append("started")
        give_up_at = time.monotonic() + WAIT_S
        while not ctx.should_stop and time.monotonic() < give_up_at:
            time.sleep(0.01)
        with pytest.raises(rota.LeaseLost):
            ctx.progress(0.5)
        sleepy.ran.append("stopped")
        return "half"

    async with working(sleepy.app):
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        job = await sleepy.app.enqueue(kind)
        await until(lambda: sleepy.ran, what="the job starts")
        await sleepy.app.cancel(job.id)
        row = await sleepy.ends(job.id, within_s=SOON_S)
    assert row.state is State.CANCELLED
    assert sleepy.ran == ["started", "stopped"]


async def test_a_queued_job_that_is_cancelled_never_runs(bench: Bench) -> None:
    @bench.app.job
    async def kind() -> None:
        bench.ran.append("ran")

    job = await bench.app.enqueue(kind)
    assert await bench.app.cancel(job.id) is State.CANCELLED
    async with working(bench.app):
        await bench.ends((await bench.app.enqueue(kind)).id)
    assert bench.ran == ["ran"]
    assert (await bench.row(job.id)).lease_epoch == 0


async def test_a_thread_handler_does_not_block_the_event_loop(bench: Bench) -> None:
    done = threading.Event()

    @bench.app.job
    def thread(ctx: rota.Context) -> str:
        assert done.wait(WAIT_S), "the coroutine never ran"
        return threading.current_thread().name

    @bench.app.job
    async def coroutine() -> str:
        done.set()
        return threading.current_thread().name

    first = await bench.app.enqueue(thread, priority=1)
    second = await bench.app.enqueue(coroutine)
    async with working(bench.app):
        rows = [await bench.ends(job.id) for job in (first, second)]
    names = [json.loads(row.result or "null") for row in rows]
    assert names[0].startswith("rota-job")
    assert names[1] == threading.current_thread().name


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["coroutine", "thread"])
async def test_progress_is_stored_and_renews_the_lease(bench: Bench, isolation: str) -> None:
    go_on = threading.Event()
    text = "🎬" * 2000
    options: dict[str, Any] = {"lease_s": 2.0, "heartbeat_s": 0.2}

    if isolation == "coroutine":

        @bench.app.job("kind", **options)
        async def handler(ctx: rota.Context) -> None:
            while not go_on.is_set():
                await ctx.progress(0.25, text=text, page=3)
                await asyncio.sleep(0.02)
    else:

        @bench.app.job("kind", **options)
        def plain(ctx: rota.Context) -> None:
            while not go_on.wait(0.02):
                ctx.progress(0.25, text=text, page=3)

    job = await bench.app.enqueue("kind")
    try:
        async with working(bench.app):
            first = await bench.reaches(job.id, lambda row: row.progress is not None)
            assert first.started_at is not None and first.lease_until is not None
            later = await bench.reaches(job.id, lambda row: row.heartbeat_at > first.heartbeat_at)
            assert later.lease_until is not None and later.heartbeat_at is not None
            assert later.lease_until - later.heartbeat_at == timedelta(seconds=2)
            # Without a renewal, the first lease would have expired by then.
            row = await bench.reaches(job.id, lambda row: row.now - row.started_at > timedelta(seconds=2.2))
            assert (row.state, row.lease_epoch) == (State.LEASED, 1)
            go_on.set()
            row = await bench.ends(job.id)
    finally:
        go_on.set()
    assert (row.state, row.tries) == (State.DONE, 1)
    stored = json.loads(row.progress or "null")
    assert (stored["fraction"], stored["page"]) == (0.25, 3)
    assert len(stored["text"].encode()) <= 2000, "truncated by bytes, at a code-point boundary"
    assert stored["text"].rstrip("…") == "🎬" * (len(stored["text"]) - 1)


async def test_the_next_try_sees_the_progress_of_the_last(bench: Bench) -> None:
    @bench.app.job(retry=rota.Fixed(0))
    async def kind(ctx: rota.Context) -> Any:
        if ctx.job.tries == 1:
            ctx.progress(page=7)
            raise ValueError("lost the thread")
        return json.loads(ctx.job.progress or "null")

    job = await bench.app.enqueue(kind)
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert json.loads(row.result or "null") == {"page": 7}


@pytest.mark.matrix
@pytest.mark.parametrize("later", [3, float("nan")], ids=["further", "not to be stored"])
async def test_progress_is_copied_when_it_is_reported(bench: Bench, later: float) -> None:
    """It is written later, in one statement with the progress of all other jobs."""

    @bench.app.job(max_tries=1)
    async def kind(ctx: rota.Context) -> None:
        pages: list[float] = [1, 2]
        ctx.progress(pages=pages)
        pages.append(later)
        ctx.enqueue("next")

    job = await bench.app.enqueue(kind)
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, json.loads(row.progress or "null")) == (State.DONE, {"pages": [1, 2]})
    assert [one.kind for one in await bench.store.page(JobFilter(), limit=9)] == ["next", "kind"]


async def test_a_lease_without_progress_ends_the_try(bench: Bench) -> None:
    stopped_at = []

    # The long heartbeat interval stops the job well before its lease expires. If this process were late at that point,
    # the heartbeat thread would exit it, together with the test run.
    @bench.app.job(lease_s=4.0, heartbeat_s=2.0, max_tries=1)
    async def idle(ctx: rota.Context) -> None:
        try:
            await asyncio.sleep(NEVER_S)
        finally:
            stopped_at.append(time.time())  # No await here: a stalled handler is cancelled repeatedly.

    job = await bench.app.enqueue(idle)
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, row.tries) == (State.FAILED, 1)
    assert row.last_error == "The job made no progress for the lease time (4 s); its worker stopped it"
    assert stopped_at[0] < row.started_at.timestamp() + 4.0, "the handler was stopped while it still had its lease"


# Startup and shutdown


async def test_ended_jobs_are_removed_after_their_retention(migrated_dsn: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pruner, "EVERY_S", 0.1)
    # A backdated job is behind the pruner's position, so only a full scan finds it.
    monkeypatch.setattr(pruner, "FULL_SCAN_S", 0.0)
    async with made_bench(migrated_dsn, keep_days=1) as bench:

        @bench.app.job
        async def kind() -> None: ...

        old, young = [await bench.app.enqueue(kind) for _ in range(2)]
        async with working(bench.app):
            await bench.ends(old.id)
            await bench.ends(young.id)
            await bench.value("UPDATE rota.ended_jobs SET finished_at = now() - interval '25 h' WHERE id = $1", old.id)
            gone = "SELECT NOT EXISTS (SELECT FROM rota.jobs WHERE id = $1)"
            await until(lambda: bench.value(gone, old.id), what="the old job is removed")
            assert (await bench.row(young.id)).state is State.DONE


async def _hangs(*_args: Any, **_more: Any) -> None:
    await asyncio.Event().wait()


async def _fails(*_args: Any, **_more: Any) -> None:
    raise asyncpg.PostgresError("odd")


@pytest.mark.parametrize("warm", [_hangs, _fails])
async def test_a_worker_starts_even_if_warming_its_connections_fails(
    bench: Bench, warm: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Store, "warm", warm)
    monkeypatch.setattr(worker_module, "WARM_S", 0.01)

    @bench.app.job
    async def kind() -> None: ...

    added = await bench.app.enqueue("kind")
    async with working(bench.app):
        await bench.ends(added.id)


async def test_stop_can_be_called_before_run_and_repeatedly(bench: Bench) -> None:
    @bench.app.job
    async def kind() -> None: ...

    before = bench.app.worker()
    before.stop()
    async with asyncio.timeout(WAIT_S):
        await before.run()
    async with working(bench.app) as worker:
        await bench.ends((await bench.app.enqueue(kind)).id)
        worker.stop()
        worker.stop()
    worker.stop()
    assert await bench.value("SELECT count(*) FROM rota.waiting") == 0


async def test_shutdown_waits_for_jobs_and_then_releases_them(migrated_dsn: str) -> None:
    async with made_bench(migrated_dsn, stop_grace_s=0.5) as bench:
        short_may_end = asyncio.Event()

        @bench.app.job
        async def short() -> None:
            bench.ran.append("short")
            await short_may_end.wait()

        @bench.app.job
        async def long() -> None:
            bench.ran.append("long")
            await asyncio.sleep(NEVER_S)

        jobs = [(await bench.app.enqueue(kind)).id for kind in (short, long)]
        worker = bench.app.worker()
        task = asyncio.create_task(worker.run())
        await until(lambda: len(bench.ran) == 2, what="both jobs start")
        worker.stop()
        late = await bench.app.enqueue(short)
        short_may_end.set()
        async with asyncio.timeout(WAIT_S):
            await task
        rows = [await bench.row(job) for job in (*jobs, late.id)]
    assert [(row.state, row.tries) for row in rows] == [(State.DONE, 1), (State.QUEUED, 0), (State.QUEUED, 0)]
    assert rows[1].run_after == rows[1].created_at


async def test_cancelling_the_worker_task_releases_its_jobs(bench: Bench) -> None:
    @bench.app.job
    async def kind() -> None:
        bench.ran.append("started")
        await asyncio.sleep(NEVER_S)

    job = await bench.app.enqueue(kind)
    task = asyncio.create_task(bench.app.worker().run())
    await until(lambda: bench.ran, what="the job starts")
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
    assert task.cancelled()
    row = await bench.row(job.id)
    assert (row.state, row.tries) == (State.QUEUED, 0)


async def test_a_run_that_is_cancelled_while_it_starts_leaves_no_connection(bench: Bench) -> None:
    @bench.app.job
    async def kind() -> None:
        pass

    connections = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()"
    before = await bench.value(connections)
    for turns in range(60):
        task = asyncio.create_task(bench.app.worker().run())
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    async def as_before() -> bool:
        return bool(await bench.value(connections) <= before)

    await until(as_before, what="all connections are closed", within_s=SOON_S)


@pytest.mark.soak
async def test_two_workers_share_the_work(bench: Bench) -> None:
    @bench.app.job(limit=5)
    async def kind(ctx: rota.Context) -> None:
        bench.ran.append(str(ctx.id))
        # One worker alone cannot start six jobs, however late the other one starts.
        await until(lambda: len(bench.ran) > 5, what="both workers run jobs")
        await asyncio.sleep(0.005)

    jobs = await bench.app.enqueue_many([bench.app.new(kind) for _ in range(300)])
    async with working(bench.app), working(bench.app):
        for job in jobs:
            assert (await bench.ends(job.id)).tries == 1
    assert sorted(bench.ran) == sorted(str(job.id) for job in jobs)
    assert await bench.value("SELECT count(DISTINCT leased_by) FROM rota.jobs") == 2
