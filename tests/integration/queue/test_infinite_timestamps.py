"""Times outside Python's range, set with SQL, must not break any worker or command.

`UPDATE rota.open_jobs SET run_after = 'infinity'` parks a job, and '-infinity' makes it due. An enqueue rejects both.
"""

import json
from pathlib import Path

import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, JobFilter, NewJob, State
from rota.queue.limits import Limits
from rota.queue.monitor.io.queries import MonitorQueries
from tests.integration.programs import run_rota
from tests.integration.worker.test_worker import Bench, bench, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]

HOLDER = Holder("here:1:aa")
OUT_OF_RANGE = ["-infinity", "0044-03-15 12:00+00 BC", "infinity", "20000-01-01 00:00+00"]


async def set_run_after(database: Database, job_id: rota.JobId, value: str) -> None:
    await database.fetch("UPDATE rota.open_jobs SET run_after = $2::text::timestamptz WHERE id = $1", job_id, value)


@pytest.mark.parametrize("value", OUT_OF_RANGE)
async def test_statements_handle_an_out_of_range_time(any_migrated_dsn: str, value: str) -> None:
    database = Database(Target(any_migrated_dsn), size=2)
    store, due = Store(database), value in OUT_OF_RANGE[:2]
    try:
        for limits in (Limits(), Limits(fleet=9)):
            job_id = (await store.enqueue(NewJob("odd"))).id
            await set_run_after(database, job_id, value)
            seen = await store.poll(["odd"], holder=HOLDER)
            assert seen.next_due_s is not None and (seen.next_due_s < 0) is due
            (row,) = await store.page(JobFilter(states=(State.QUEUED,)), limit=9)
            assert row.id == job_id and (row.run_after < row.now) is due
            assert [orphan.kind for orphan in await store.orphan_kinds()] == (["odd"] if due else [])
            counts = {count.state: count for count in await MonitorQueries(database).counts(ended=False)}
            assert (counts[State.QUEUED].oldest_due_s is not None) is due
            claim = store.claim_turns if limits else store.claim
            claimed = await claim([ClaimRequest("odd", 9, 60.0, 3, limits=limits)], holder=HOLDER)
            assert [job.id for job in claimed] == ([job_id] if due else [])
            await database.fetch("DELETE FROM rota.open_jobs")
    finally:
        await database.stop()


async def test_other_jobs_still_run(bench: Bench) -> None:
    @bench.app.job(limit=3)
    async def work(ctx: rota.Context) -> None:
        bench.ran.append(str(ctx.job.id))

    parked, first, other = [(await bench.app.enqueue("work", {})).id for _ in range(3)]
    for job_id, value in ((parked, "infinity"), (first, "-infinity")):
        await set_run_after(bench.store.database, job_id, value)
    async with working(bench.app):
        for job_id in (first, other):
            assert (await bench.ends(job_id)).state is State.DONE
    assert (await bench.row(parked)).state is State.QUEUED and len(bench.ran) == 2


@pytest.mark.soak
async def test_commands_show_the_job(tmp_path: Path, migrated_dsn: str) -> None:
    database = Database(Target(migrated_dsn), size=1)
    job_id = (await Store(database).enqueue(NewJob("odd"))).id
    for value in OUT_OF_RANGE:
        await set_run_after(database, job_id, value)
        for command in (["list"], ["show", str(job_id)], ["why", str(job_id)]):
            for options in ([], ["--json"]):
                done = run_rota(["jobs", *command, *options], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
                assert done.status == 0 and not done.err, (value, command, done)
                assert not options or json.loads(done.out)
    await database.stop()
