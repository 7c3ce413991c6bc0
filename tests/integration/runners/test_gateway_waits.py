"""Long polls for a runner job are woken by notifications from any replica, without polling the database."""

import asyncio
import time
from collections.abc import AsyncIterator
from typing import Any

import pytest

from rota.runners.gateway.io import waiters
from rota.runners.gateway.io.main import Replica
from rota.runners.gateway.io.usage import UsageRecorder
from tests.integration.runners.gateways import NO_POLLING, WAIT_S, Engine, connected, gateway, pair


@pytest.fixture(autouse=True)
def _no_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiters, "POLL_S", 3600.0)


@pytest.fixture
async def replicas(migrated_dsn: str) -> AsyncIterator[tuple[Replica, Replica]]:
    async with gateway(migrated_dsn, pace=NO_POLLING) as one, gateway(migrated_dsn, pace=NO_POLLING) as two:
        yield one, two


async def waiting(replica: Replica, engine: Engine, job: dict[str, Any], **query: str) -> "asyncio.Task[Any]":
    """Starts a 60-second long poll, and returns its task once the gateway has registered it."""
    path = f"/internal/v1/jobs/{job['jobId']}"
    task = asyncio.create_task(engine.request("GET", path, params={"wait": "60s"} | query))
    async with asyncio.timeout(WAIT_S):
        while not replica._waiters._waiting:
            await asyncio.sleep(0.01)
    return task


@pytest.mark.ci
async def test_a_state_change_on_another_replica_wakes_a_wait(replicas: tuple[Replica, Replica]) -> None:
    one, two = replicas
    async with Engine(one) as engine, Engine(two) as other:
        device = await pair(one, engine)
        job = await engine.create()
        async with connected(one, device.auth()) as runner:
            accepted = await waiting(two, other, job, until="running")
            assign = await runner.take()
            status, found = await asyncio.wait_for(accepted, WAIT_S)
            assert (status, found["state"]) == (200, "Running") and found["sessionId"]
            ended = await waiting(two, other, job)
            await runner.of_job("complete", assign, outcome="succeeded")
            assert (await asyncio.wait_for(ended, WAIT_S))[1]["state"] == "Succeeded"
        # For an ended job, both kinds of wait return at once.
        for query in ({}, {"until": "running"}):
            path, params = f"/internal/v1/jobs/{job['jobId']}", {"wait": "60s"} | query
            assert (await asyncio.wait_for(other.request("GET", path, params=params), WAIT_S))[1][
                "state"
            ] == "Succeeded"


@pytest.mark.ci
async def test_a_cancel_wakes_a_wait_for_running(replicas: tuple[Replica, Replica]) -> None:
    one, two = replicas
    async with Engine(one) as engine, Engine(two) as other:
        job = await engine.create()
        wait_task = await waiting(one, engine, job, until="running")
        assert (await other.request("DELETE", f"/internal/v1/jobs/{job['jobId']}"))[0] == 200
        assert (await asyncio.wait_for(wait_task, WAIT_S))[1]["state"] == "Cancelled"


async def test_an_expired_wait_returns_the_job_and_until_is_validated(replicas: tuple[Replica, Replica]) -> None:
    one, _ = replicas
    async with Engine(one) as engine:
        job = await engine.create()
        began = time.monotonic()
        path = f"/internal/v1/jobs/{job['jobId']}"
        status, found = await engine.request("GET", path, params={"wait": "1", "until": "running"})
        assert (status, found["state"]) == (200, "Queued") and time.monotonic() - began >= 0.9
        assert (await engine.request("GET", path, params={"until": "soon"}))[1]["code"] == "invalid_until"


async def test_a_refused_output_fails_the_job_with_class_runner(replicas: tuple[Replica, Replica]) -> None:
    one, two = replicas
    async with Engine(one) as engine, Engine(two) as other:
        device = await pair(one, engine)
        job = await engine.create(spec={"requested": {"durationSec": 60}})
        verdict = f"/internal/v1/jobs/{job['jobId']}/verdict"
        assert (await engine.request("POST", verdict, json={}))[0] == 409  # the job has not started
        async with connected(one, device.auth()) as runner:
            await runner.take()
            running = await engine.until(job, "Running")
            op = asyncio.create_task(engine.op(running["sessionId"], "stat", {"path": "a"}))
            await runner.receive("op.request")
            # Send it to the other replica, as a load balancer might. The runner's replica is notified.
            status, failed = await other.request(
                "POST", verdict, json={"message": "The output lasts 3 s, and 60 were asked."}
            )
            assert (status, failed["state"]) == (200, "Failed")
            assert failed["error"] == {
                "class": "runner",
                "code": "verification_failed",
                "retryable": True,
                "message": "The output lasts 3 s, and 60 were asked.",
            }
            assert (await runner.receive("cancel"))["payload"]["reason"] == "execution_ended"
            assert (await asyncio.wait_for(op, WAIT_S))[0] == 410
            assert (await engine.op(running["sessionId"], "close"))[0] == 410  # closing cannot make it succeed
            # The verdict can be repeated, in case the response was lost.
            assert (await engine.request("POST", verdict, json={}))[0] == 200
        fetch = one.driver.store.database.fetch
        await UsageRecorder(one.driver.store.database).record()
        (record,) = await fetch("SELECT outcome, failure_class, credits FROM rota.usage_records")
        assert (record["outcome"], record["failure_class"]) == ("failed", "runner")
        (row,) = await fetch("SELECT state, last_error FROM rota.jobs")
        assert (row["state"], row["last_error"]) == ("failed", failed["error"]["message"])
        done = await engine.create(execution="another")
        async with connected(one, device.auth()) as runner:
            assign = await runner.take()
            await runner.of_job("complete", assign, outcome="succeeded")
            await engine.until(done, "Succeeded")
        status, problem = await engine.request("POST", f"/internal/v1/jobs/{done['jobId']}/verdict", json={})
        assert (status, problem["code"]) == (409, "job_not_running")
