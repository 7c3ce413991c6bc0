"""Revoked runners and disabled organisations are disconnected by notification, or by polling if that is lost."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from rota.io.postgres.database import Database, Target
from rota.runners.gateway.io.main import REVOCATION_CHECK_S, Replica
from tests.integration.runners.gateways import (
    ACME,
    NO_POLLING,
    Device,
    Engine,
    Runner,
    connected,
    dialled,
    gateway,
    pair,
)

WAIT_S = 60.0


@pytest.fixture
async def replica(migrated_dsn: str) -> AsyncIterator[Replica]:
    async with gateway(migrated_dsn, pace=NO_POLLING) as one:
        yield one


@pytest.fixture
async def engine(replica: Replica) -> AsyncIterator[Engine]:
    async with Engine(replica) as one:
        yield one


async def refused(replica: Replica, device: Device) -> int:
    async with dialled(replica) as runner:
        await runner.hello(device.auth())
        return (await runner.closed())[0]


async def taken(engine: Engine, runner: Runner, **job: object) -> dict[str, object]:
    """Creates a job and has this runner accept it."""
    made = await engine.create(**job)
    await runner.take()
    return await engine.until(made, "Running")


async def test_a_disabled_organisation_is_disconnected_at_once_and_can_be_enabled_again(
    replica: Replica, engine: Engine
) -> None:
    ours, other = await pair(replica, engine), await pair(replica, engine, org="other")
    async with connected(replica, ours.auth()) as runner, connected(replica, other.auth()) as stranger:
        job = await taken(engine, runner)
        queued = await engine.create()
        op = asyncio.create_task(engine.op(str(job["sessionId"]), "stat", {"path": "a"}))
        await runner.receive("op.request")
        status, organisation = await engine.request(
            "PUT", f"/internal/v1/organisations/{ACME}", json={"disabled": True, "reason": "unpaid"}
        )
        assert (status, organisation["disabled"], organisation["reason"]) == (200, True, "unpaid")
        assert await runner.closed() == (4403, "this organisation may not use runners now")
        assert [(one["type"], one["payload"]["reason"]) for one in runner.seen[-2:]] == [
            ("cancel", "revoked"),
            ("bye", "this organisation may not use runners now"),
        ]
        status, problem = await asyncio.wait_for(op, WAIT_S)
        assert (status, problem["code"]) == (410, "session_lost")
        assert (await engine.until(job, "Expired"))["error"]["class"] == "platform"
        # Queued jobs stay queued and new jobs are refused, but an existing idempotency key still returns its job.
        assert (await engine.job(queued))["state"] == "Queued"
        body = {"target": "OrgRunner", "orgId": ACME, "jobType": "video.compile", "executionId": "new"}
        status, problem = await engine.request("POST", "/internal/v1/jobs", json=body)
        assert (status, problem["code"]) == (403, "organisation_disabled")
        again = {"idempotencyKey": queued["idempotencyKey"]} | body
        assert (await engine.request("POST", "/internal/v1/jobs", json=again))[0] == 200
        assert await refused(replica, ours) == 4403
        await stranger.send("heartbeat", {"freeSlots": 0, "running": []})
        await stranger.receive("heartbeat")
    status, organisation = await engine.request("PUT", f"/internal/v1/organisations/{ACME}", json={"disabled": False})
    assert (status, organisation) == (200, {"orgId": ACME, "disabled": False})
    async with connected(replica, ours.auth()) as runner:
        assign = await runner.take()
        assert assign["jobId"] == queued["jobId"]
    events = [row.event for row in await replica.driver.devices.audit(ACME)]
    assert events.count("organisation disabled") == events.count("organisation enabled") == 1


@pytest.mark.ci
async def test_the_pool_starts_no_job_of_a_disabled_organisation(replica: Replica, engine: Engine) -> None:
    credential = await replica.driver.devices.new_credential()
    auth = {"kind": "pool", "credential": credential, "workerName": "vm-1"}
    waits = await engine.create(target="CloudPool")
    await replica.driver.devices.disable_org(ACME)
    theirs = await engine.create(target="CloudPool", orgId="other")
    async with connected(replica, auth) as runner:
        assert (await runner.take(free=2))["jobId"] == theirs["jobId"]
        assert (await engine.job(waits))["state"] == "Queued"
        await replica.driver.devices.enable_org(ACME)
        assert (await runner.accept())["jobId"] == waits["jobId"]


async def test_polling_finds_revocations_without_a_notification(replica: Replica, engine: Engine) -> None:
    assert REVOCATION_CHECK_S <= 60
    device, other = await pair(replica, engine), await pair(replica, engine, org="other")
    credential = await replica.driver.devices.new_credential()
    auth = {"kind": "pool", "credential": credential, "workerName": "vm-1"}
    async with (
        connected(replica, device.auth()) as disabled,
        connected(replica, other.auth()) as revoked,
        connected(replica, auth) as pooled,
    ):
        await replica.driver.disconnect_revoked()
        fetch = replica.driver.devices.database.fetch
        await fetch("INSERT INTO rota.disabled_organisations VALUES ($1, now(), NULL)", ACME)
        await fetch("UPDATE rota.runner_devices SET revoked_at = now() WHERE device_id = $1", other.device_id)
        await fetch("UPDATE rota.pool_credentials SET expires_at = now()")
        await replica.driver.disconnect_revoked()
        assert (await disabled.closed())[0] == 4403
        assert (await revoked.closed())[0] == 4401
        assert await pooled.closed() == (4401, "the pool's secret was replaced")


async def test_a_gateway_checks_for_revocations_when_its_listener_reconnects(replica: Replica, engine: Engine) -> None:
    device = await pair(replica, engine)
    async with connected(replica, device.auth()) as runner:
        fetch = replica.driver.devices.database.fetch
        await fetch("UPDATE rota.runner_devices SET revoked_at = now() WHERE device_id = $1", device.device_id)
        async with asyncio.timeout(WAIT_S):
            while not await fetch(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                "WHERE application_name = 'rota wake-up' AND datname = current_database() AND query ILIKE 'LISTEN%'"
            ):
                await asyncio.sleep(0.05)
        assert (await runner.closed())[0] == 4401


async def test_an_expired_secret_disconnects_its_runners_at_once(replica: Replica) -> None:
    devices = replica.driver.devices
    old, new = await devices.new_credential(), await devices.new_credential()
    auths = [{"kind": "pool", "credential": one, "workerName": name} for one, name in ((old, "vm-1"), (new, "vm-2"))]
    async with connected(replica, auths[0]) as first, connected(replica, auths[1]) as second:
        await devices.new_credential(overlap_s=3600)  # both stay valid for another hour
        newest = await devices.new_credential(overlap_s=0)
        assert (await first.closed())[0] == (await second.closed())[0] == 4401
    async with connected(replica, {"kind": "pool", "credential": newest, "workerName": "vm-1"}):
        assert [row.event for row in await devices.audit(None)].count("pool credential made") == 4


@pytest.mark.ci
async def test_a_revocation_by_another_process_disconnects_the_device(migrated_dsn: str) -> None:
    async with gateway(migrated_dsn, pace=NO_POLLING) as one, Engine(one) as engine:
        device = await pair(one, engine)
        async with connected(one, device.auth()) as runner:
            job = await taken(engine, runner)
            database = Database(Target(migrated_dsn))  # a separate connection, as `rota runner revoke` uses
            try:
                await type(one.driver.devices)(database).revoke(device.device_id)
            finally:
                await database.stop()
            assert (await runner.closed())[0] == 4401
            assert (await engine.until(job, "Expired"))["error"]["code"] == "session_lost"
