"""`watchdog_release` gives back the jobs of a worker that the watchdog has killed."""

import json
from dataclasses import asdict

import pytest

from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, JobFilter, NewJob, State
from rota.queue.limits import Chunking
from rota.worker.io.leases import watchdog_release

GONE, OTHER = Holder("gone:1:00000001"), Holder("other:2:00000002")


@pytest.mark.ci
async def test_only_the_killed_workers_innocent_jobs_are_given_back(any_migrated_dsn: str) -> None:
    target = Target(any_migrated_dsn)
    database = Database(target, size=1)
    store = Store(database)
    await store.enqueue_many([NewJob("work", "null") for _ in range(4)])
    request = ClaimRequest("work", 1, 60.0, 5)
    suspect, *innocent = [job.id for _ in range(3) for job in await store.claim([request], holder=GONE)]
    (kept,) = [job.id for job in await store.claim([request], holder=OTHER)]
    assert await watchdog_release.give_back(target, GONE, left=[suspect]) == len(innocent) == 2
    await store.sweep()
    rows = {row.id: row for row in await store.page(JobFilter(), limit=10)}
    assert [(rows[job].state, rows[job].tries) for job in innocent] == [(State.QUEUED, 0)] * 2
    assert [(rows[job].state, rows[job].tries) for job in (suspect, kept)] == [(State.LEASED, 1)] * 2
    await database.stop()


async def test_the_whole_chunk_of_a_suspect_is_left_to_the_sweep(migrated_dsn: str) -> None:
    target = Target(migrated_dsn)
    database = Database(target, size=1)
    store = Store(database)
    await store.enqueue_many([NewJob("work", "null") for _ in range(4)])
    request = ClaimRequest("work", 2, 60.0, 5, chunking=Chunking(2, 0.0))
    suspect, _ = (await store.claim_chunks(request, holder=GONE)).jobs
    assert await watchdog_release.give_back(target, GONE, left=[suspect.id]) == 2
    await store.sweep()
    leased = {row.id for row in await store.page(JobFilter(), limit=10) if row.state is State.LEASED}
    assert leased == {job.id for job in suspect._chunk}
    await database.stop()


def test_an_unavailable_database_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    config = {
        "target": asdict(Target("postgresql://127.0.0.1:1/none")),
        "holder": GONE,
        "suspects": ["00" * 15 + "01"],
        "apart": [],
        "log_format": None,
        "log_level": "info",
    }
    watchdog_release.main(json.loads(json.dumps(config)))
    (line,) = caplog.messages
    assert line.startswith("the other jobs of a killed worker could not be given back")
    assert "postgresql://127.0.0.1:1/none" in line
