"""An enqueue that is too large for one statement takes several, and is still atomic."""

import asyncio
import uuid

import psycopg
import pytest

import rota
from rota.queue.io import rows
from rota.worker.io.execution.ctx import context

TEXT = "x" * 1000


@pytest.fixture(autouse=True)
def small_statements(monkeypatch):
    monkeypatch.setattr(rows, "STATEMENT_CHARS_MAX", 70_000)


def test_the_parts_keep_the_order_of_the_jobs():
    jobs = [rota.App().new("work", [number, TEXT * (100 if number == 7 else 1)]) for number in range(100)]
    parts = rows.in_statements(jobs)
    assert [job for part in parts for job in part] == jobs and [jobs[7]] in parts


@pytest.mark.parametrize("way", ["enqueue_many", "enqueue_batch"])
@pytest.mark.parametrize("driver", ["pool", "psycopg"])
async def test_all_jobs_are_added_or_none(migrated_dsn, psql, way, driver):
    async with rota.App(dsn=migrated_dsn) as app:
        with psycopg.connect(migrated_dsn, autocommit=True) as conn:

            async def add(jobs):
                if driver == "pool":
                    return await getattr(app, way)(jobs)
                return await asyncio.to_thread(getattr(app.sync, way), jobs, conn=conn)

            jobs = [app.new("work", [number, TEXT]) for number in range(200)]
            with pytest.raises(rota.EnqueueError, match="does not exist"):
                await add([*jobs, app.new("work", after=[uuid.uuid4()])])
            added = await add(jobs)
    ids = [str(job.id) for job in getattr(added, "jobs", added)]
    assert psql(migrated_dsn, "SELECT id FROM rota.jobs ORDER BY payload -> 0").split() == ids == sorted(ids)


async def test_follow_ups_have_a_size_limit(program, monkeypatch):
    monkeypatch.setattr(context, "FOLLOW_UPS_BYTES_MAX", 100_000)
    (app, start), calls = program, []

    @app.task
    async def work(text: str) -> None:
        calls.append(text)

    @app.task
    async def fan_out() -> None:
        ctx = rota.current()
        ctx.enqueue(work.new(TEXT * 45))
        ctx.enqueue(work.new(TEXT * 45))
        with pytest.raises(rota.EnqueueError, match="over 128 MiB of payloads"):
            ctx.enqueue(work.new(TEXT * 45))

    drain = start()
    await fan_out.aenqueue()
    await drain()
    assert len(calls) == 2


async def test_a_follow_up_that_cannot_be_merged_fails_its_job_with_the_cause(program):
    (app, start), sizes = program, []

    @app.task
    async def work(texts: list[str]) -> None:
        sizes.append(len(texts))

    large = work.using(dedupe=rota.merge_key("k")).new([TEXT * 9000])

    @app.task
    async def follow() -> None:
        ctx = rota.current()
        ctx.enqueue(large)
        ctx.enqueue(large)

    drain = start()
    job = await follow.aenqueue()
    await drain()
    assert "cannot be merged" in (await app.status(job)).error and not sizes
