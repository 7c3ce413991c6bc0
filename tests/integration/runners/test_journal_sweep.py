"""Which journals a sweep deletes, with a real database."""

import asyncio
import time
from dataclasses import replace
from uuid import uuid4

import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.objects.io.folder import FolderStore
from rota.runners.gateway.io.main import Pace
from rota.runners.journal.io import worker as worker_journals
from rota.runners.journal.io.journal import Journal, measure
from rota.runners.journal.io.sweep import JournalSweeper, open_jobs
from rota.runners.journal.keys import JournalKeys
from rota.runners.journal.marker import ABANDONED_AFTER_S
from rota.settings import Settings
from tests.integration.runners.gateways import gateway
from tests.workspace_rig import MemoryObjects, rig_in


@pytest.fixture
def store(tmp_path):
    return FolderStore(tmp_path / "objects", base_url=None)


@pytest.fixture
async def app(migrated_dsn, tmp_path):
    settings = Settings(dsn=migrated_dsn, objects=f"folder:{tmp_path / 'objects'}", poll_s=0.05)
    settings = replace(settings, gateway_url="http://gateway.invalid")
    async with rota.App(settings=settings) as made:
        yield made


async def journal_of(store, execution, database):
    queue = None if database is None else (await open_jobs(database, ())).queue
    keys, written = JournalKeys("a/project", str(execution)), MemoryObjects({})
    journal = Journal(written, keys, queue=queue)
    await journal.open()
    await journal.record_write("x", measure(b"1"), b"1")
    for key in sorted(written.data):  # the marker is last, so a running sweep sees the whole journal
        await store.write(key, written.data[key])
    return str(execution)


async def executions(store):
    return {key.split("/")[4 if key.startswith("projects/") else 2] async for key in store.keys("")}


async def until(condition):
    async with asyncio.timeout(60):
        while not await condition():
            await asyncio.sleep(0.02)


async def test_a_sweep_deletes_only_the_journals_of_its_own_ended_jobs_and_abandoned_ones(app, store, dsn):
    database, others = await app._database(), []
    for target, schema in ((dsn, "rota"), (app.settings.dsn, "other")):
        other_database = Database(Target(target, schema=schema))
        await other_database.fetch(f"CREATE SCHEMA {schema}")
        await other_database.fetch(f"CREATE TABLE {schema}.open_jobs (id uuid, state text, leased_by text)")
        await other_database.fetch(f"CREATE TABLE {schema}.sanitized_copy (id uuid)")
        others.append(await journal_of(store, uuid4(), other_database))
        await other_database.stop()
    queued = await journal_of(store, (await app.enqueue("render")).id, database)
    await app.cancel(await journal_of(store, (await app.enqueue("render")).id, database))
    await journal_of(store, uuid4(), database)  # a job that has been deleted
    no_job = await journal_of(store, "no job", None)

    await JournalSweeper(store, database).sweep()
    assert await executions(store) == {queued, no_job, *others}
    await JournalSweeper(store, database).sweep(now=time.time() + ABANDONED_AFTER_S)
    assert await executions(store) == {queued, *others}


async def test_a_block_that_continues_the_journal_of_an_ended_job_keeps_it(app, store):
    database = await app._database()
    execution = await journal_of(store, uuid4(), database)
    await Journal(store, JournalKeys("a/project", execution)).open()
    await JournalSweeper(store, database).sweep()
    assert await executions(store) == {execution}


async def test_a_sweep_deletes_nothing_outside_a_journal_whatever_its_marker_says(app, store):
    due = b'{"writer": "w", "iteration": "0", "queue": null, "entries": 99999999, "usedAt": 0, "ended": true}'
    kept = {
        "projects/p/film.mp4": b"film",
        "projects/p/agentFiles/sandbox-journal/e2/00000000.json": b"{}",
        "projects/p/agentFiles/sandbox-journal/damaged/00000000.json": b"{}",
        "workspace-journals/p/damaged": due[:-1],
        "workspace-journals/p": due,
        "workspace-journals/p/e2/x": due,
    }
    forged = {f"workspace-journals/p/{name}": due for name in ("e", "%2E.", "%2E", "..%2F..", "e2%2F")}
    for key, content in (kept | forged).items():
        await store.write(key, content)
    await JournalSweeper(store, await app._database()).sweep()
    assert {key async for key in store.keys("")} == set(kept)


async def test_only_a_few_workers_of_a_large_fleet_sweep(app, monkeypatch):
    database = await app._database()
    monkeypatch.setattr(worker_journals.random, "random", lambda: 0.99)
    for age, sweeps in (("1 hour", True), ("-1 hour", False)):
        await database.fetch(
            "INSERT INTO rota.servers SELECT $1 || n, 'host', n, '', '', '', '{}', '{}', '{}', false, now(), "
            "now() - $1::text::interval FROM generate_series(1, 10) AS n",
            age,
        )
        assert await worker_journals._should_sweep(database) is sweeps


async def test_a_role_without_privileges_identifies_the_same_queue(app):
    database, role = await app._database(), f"sweeper_{uuid4().hex}"
    expected = (await open_jobs(database, ())).queue
    async with database.acquire() as conn:
        await conn.execute(f"BEGIN; CREATE ROLE {role}; SET LOCAL ROLE {role}")
        assert expected.startswith(str(await conn.fetchval("SELECT system_identifier FROM pg_control_system()")))
        await conn.execute("ROLLBACK")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("sweeper", ["gateway", "worker"])
async def test_gateways_and_workers_sweep_periodically(app, store, monkeypatch, sweeper):
    async def is_swept():
        return not await executions(store)

    async def twice():
        for _ in range(2):
            await journal_of(store, uuid4(), await app._database())
            await until(is_swept)

    if sweeper == "gateway":
        async with gateway(app.settings.dsn, pace=Pace(tidy_s=0.5), objects=app.settings.objects):
            await twice()
    else:
        monkeypatch.setattr(worker_journals, "SWEEP_S", 0.5)
        app.job("unused")(lambda ctx: None)
        worker = app.worker()
        task = asyncio.create_task(worker.run())
        try:
            await twice()
        finally:
            worker.stop()
            await task


async def test_a_retry_gets_its_files_back_and_the_worker_deletes_the_journal_at_the_end(app, tmp_path, monkeypatch):
    monkeypatch.setattr(worker_journals, "SWEEP_S", 3600)
    monkeypatch.setattr(worker_journals, "POLL_S", 0.01)
    async with rig_in(tmp_path) as rig:
        process = rig.process()
        app.use_sessions(process.engine)
        monkeypatch.setattr("rota.app.worker_setup.journal_store_of", lambda _: process.objects)

        @app.job(max_tries=2, retry=rota.Fixed(0.3))
        async def edit(ctx: rota.Context) -> str:
            async with ctx.workspace() as ws:
                if ctx.job.tries == 1:
                    await ws.write("x", "first try")
                    raise RuntimeError("try again")
                return (await ws.read("x")).decode()

        async def is_deleted():
            return not rig.data

        worker = app.worker()
        task = asyncio.create_task(worker.run())
        try:
            assert await app.result(await app.enqueue(edit), timeout_s=60) == "first try"
            await until(is_deleted)
        finally:
            worker.stop()
            await task
