"""`app.jobs` gives the same answers on PostgreSQL and in the in-memory queue."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest
import pytest_asyncio
from celery import Celery

import rota
from rota.queue.admin.answers import JobChanges
from rota.queue.io.store import Store
from rota.queue.payloads.codec import SEALED
from rota.queue.periodic import Declared, PutPeriodic
from rota.testing import drain, in_memory
from tests.conformance.queues import Queue, empty

USER = UUID(int=7)


class Program:
    """An app whose tasks fail while `broken` is true."""

    def __init__(self, dsn: str | None) -> None:
        self.app = app = rota.App(settings=rota.Settings(dsn=dsn))
        self.jobs, self.broken = app.jobs, True
        self.drain = lambda: drain(app)
        self.memory = None

        @app.task(max_tries=1)
        async def load(path: str) -> UUID:
            rota.current().progress(0.5)
            return await book(path == "good")

        @app.task(max_tries=1)
        async def trip() -> None:
            try:
                await rota.current().step("book", book)
            except rota.StepFailed:
                await rota.current().step("refund", book, True)
                raise

        @app.task(max_tries=1)
        async def order() -> str:
            payment = await rota.current().wait("paid")
            await rota.current().step("ship", book)
            return payment

        @app.task(max_tries=1)
        async def flow() -> None:
            ctx = rota.current()
            await ctx.join("loaded", [await ctx.spawn("load", load.new("bad"))], check=True)

        async def book(works: bool = False) -> UUID:
            if self.broken and not works:
                raise rota.Fail("broken")
            return USER

        self.load = load

    async def add(self, task: str = "load", path: str = "bad", **options) -> UUID:
        return (await self.app.enqueue(task, {} if task in ("trip", "order", "flow") else {"path": path}, **options)).id

    async def add_schedule(self, name: str) -> None:
        """Stores a schedule and its next run, as a starting worker does."""
        schedule = PutPeriodic(name, Declared("every 86400 s", 0), datetime.now(UTC) + timedelta(days=1), None)
        if self.memory is None:
            await Store(await self.app._database()).put_pass(schedule)
        else:
            self.memory._store.put_pass(schedule, now=self.memory.clock())

    async def add_earlier(self, *, hours: int, ended_hours: int | None = None) -> UUID:
        """Stores a job that was enqueued, and perhaps cancelled, so many hours ago."""
        if self.memory is None:
            queue = Queue(Store(await self.app._database()))
        else:
            queue = Queue(self.memory._store)
            queue.now = self.memory.clock()
        queue.advance(-3600 * hours)
        job = await queue.add("load")
        if ended_hours is not None:
            queue.advance(3600 * (hours - ended_hours))
            await queue.cancel(job)
        return job

    async def ids(self, **conditions) -> list[UUID]:
        found = [job.id for job in await self.jobs.list(**conditions)]
        assert await self.jobs.count(**conditions) == len(found)
        return found


@pytest_asyncio.fixture(loop_scope="module")
async def program(target, monkeypatch) -> AsyncIterator[Program]:
    # The bounds of the console's search and of one transaction must not cut an answer short.
    monkeypatch.setattr("rota.queue.monitor.io.search.EXAMINED_MAX", 3)
    monkeypatch.setattr("rota.queue.admin.io.job_source.EXAMINED_MAX", 3)
    monkeypatch.setattr("rota.queue.admin.io.matching.CHUNK_MAX", 2)
    program = Program(target and target.dsn)
    if target is None:
        with in_memory(program.app) as queue:
            program.drain = queue.drain
            program.memory = queue
            yield program
        return
    async with program.app:
        await empty(await program.app._database())
        yield program


async def test_conditions_and_pages(program: Program) -> None:
    add, ids, jobs = program.add, program.ids, program.jobs
    number = await add(metadata={"user": 3, "a.b": True}, tenant="acme")
    text = await add(path="3", metadata={"user": "3", "a.b": 1})
    other = await add("other", metadata={"user": USER, "name": None}, tenant="umbrella")
    rest = [await add(metadata=metadata) for metadata in ({"user": 30}, {"user": [3]}, {"user": "03"}, None)]

    assert await ids() == [*rest[::-1], other, text, number]
    assert await ids(metadata={"user": 3}) == await ids(metadata={"user": "3"}) == [text, number]
    assert await ids(metadata={"user": 3, "a.b": True}) == await ids(tenant="acme") == [number]
    assert await ids(metadata={"user": USER}) == await ids(task=["other", "unknown"]) == [other]
    assert await ids(metadata={"user": 3}, payload={"path": 3}) == [text]
    assert await ids(task=program.load, state=["running", rota.State.QUEUED], ids=[str(text), other]) == [text]
    assert await ids(tenant=rota.NO_TENANT) == [*rest[::-1], text]
    for nothing in ({"ids": []}, {"state": "done"}, {"metadata": {"name": "null"}}, {"metadata": {"path": "bad"}}):
        assert await ids(**nothing) == []

    (first,) = await jobs.list(metadata={"user": 3}, limit=1)
    await add(metadata={"user": 3})
    await program.app.cancel(number)
    assert [job.id for job in await jobs.list(metadata={"user": 3}, limit=2, after=str(first.id))] == [number]


async def test_a_users_jobs_are_shown_and_the_failed_ones_retried(program: Program) -> None:
    add, jobs, mine = program.add, program.jobs, {"metadata": {"user": 3}}
    good, bad, unwanted = await add(path="good", **mine), await add(**mine), await add(**mine)
    held = await add(dedupe=rota.open_key("k"), **mine)
    dependent, undone = await add(after=[bad], **mine), await add("trip", **mine)
    foreign = await add(metadata={"user": 4})
    assert await jobs.cancel(ids=[unwanted, foreign], **mine) == JobChanges([unwanted], {foreign: "no_match"})
    (waiting,) = await jobs.list(ids=[dependent])
    assert waiting.waiting_for is not None and waiting.waiting_for == (await program.app.status(dependent)).waiting_for
    await program.drain()

    failed, done = await jobs.list(ids=[good, bad])
    assert (done.result, done.payload, done.metadata) == (USER, {"path": "good"}, {"user": 3})
    assert (failed.state, failed.progress) == ("failed", {"fraction": 0.5}) and "broken" in failed.error
    assert dict(failed) == {**await program.app.status(bad), "payload": {"path": "bad"}, **mine}

    program.broken = False
    await add(dedupe=rota.open_key("k"), delay_s=3600)
    assert (await jobs.retry(ids=[dependent, good])).skipped == {dependent: "cancelled_again", good: "no_match"}
    assert await jobs.retry(**mine) == JobChanges([bad], {held: "key_held", undone: "needs_choice"})
    assert (await jobs.retry(task="trip", from_step="fly")).skipped == {undone: "no_such_step"}
    assert (await jobs.retry(task="trip", restart=True)).changed == [undone]
    assert (await jobs.retry(state="cancelled")).changed == [dependent, unwanted]
    assert await program.ids(state="failed") == [foreign, held]


async def test_actions_reach_all_matches_and_retry_awaited_jobs_first(program: Program) -> None:
    chain: list[UUID] = []
    for _ in range(5):
        chain.append(await program.add(after=chain[-1:], tenant="acme"))
    spared = await program.add()
    assert await program.jobs.cancel(tenant="acme", reason="Closed") == JobChanges(chain[::-1], {})
    assert (await program.app.status(chain[0])).error == "Closed"
    assert await program.ids(state="queued") == [spared]
    assert await program.jobs.retry(tenant="acme", state="cancelled") == JobChanges(chain[::-1], {})
    assert await program.jobs.count(state="queued") == 6
    with pytest.raises(rota.SettingsError, match="needs a condition"):
        await program.jobs.cancel()


async def test_queues_and_ages(program: Program) -> None:
    add, ids, jobs = program.add, program.ids, program.jobs
    failed = await add()
    await program.drain()
    plain, mail, slow = await add(), await add(queue="mail"), await add(queue="slow")

    assert await ids(queue="default") == [plain, failed]
    assert await ids(queue=["mail", "slow"], newer_s=timedelta(hours=1), older_s=0) == [slow, mail]
    assert await ids(since_s=3600) == [failed]
    assert await ids(older_s=3600) == await ids(queue="none") == []
    assert (await jobs.cancel(older_s=3600)).changed == (await jobs.retry(queue="mail")).changed == []
    assert (await jobs.cancel(queue="mail")).changed == [mail]
    assert (await jobs.retry(since_s=3600)).changed == [failed]


async def test_ages_count_from_the_enqueue_and_since_from_the_end(program: Program) -> None:
    add, ids, jobs = program.add_earlier, program.ids, program.jobs
    long_ago, just_ended = await add(hours=9, ended_hours=8), await add(hours=7, ended_hours=1)
    old, middle, new = await add(hours=5), await add(hours=3), await add(hours=1)
    two, four = timedelta(hours=2), timedelta(hours=4)

    assert await ids(older_s=four) == [old, just_ended, long_ago]
    assert await ids(newer_s=four) == [new, middle]
    assert await ids(since_s=two) == [just_ended]
    assert (await jobs.cancel(older_s=two, newer_s=four)).changed == [middle]
    assert (await jobs.retry(state="cancelled", since_s=two)).changed == [middle, just_ended]


async def test_a_cancellation_can_include_children(program: Program) -> None:
    add, jobs, mine = program.add, program.jobs, {"metadata": {"user": 3}}
    ended = await add(path="good", **mine)
    await program.drain()
    alone, parent, foreign = await add(**mine), await add(**mine), await add()
    left, child, of_ended, of_foreign = [await add(parent=one) for one in (alone, parent, ended, foreign)]
    grandchild = await add(parent=child)

    assert await jobs.cancel(ids=[alone]) == JobChanges([alone], {})
    assert await jobs.cancel(state="queued", children=True, **mine) == JobChanges([grandchild, child, parent], {})
    assert await jobs.cancel(children=True, reason="Closed", **mine) == JobChanges([of_ended, left], {})
    assert (await program.app.status(left)).error == "Closed"
    assert await program.ids(state="queued") == [of_foreign, foreign]


async def test_a_cancellation_reports_the_dependents_that_end_with_its_jobs(program: Program) -> None:
    first = await program.add()
    second = await program.add(after=[first])
    third, anyway = await program.add(after=[second]), await program.add(after=[first], if_failed="run")
    assert await program.jobs.cancel(ids=[first]) == JobChanges([first], {}, dependents=[third, second])
    assert await program.ids(state="queued") == [anyway]


async def test_a_cancellation_spares_the_next_run_of_a_schedule_unless_it_is_named(program: Program) -> None:
    jobs = program.jobs
    await program.add_schedule("report")
    await program.add_schedule("backup")
    (report,), (backup,) = await program.ids(task="report"), await program.ids(task="backup")
    job = await program.add()

    assert await jobs.cancel(state="queued") == JobChanges([job], {})
    assert await jobs.cancel(queue="default", children=True) == JobChanges([], {})
    assert await jobs.cancel(task="report") == JobChanges([report], {})
    assert await jobs.cancel(ids=[backup]) == JobChanges([backup], {})


async def test_the_arguments_of_a_celery_task_are_found_by_name(program: Program) -> None:
    celery = Celery(set_as_current=False)

    @celery.task(name="mail", bind=True, autoretry_for=(OSError,), shared=False)
    def mail(self, user, path=None, *, lang="en") -> None: ...

    async def send(**payload) -> UUID:
        return (await program.app.enqueue("mail", {SEALED: "", "args": [], "kwargs": {}} | payload)).id

    ids, native = program.ids, await program.add(path="a")
    by_position, by_name = await send(args=[7, "a"]), await send(kwargs={"user": "7", "lang": "de"})
    await send(args=[8, 7], kwargs={"lang": "en"})
    assert await ids(task=mail, payload={"user": 7}) == [by_name, by_position]
    assert await ids(task=[mail], payload={"user": 7, "lang": "de"}) == [by_name]
    assert await ids(task=[mail, program.load], payload={"path": "a"}) == [by_position, native]
    with pytest.raises(rota.SettingsError, match="no worker has declared"):
        await ids(task="mail", payload={"user": 7})

    hidden = await send(argsrepr="(secret)")
    with pytest.raises(rota.SettingsError, match=f"job {hidden} has arguments that are hidden"):
        await program.jobs.cancel(task=mail, payload={"user": 7})
    assert await ids(task=mail, payload={"lang": "de"}) == [by_name]
    await program.app.cancel(hidden)
    assert (await program.jobs.cancel(task=mail, payload={"user": 7})).changed == [by_name, by_position]


async def test_a_retry_can_include_dependents(program: Program) -> None:
    add, jobs = program.add, program.jobs
    parent, first, other = await add("flow"), await add(tenant="acme"), await add(tenant="umbrella")
    second, both = await add(after=[first]), await add(after=[first, other])
    third, unwanted = await add(after=[second], delay_s=3600), await add(after=[first])
    await program.app.cancel(unwanted)
    await program.drain()
    (child,) = await program.ids(task="load", state="failed", tenant=rota.NO_TENANT)

    program.broken = False
    changes = await jobs.retry(tenant="acme", dependents=True)
    assert changes == JobChanges([third, second, first], {both: "cancelled_again"})
    assert await jobs.retry(ids=[child], dependents=True) == JobChanges([child, parent], {})
    assert await jobs.retry(ids=[other]) == JobChanges([other], {})
    await program.drain()
    assert await jobs.retry(ids=[other], dependents=True) == JobChanges([both], {other: "no_match"})
    await program.drain()
    assert await program.ids(state=["queued", "failed", "cancelled"]) == [unwanted, third]


async def test_a_restart_discards_signals_with_a_warning_or_keeps_them(program: Program, caplog) -> None:
    discards, keeps = await program.add("order"), await program.add("order")
    for job in (discards, keeps):
        await program.app.signal(job, "paid", "card")
    await program.drain()

    program.broken = False
    caplog.clear()
    await program.jobs.retry(ids=[discards], restart=True)
    await program.jobs.retry(ids=[keeps], restart=True, keep_signals=True)
    (warning,) = [record for record in caplog.records if record.name == "rota.jobs"]
    assert "may differ from a fresh one" in warning.getMessage()
    await program.drain()
    assert [(job.state, job.result) for job in await program.jobs.list()] == [("done", "card"), ("queued", None)]


async def test_only_its_id_retries_an_outdated_version(program: Program, caplog) -> None:
    old, other = await program.add(dedupe=rota.replace_key("k")), await program.add()
    await program.drain()
    new = await program.add(path="worse", dedupe=rota.replace_key("k"))
    await program.drain()

    assert await program.jobs.retry(task="load") == JobChanges([new, other], {old: "needs_choice"})
    assert "needs a choice" in caplog.text
    await program.app.cancel(new)
    assert await program.jobs.retry(ids=[old]) == JobChanges([old], {})
