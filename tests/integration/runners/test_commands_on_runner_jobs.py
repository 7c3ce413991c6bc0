"""`rota jobs retry` and `rota jobs cancel` on runner jobs."""

import asyncio
from uuid import UUID

import asyncpg
import pytest

from rota.model.ids import Holder
from rota.model.lease import Lease
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, State
from rota.runners.gateway.io.store import JobOutcome
from tests.integration.programs import run_rota
from tests.integration.runners.gateways import Engine, connected, gateway, pair
from tests.integration.runners.test_runner_why import run_json
from tests.integration.worker.test_worker import made_bench, until

pytestmark = pytest.mark.ci


async def ended(replica, engine, outcome: str) -> UUID:
    """Creates a runner job that runs and then ends with this outcome."""
    device = await pair(replica, engine)
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        await runner.take()
        await engine.until(job, "Running")
        job_id = UUID(job["jobId"])
        assert await replica.driver.store.end([JobOutcome(Lease(job_id, 1), outcome)])
    return job_id


@pytest.mark.matrix
@pytest.mark.parametrize("outcome", ["done", "failed", "cancelled", "expired"])
async def test_an_ended_runner_job_is_not_retried(migrated_dsn: str, outcome: str) -> None:
    async with gateway(migrated_dsn) as replica, Engine(replica) as engine, made_bench(migrated_dsn) as bench:
        job_id = await ended(replica, engine, outcome)
        (answer,) = await run_json(migrated_dsn, "jobs", "retry", str(job_id))
        assert answer["outcome"] == "runner" and "one terminal state" in answer["reason"]
        assert (await bench.row(job_id)).state == outcome


async def test_a_retry_of_all_failed_jobs_skips_those_of_runners(migrated_dsn: str, tmp_path) -> None:
    async def rota_jobs_retry(*args: str):
        environ = {"ROTA_DSN": migrated_dsn}
        return await asyncio.to_thread(run_rota, ["jobs", "retry", *args], folder=tmp_path, environ=environ)

    async with gateway(migrated_dsn) as replica, Engine(replica) as engine, made_bench(migrated_dsn) as bench:
        job_id = await ended(replica, engine, "failed")
        await bench.store.enqueue(NewJob("mail"))
        (mail,) = await bench.store.claim([ClaimRequest("mail", 1, 300.0, 1)], holder=Holder("here:1:aa"))
        await bench.store.finish([Finish(mail.lease, Outcome.FAILED)])

        answer = await run_json(migrated_dsn, "jobs", "retry", "--failed", "--yes")
        assert (answer["failed"], answer["queued"]) == ({"mail": 1}, 1)
        assert [(item["kind"], item["count"]) for item in answer["skipped"]] == [("video.compile", 1)]

        by_filter = await rota_jobs_retry("--failed", "--task", "video.compile", "--since", "1h", "--yes")
        assert "video.compile: 1 skipped: a runner job has one terminal state" in by_filter.out
        by_id = await rota_jobs_retry(str(job_id))
        assert by_id.status == 1 and "was not retried: a runner job has one terminal state" in by_id.out
        assert (await bench.row(job_id)).state is State.FAILED


async def test_a_cancel_notifies_the_gateways_at_once(migrated_dsn: str) -> None:
    notifications = []
    listener = await asyncpg.connect(migrated_dsn)
    await listener.add_listener("rota_runners", lambda *notice: notifications.append(notice[-1]))
    async with gateway(migrated_dsn) as replica, Engine(replica) as engine:
        device = await pair(replica, engine)
        running = await engine.create()
        async with connected(replica, device.auth()) as runner:
            await runner.take()
            await engine.until(running, "Running")
            queued = await engine.create(target="CloudPool")
            await run_json(migrated_dsn, "jobs", "cancel", running["jobId"], queued["jobId"])
            wanted = {f"cancel:{running['jobId']}", f"ended:{queued['jobId']}"}
            await until(lambda: wanted <= set(notifications), what="the gateways are told")
            await runner.receive("cancel")
            await engine.until(queued, "Cancelled")
    await listener.close()
