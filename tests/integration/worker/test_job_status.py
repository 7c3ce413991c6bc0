"""`app.status` reports a job's state, progress and result, in the same way on PostgreSQL and in memory."""

from dataclasses import dataclass
from uuid import UUID

import pytest

import rota
from rota.testing import drain, in_memory


@dataclass
class Receipt:
    total: int


async def charge(total: int) -> Receipt:
    rota.current().progress(0.5, "charging", step=2)
    if rota.current().job.tries == 1:
        raise ConnectionError("no answer")
    return Receipt(total)


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn).override(poll_s=0.1)
    app.task(charge, retry=rota.Fixed(3600))
    return app


@pytest.fixture(params=["postgres", "memory"])
async def run_jobs(request, app):
    if request.param == "memory":
        with in_memory(app) as queue:
            yield queue.drain
    else:
        async with app:
            yield lambda: drain(app)


@pytest.mark.ci
@pytest.mark.matrix
async def test_the_status_follows_a_job_through_a_retry_to_its_result(app, run_jobs):
    job = await app.enqueue("charge", {"total": 7}, tenant="acme")
    new = await app.status(job)
    assert (new.id, new.kind, new.tenant, new.state, new.tries) == (job.id, "charge", "acme", "queued", 0)
    assert (new.progress, new.result, new.error, new.ended) == ({}, None, None, False)

    await run_jobs()
    waiting = await app.status(str(job.id))
    assert (waiting.state, waiting.tries, waiting.finished_at, waiting.ended) == ("queued", 1, None, False)
    assert waiting.progress == {"fraction": 0.5, "text": "charging", "step": 2}
    assert "ConnectionError: no answer" in waiting.error
    assert (waiting.run_after - waiting.created_at).total_seconds() >= 3600

    await app.move(job.id, delay_s=0)
    await run_jobs()
    done = await app.status(job.id)
    assert (done.state, done.tries, done.result, done.error, done.ended) == ("done", 2, Receipt(7), None, True)
    assert done.finished_at >= done.created_at


@pytest.mark.usefixtures("run_jobs")
async def test_a_cancelled_job_has_its_reason_and_an_unknown_one_raises(app):
    job = await app.enqueue("export")
    await app.cancel(job, reason="not needed")
    status = await app.status(job)
    assert (status.state, status.ended) == ("cancelled", True)
    assert "not needed" in status.error
    for unknown in (UUID(int=7), "seven"):
        with pytest.raises(rota.JobNotFound, match=str(unknown)):
            await app.status(unknown)
