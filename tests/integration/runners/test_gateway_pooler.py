"""Gateways and workers behind a real PgBouncer in transaction mode, with and without a direct address for LISTEN."""

import asyncio
import contextlib
from dataclasses import replace
from random import Random

import pytest

import rota
from rota.io.postgres import listener as listeners
from rota.io.postgres.database import Target
from rota.runners.gateway.io import waiters
from rota.runners.gateway.io.main import Replica
from rota.settings import Settings
from tests.integration.runners.gateways import KEY, NO_POLLING, TOKEN, WAIT_S, Engine, connected, pair
from tests.poolers import pgbouncer

pytestmark = pytest.mark.ci

ONLY_WITHOUT_LISTEN = replace(NO_POLLING, poll_s=0.1, fast_poll_s=0.05)


@pytest.fixture
def pooled(migrated_dsn, tmp_path, monkeypatch):
    monkeypatch.setattr(waiters, "POLL_S", 3600)
    with pgbouncer(migrated_dsn, tmp_path / "pooler", connections=3) as dsn:
        yield dsn


@contextlib.asynccontextmanager
async def gateway(dsn, name, *, pace=ONLY_WITHOUT_LISTEN, listen_dsn=None):
    settings = Settings(gateway_port=0, gateway_token=TOKEN, gateway_key=KEY)
    replica = Replica(settings, Target(dsn, pooler="transaction", listen_dsn=listen_dsn), instance=name, pace=pace)
    await replica.start()
    try:
        yield replica
    finally:
        await replica.stop()


async def until(condition):
    async with asyncio.timeout(WAIT_S):
        while not condition():
            await asyncio.sleep(0.01)


async def waiting(replica, engine, job, state):
    """Starts a long poll that must be woken before its time is up."""
    path = f"/internal/v1/jobs/{job['jobId']}?wait=60s&until={state}"
    task = asyncio.create_task(asyncio.wait_for(engine.request("GET", path), 50))
    await until(replica._waiters.job_ids)
    return task


@pytest.mark.matrix
@pytest.mark.parametrize("address", ["none", "direct", "unreachable"])
async def test_sessions_open_and_end_and_devices_are_revoked(pooled, migrated_dsn, tmp_path, address):
    options = {
        "none": {},
        "direct": {"listen_dsn": migrated_dsn, "pace": replace(NO_POLLING, fast_poll_s=3600)},
        "unreachable": {"listen_dsn": f"postgresql:///none?host={tmp_path}"},
    }[address]
    async with gateway(pooled, "one", **options) as replica, Engine(replica) as engine:
        if address == "direct":
            await until(lambda: not replica._not_listening.is_set())
        device = await pair(replica, engine)
        async with connected(replica, device.auth()) as runner:
            await runner.send("ready", {"freeSlots": 1})
            job = await engine.create()
            running = await waiting(replica, engine, job, "running")
            await runner.accept()
            assert (await running)[1]["state"] == "Running"

            ended = await waiting(replica, engine, job, "ended")
            await engine.request("POST", f"/internal/v1/jobs/{job['jobId']}/verdict", json={})
            assert (await ended)[1]["state"] == "Failed"
            assert (await runner.receive("cancel"))["payload"]["reason"] == "execution_ended"

            await replica.driver.devices.revoke(device.device_id)
            assert (await runner.closed())[0] == 4401


async def test_a_runner_that_moves_to_another_gateway_is_dropped_by_the_first(pooled):
    async with gateway(pooled, "one") as one, gateway(pooled, "two") as two, Engine(one) as engine:
        device, job = await pair(one, engine), await engine.create()
        async with connected(one, device.auth()) as old:
            assign = await old.take()
            session_id = (await engine.until(job, "Running"))["sessionId"]
            op = asyncio.create_task(engine.op(session_id, "stat", {"path": "a"}))
            await old.receive("op.request")
            await until(lambda: one.driver.audit_ids)
            held = [{"jobId": job["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]}]
            async with connected(two, device.auth(), running=held) as new:
                assert (await old.closed())[0] == 4409
                await new.answer(assign, {"exists": False})
                assert (await op)[1]["result"] == {"exists": False}
                assert not one.driver.gateway.jobs


async def test_a_listen_address_that_delivers_nothing_is_reported(pooled, monkeypatch):
    monkeypatch.setattr(listeners, "CONNECT_TIMEOUT_S", 1.0)
    errors = []
    monkeypatch.setattr(listeners, "log", type("Log", (), {"warning": lambda _, error: errors.append(error)}))
    listener = listeners.Listener(
        Target(pooled, pooler="transaction", listen_dsn=pooled),
        on_payload=print,
        connected=lambda: errors.append("connected"),
        random=Random(0),
    )
    task = asyncio.create_task(listener.run())
    await until(lambda: any("ROTA_LISTEN_DSN must name" in error or error == "connected" for error in errors))
    task.cancel()
    await asyncio.wait([task])
    assert "connected" not in errors


async def test_a_worker_is_woken_through_the_direct_address(pooled, migrated_dsn):
    async with rota.App(settings=Settings(dsn=pooled, pooler="transaction", listen_dsn=migrated_dsn)) as app:

        @app.job
        async def nothing():
            pass

        worker, woken = app.worker(), []
        worker._on_notification = woken.append
        working = asyncio.create_task(worker.run())
        try:
            async with asyncio.timeout(WAIT_S):
                while not woken:  # only an idle worker is notified
                    await app.enqueue(nothing)
                    await asyncio.sleep(0.2)
        finally:
            worker.stop()
            await working
        assert woken[0].endswith("nothing")
