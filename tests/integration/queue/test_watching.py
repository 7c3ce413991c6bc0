"""`app.watch` yields each change of a job, and FastAPI describes what it sends."""

import asyncio
import json
import uuid
from dataclasses import dataclass

import fastapi
import httpx
import psycopg
import pytest

import rota
from rota import State, testing
from rota.errors import DatabaseAway
from rota.io import waiting
from rota.io.postgres.statements import Statements
from rota.model.ids import Holder
from rota.queue.client.io import watching
from rota.queue.job import ClaimRequest
from tests.pages import ROOT, blocks_of
from tests.watching import all_of, all_of_sync, bounded


@dataclass
class Total:
    cents: int


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(watching, "PAUSE_MIN_S", 0.002)
    monkeypatch.setattr(watching, "PAUSE_MAX_S", 0.002)


class Queries:
    """Records the jobs of each query for changes. While `error` is set, the query raises it."""

    def __init__(self):
        self.asked = []
        self.error = None

    async def pass_by(self):
        """Returns once a whole query has begun and ended."""
        enough = len(self.asked) + 2
        while len(self.asked) < enough:
            await asyncio.sleep(0.001)


@pytest.fixture
def queries(monkeypatch):
    found, fetch = Queries(), Statements.fetch

    async def recording(self, name, *args, **options):
        if name == "changed.sql":
            found.asked.append(args[0])
            if found.error:
                raise found.error
        return await fetch(self, name, *args, **options)

    monkeypatch.setattr(Statements, "fetch", recording)
    return found


@pytest.fixture
async def app(migrated_dsn):
    async with rota.App(dsn=migrated_dsn) as app:
        yield app


@pytest.fixture
def sql(migrated_dsn):
    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        yield conn.execute


def next_of(statuses):
    return asyncio.ensure_future(anext(statuses))


@bounded
async def test_it_follows_a_job_through_its_waits_to_the_result(program):
    app, start = program

    @app.task
    async def approve() -> Total:
        await rota.current().wait("first")
        await rota.current().wait("second")
        return Total(5)

    drain = start()
    job = await approve.aenqueue()
    statuses = app.watch(job)
    assert await anext(statuses) == await app.status(job)
    await drain()
    assert (await anext(statuses)).waiting_for == "signal first"
    await app.signal(job, "first")
    await drain()
    assert (await anext(statuses)).waiting_for == "signal second", "a whole run has passed between two queries"
    await app.signal(job, "second")
    await drain()
    (last,) = await all_of(statuses)
    assert (last, last.result) == (await app.status(job), Total(5))
    assert await all_of_sync(lambda: app.sync.watch(str(job.id))) == [last]
    with pytest.raises(rota.JobNotFound):
        await anext(app.watch("00000000-0000-7000-8000-000000000000"))


@bounded
async def test_it_yields_for_the_state_and_for_the_progress_but_not_for_a_heartbeat(app, sql, queries):
    job = await app.enqueue("work")
    statuses = app.watch(job)
    assert (await anext(statuses)).state is State.QUEUED
    await (await app._store()).claim([ClaimRequest("work", 1, 3600, 1)], holder=Holder("here:1:aa"))
    assert (await anext(statuses)).state is State.RUNNING
    for fraction in (0.25, 0.5):
        following = next_of(statuses)
        sql("UPDATE rota.open_jobs SET heartbeat_at = now()")
        await queries.pass_by()
        assert not following.done()
        sql("UPDATE rota.open_jobs SET progress = %s", [json.dumps({"fraction": fraction})])
        assert (await following).progress == {"fraction": fraction}
    for fraction in (0.6, 0.7):
        sql("UPDATE rota.open_jobs SET progress = %s", [json.dumps({"fraction": fraction})])
    assert (await anext(statuses)).progress == {"fraction": 0.7}, "a slow reader gets no backlog"
    sql("DELETE FROM rota.open_jobs")
    with pytest.raises(rota.JobNotFound):
        await anext(statuses)


@bounded
async def test_all_watchers_share_a_query_which_outlasts_an_outage_and_ends_with_them(app, queries):
    jobs = await app.enqueue_many([app.new("work") for _ in range(20)])
    loops = [app.watch(job) for job in jobs + jobs]
    firsts = await asyncio.gather(*map(anext, loops))
    assert [status.id for status in firsts] == [job.id for job in jobs + jobs]
    events = []
    with waiting.listening(lambda _job, _wait, event, _call: events.append(event)):
        following = list(map(next_of, loops))
        await queries.pass_by()
    assert events == ["blocked"] * 40, "a task that watches lends its slot"
    assert sorted(queries.asked[-1]) == [job.id for job in jobs]

    following[7].cancel()
    queries.error = DatabaseAway("The database is down.")
    await app.cancel(jobs[7])
    await queries.pass_by()
    queries.error = None
    assert ((await following[27]).id, (await following[27]).state) == (jobs[7].id, State.CANCELLED)
    assert sum(one.done() for one in following) == 2

    for one in following:
        one.cancel()
    poller = app._database_backend._watchers.get()._poller
    await poller._task
    assert not poller._waiters


@bounded
async def test_another_error_and_the_end_of_the_app_reach_the_watchers(app, queries):
    job = await app.enqueue("work")
    queries.error = rota.DatabaseError("Permission denied.")
    with pytest.raises(rota.DatabaseError, match="Permission"):
        await anext(app.watch(job))
    queries.error = None
    statuses = app.watch(job)
    await anext(statuses)
    following = next_of(statuses)
    await queries.pass_by()
    await app.stop()
    with pytest.raises(DatabaseAway, match="stopping"):
        await following
    with pytest.raises(rota.RotaError, match=r"async for status in app\.watch"):
        app.sync.watch(job)


@bounded
async def test_the_in_memory_queue_refuses_to_wait_for_nothing():
    app = rota.App()
    with testing.in_memory(app), pytest.raises(rota.ResultTimeout, match=r"queue\.drain"):
        await all_of(app.watch(await app.enqueue("work")))


@bounded
async def test_the_guide_sends_events_that_fit_the_openapi_schema():
    app, api = rota.App(), fastapi.FastAPI()
    (block,) = blocks_of(ROOT / "docs/guide/enqueueing.md", heading="## Watching a job")
    exec(block.text, {"api": api, "app": app, "rota": rota})

    @app.task
    def total() -> Total:
        rota.current().progress(1.0)
        return Total(5)

    @api.post("/jobs")
    async def start() -> rota.Enqueued[Total]:
        return await total.using(dedupe=rota.open_key("total")).aenqueue()

    @api.post("/batches")
    async def start_many() -> rota.EnqueuedBatch:
        return await app.enqueue_batch([total.new()])

    @api.get("/jobs")
    async def some() -> list[rota.JobStatus | None]:
        return [None, await app.status(added["id"])]

    async with httpx.AsyncClient(transport=httpx.ASGITransport(api), base_url="http://shop") as client:
        with testing.in_memory(app) as memory:
            await client.post("/jobs")
            added = (await client.post("/jobs")).json()
            await memory.drain()
            events = await client.get(f"/jobs/{added['id']}/events")
            assert (await client.get(f"/jobs/{uuid.uuid4()}/events")).status_code == 404
            listed = (await client.get("/jobs")).json()
    status = json.loads(events.text.removeprefix("data: "))
    assert listed == [None, status]
    assert status.items() >= {"state": "done", "result": {"cents": 5}, "progress": {"fraction": 1.0}}.items()
    schemas = api.openapi()["components"]["schemas"]
    assert schemas["Enqueued"]["required"] == list(added) == ["id", "created"]
    assert schemas["JobStatus"]["required"] == list(status)
    response = api.openapi()["paths"]["/jobs"]["post"]["responses"]["200"]
    assert response["content"]["application/json"]["schema"] == {"$ref": "#/components/schemas/Enqueued"}
