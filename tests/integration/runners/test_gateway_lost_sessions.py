"""When an engine is told that its session is lost, the job has ended, and both say why. The gateways are real."""

import asyncio

import pytest

from rota.runners.gateway.core import events, op_gate, ops
from tests.integration.runners.gateways import WAIT_S, Engine, LateReplica, connected, gateway, pair

pytestmark = pytest.mark.ci


@pytest.fixture
async def replica(migrated_dsn):
    async with gateway(migrated_dsn) as started:
        yield started


@pytest.fixture
async def engine(replica):
    async with Engine(replica) as made:
        yield made


@pytest.fixture
async def device(replica, engine):
    return await pair(replica, engine)


@pytest.mark.matrix
@pytest.mark.parametrize("one_shot", [False, True])
@pytest.mark.parametrize("elsewhere", [False, True])
async def test_a_second_machine_with_the_same_key_ends_the_first_ones_job(
    migrated_dsn, replica, engine, elsewhere, one_shot
):
    device = await pair(replica, engine)
    job = await engine.create(oneShot=one_shot)
    async with gateway(migrated_dsn) as other, connected(replica, device.auth()) as first:
        await first.take()
        session = (await engine.until(job, "Running"))["sessionId"]
        waiting = asyncio.create_task(engine.op(session, "stat", {"path": "a"}))
        await first.receive("op.request")
        async with connected(other if elsewhere else replica, device.auth()) as second:
            await second.send("heartbeat", {"freeSlots": 0, "running": []})
            assert (await first.closed())[0] == 4409
            status, lost = await asyncio.wait_for(waiting, WAIT_S)
            ended = await engine.until(job, "Queued" if one_shot else "Expired")
    assert (status, lost["code"]) == (410, "session_lost")
    if not one_shot:
        assert "reconnected without this session" in lost["reason"]
        assert "reconnected without this session" in ended["error"]["message"]


async def test_a_hello_ends_the_job_that_it_omits_after_its_replica_has_gone(migrated_dsn, replica, engine, device):
    job = await engine.create()
    async with gateway(migrated_dsn) as gone, connected(gone, device.auth()) as runner:
        await runner.take()
        await engine.until(job, "Running")
    async with connected(replica, device.auth()):
        assert "reconnected without this session" in (await engine.until(job, "Expired"))["error"]["message"]


async def test_a_lease_that_is_newer_than_a_connection_does_not_count_as_omitted(replica, engine, device):
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        await runner.take()
        await engine.until(job, "Running")
    store = replica.driver.store
    assert await store.accepted_leases({device.device_id: 3600.0, "another": 0.0}) == {}
    (lease,) = (await store.accepted_leases({device.device_id: 0.0}))[device.device_id]
    assert (str(lease.job_id), lease.epoch) == (job["jobId"], 1)


async def test_an_offer_that_times_out_keeps_a_job_that_was_resumed_elsewhere(migrated_dsn, replica, engine, device):
    """The first replica has received neither the accept nor the notification of the move."""
    job = await engine.create()
    async with gateway(migrated_dsn, of=LateReplica) as late:
        async with connected(late, device.auth()) as runner:
            await runner.send("ready", {"freeSlots": 1})
            await runner.receive("assign")
        async with connected(replica, device.auth(), running=[{"jobId": job["jobId"], "leaseEpoch": 1}]):
            await engine.until(job, "Running")
            late.driver._execute(events.Release(events.Lease(job["jobId"], 1), device.device_id, "no answer"))
            await late.driver.stop()  # waits for the write
            assert (await engine.job(job))["state"] == "Running"


async def test_a_410_for_a_disconnected_runner_ends_the_job(replica, engine, device, monkeypatch):
    monkeypatch.setattr(ops, "RECONNECT_WAIT_S", 0.05)
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        assign = await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
    async with asyncio.timeout(WAIT_S):
        while replica.driver.gateway.registry.connections:
            await asyncio.sleep(0.01)
    status, lost = await engine.op(session, "stat", {"path": "a"})
    assert (status, lost["reason"]) == (410, "its runner is not connected")
    assert (await engine.job(job))["state"] == "Expired"
    async with connected(replica, device.auth(), running=[{"jobId": assign["jobId"], "leaseEpoch": 1}]) as back:
        assert back.seen[0]["payload"]["resumed"] == []


async def test_an_unanswered_op_ends_the_session(replica, engine, device, monkeypatch):
    monkeypatch.setattr(op_gate, "OP_MARGIN_S", 0.0)
    monkeypatch.setattr(op_gate, "LATE_ANSWER_S", 0.1)
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
        await engine.op(session, "stat", {"path": "a"}, opId="op-1", timeoutSec=1)
        await runner.receive("cancel")
        ended = await engine.until(job, "Expired")
        status, lost = await engine.op(session, "stat", {"path": "a"}, opId="op-1")
    assert status == 410
    assert "did not answer the stat op op-1 within 1 s" in lost["reason"]
    assert "did not answer the stat op op-1 within 1 s" in ended["error"]["message"]


async def test_a_410_waits_for_the_write_that_ends_the_job(replica, engine, device, monkeypatch):
    store = replica.driver.store
    end = store.end

    async def slow_end(*args, **options):
        await asyncio.sleep(0.3)
        return await end(*args, **options)

    monkeypatch.setattr(store, "end", slow_end)
    monkeypatch.setattr("rota.runners.gateway.io.driver.END_WRITE_WAIT_S", WAIT_S)
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        assign = await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
        waiting = asyncio.create_task(engine.op(session, "stat", {"path": "a"}))
        await runner.receive("op.request")
        await runner.of_job("fail", assign, code="disk_full", message="m", retryable=True, **{"class": "runner"})
        status, lost = await waiting
        assert (await engine.job(job))["state"] == "Failed"
    assert (status, lost["reason"]) == (410, "the job failed with disk_full")
