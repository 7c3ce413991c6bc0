"""`rota jobs why` and `rota doctor` for runner jobs, with a real gateway to query."""

import asyncio
import json
import os
from typing import Any

import pytest
from click.testing import CliRunner

from rota.cli.main import app
from rota.runners.gateway.io.main import Replica
from tests.integration.runners.gateways import ACME, TOKEN, WAIT_S, Engine, connected, gateway, pair

pytestmark = pytest.mark.ci


async def run_json(dsn: str, *words: str, token: str | None = TOKEN) -> Any:
    """Returns a command's JSON output. It runs in a thread, because the gateway that it queries uses this loop."""
    kept = {name: None for name in os.environ if name.startswith("ROTA_")}
    env = kept | {"ROTA_DSN": dsn, "ROTA_GATEWAY_TOKEN": token, "ROTA_GATEWAY_ORG_SLOTS": "1"}
    ran = await asyncio.to_thread(CliRunner().invoke, app, [*words, "--json"], env=env)
    assert ran.exception is None or isinstance(ran.exception, SystemExit), ran
    return json.loads(ran.stdout)


async def blockers(dsn: str, job: dict[str, Any], **options: Any) -> list[str]:
    return [gate["code"] for gate in (await run_json(dsn, "jobs", "why", job["jobId"], **options))["gates"]]


async def wait_for_blockers(dsn: str, job: dict[str, Any], *codes: str) -> None:
    """Waits for these blockers. `slots_full` may appear meanwhile, because slots are not free during a claim."""
    async with asyncio.timeout(WAIT_S):
        while (found := await blockers(dsn, job)) != list(codes):
            assert set(found) <= {*codes, "slots_full"}


async def register(replica: Replica) -> None:
    await replica.driver.store.register_gateway(replica._rules.instance, replica._address)


async def checks(dsn: str, about: str, **options: Any) -> list[tuple[str, str]]:
    found = (await run_json(dsn, "doctor", **options))["checks"]
    return [(item["level"], item["words"]) for item in found if item["about"] == about]


async def test_why_and_doctor_explain_runner_jobs(migrated_dsn: str) -> None:
    assert await checks(migrated_dsn, "gateways") == []
    async with gateway(migrated_dsn, gateway_org_slots=1) as replica, Engine(replica) as engine:
        await register(replica)
        device = await pair(replica, engine)
        job = await engine.create()
        assert await blockers(migrated_dsn, job) == ["no_runner"]
        assert await blockers(migrated_dsn, job, token=None) == ["unknown", "not_asked"]
        assert await blockers(migrated_dsn, job, token="another") == ["unknown", "gateway_silent"]
        ((level, words),) = [item for item in await checks(migrated_dsn, "runners") if item[0] != "ok"]
        assert level == "warning" and "1 video.compile jobs wait for devices of acme" in words
        async with connected(replica, device.auth()) as runner:
            await runner.send("heartbeat", {"freeSlots": 0, "running": []})
            await runner.receive("heartbeat")
            assert await blockers(migrated_dsn, job) == ["slots_full"]
            await runner.take()
            await engine.until(job, "Running")
            running = await run_json(migrated_dsn, "jobs", "why", job["jobId"])
            assert running["gates"][0]["code"] == "running" and device.device_id in running["gates"][0]["words"]
            credential = await replica.driver.devices.new_credential()
            auth = {"kind": "pool", "credential": credential, "workerName": "vm-1"}
            async with connected(replica, auth) as pooled:
                first, second = await engine.create(target="CloudPool"), await engine.create(target="CloudPool")
                await pooled.take(free=2)
                await engine.until(first, "Running")
                await wait_for_blockers(migrated_dsn, second, "org_cap")
                assert [words for _, words in await checks(migrated_dsn, "organisations")] == [
                    "acme uses all its 1 pool slots and has more jobs queued"
                ]
                await replica.driver.devices.disable_org(ACME, reason="unpaid")
                await wait_for_blockers(migrated_dsn, second, "organisation_disabled", "org_cap")
                assert any("acme is disabled" in words for _, words in await checks(migrated_dsn, "organisations"))
    await assert_gateway_is_silent(migrated_dsn, second)


async def assert_gateway_is_silent(dsn: str, job: dict[str, Any]) -> None:
    """A stopped gateway counts as live for a minute, and is reported as not responding."""
    assert "gateway_silent" in await blockers(dsn, job)
