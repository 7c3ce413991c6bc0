"""No statement loses a column of a job. The columns and the statements are found, not listed."""

import asyncio
import re
import time
from types import SimpleNamespace
from uuid import uuid4

import pytest
from msgspec import structs

from rota.io.postgres.database import Database, Target
from rota.io.postgres.statements import Statements
from rota.model.stored_options import CHECKS
from rota.queue.client.io import bulk
from rota.queue.client.io.bulk import COPY_JOBS_MIN, copy_on
from rota.queue.conditions import Conditions
from rota.queue.io.rows import job_from_row
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, JobFilter, NewJob, forever_key
from rota.queue.limits import Limits
from rota.queue.new_job import build_job
from rota.queue.steps import Spawn
from tests.integration.queue.job_paths import ENDINGS, HOLDER, ONLY_OPEN, PATHS, RETRIES, follow, stored_row
from tests.pages import SOURCE

GIVEN = {name: check.type(number) for number, (name, check) in enumerate(CHECKS.items(), 60)}
JOB = build_job("work", {"a": 1}, "trace", tenant="acme", **GIVEN)


@pytest.fixture
async def store(any_migrated_dsn):
    database = Database(Target(any_migrated_dsn))
    yield Store(database)
    await database.stop()


async def test_every_column_survives_every_path(store):
    # finish_each has a statement of its own for jobs without a batch.
    for batch_id in (None, uuid4()):
        for path in PATHS:
            job = structs.replace(JOB, dedupe=forever_key(str(uuid4())), parent_id=uuid4(), batch_id=batch_id)
            job = structs.replace(job, _tenant_from=uuid4(), _baggage="a=b", _payload_notes="{}")
            added = await store.enqueue(structs.replace(job, conditions=Conditions("q", None, 60, "a", "b", 2, 3, 4)))
            await follow(store, added.id, path)
    unset = {name for name, value in (await stored_row(store, added.id)).items() if value is None}
    assert unset <= ONLY_OPEN, "give each new column a value, or its loss would go unnoticed"


async def test_the_paths_cover_everything_that_moves_a_job(store):
    texts = [(path.name, path.read_text()) for path in SOURCE.glob("**/io/sql/**/*.sql")]
    texts += await store.database.fetch("SELECT proname, prosrc FROM pg_proc WHERE pronamespace = 'rota'::regnamespace")

    def having(pattern):
        return {name for name, text in texts if re.search(pattern, text)}

    # The triggers of schedules have no list of columns: they copy the whole row by name.
    writers = having(r"INSERT INTO \S+\.ended_jobs") - {"withdraw_scheduled_run", "take_over_pass"}
    assert writers == {ending.writer for ending in ENDINGS.values()}
    assert having(r"INSERT INTO \S+\.open_jobs") & having(r"DELETE FROM \S+\.ended_jobs") == set(RETRIES.values())


@pytest.mark.ci
async def test_the_stored_options_reach_every_claim_and_list(store):
    await store.enqueue_many([NewJob("work", timeout_s=JOB.timeout_s)] * 4)
    first = await store.enqueue(JOB)
    await store.enqueue_many([JOB, JOB])
    await store.enqueue(structs.replace(JOB, after=(first.id,)))
    async with store.database.transaction() as conn:
        await copy_on(conn, [JOB] * COPY_JOBS_MIN, schema="rota")
        await store.begin_batch(uuid4(), jobs=0, then=JOB, conn=conn)
    await store.close_batches()
    claimed = [
        *await store.claim([ClaimRequest("work", 1, 60, 3)], holder=HOLDER),
        *await store.claim([ClaimRequest("work", 1, 60, 3, prefetch=1)], holder=HOLDER),
        *await store.claim_turns([ClaimRequest("work", 1, 60, 3, limits=Limits(fleet=9))], holder=HOLDER),
    ]
    await store.steps.write([Spawn(claimed[0].lease, "child", 0, JOB)])
    listed = await store.page(JobFilter(tenant="acme"), limit=100)
    searched = await Statements(store.database, "rota.queue.monitor.io.sql").fetch("listed.sql", [first.id], None)
    assert (len(claimed), len(listed), len(searched)) == (4, COPY_JOBS_MIN + 6, 1)
    assert {job.timeout_s for job in claimed} == {JOB.timeout_s}
    for job in (*listed, *map(job_from_row, searched)):
        assert {name: getattr(job, name) for name in GIVEN} == GIVEN


@pytest.mark.parametrize("count", [1, COPY_JOBS_MIN])
async def test_the_insert_stores_every_option(store, count):
    job = structs.replace(JOB, _tenant_from=uuid4())
    async with store.database.transaction() as conn:
        await copy_on(conn, [job] * count, schema="rota")
        writes = "SELECT n_tup_ins, n_tup_upd FROM pg_stat_xact_user_tables WHERE relname = 'open_jobs'"
        assert tuple(await conn.fetchrow(writes)) == (count, 0)


@pytest.mark.parametrize("hours", [-1, 1])
async def test_copy_keeps_the_order_of_a_key_if_the_producers_clock_is_wrong(store, monkeypatch, hours):
    monkeypatch.setattr(bulk, "time", SimpleNamespace(time_ns=lambda: time.time_ns() + hours * 3600 * 10**9))
    assert bulk._plan([JOB]) is not None
    async with store.database.transaction() as conn:
        ids = [one.id for count in (1, COPY_JOBS_MIN, 1) for one in await copy_on(conn, [JOB] * count, schema="rota")]
    assert ids == sorted(ids)


@pytest.mark.parametrize("count", [1, COPY_JOBS_MIN])
async def test_a_job_with_a_queue_notifies_although_its_kind_is_muted(store, count):
    notified = asyncio.Queue()

    def listener(conn, pid, channel, kind):
        notified.put_nowait(kind)

    async with store.database.acquire() as conn:
        await conn.execute("INSERT INTO rota.waiting VALUES ('a', '{work}', 'infinity', '{work}', 'infinity')")
        await conn.add_listener("rota_wake", listener)
        await copy_on(conn, [JOB] * count, schema="rota")
        await conn.execute("NOTIFY rota_wake, 'end'")
        first = await notified.get()
        await conn.remove_listener("rota_wake", listener)
    assert "work" in first
