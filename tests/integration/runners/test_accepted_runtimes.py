"""A gateway gives workspace jobs only to runners whose container runtime it accepts."""

import asyncio

import pytest

from tests.integration.runners.gateways import WAIT_S, Engine, connected, gateway, pair

pytestmark = pytest.mark.ci

WORKSPACE = "remotion.workspace-session"


@pytest.mark.parametrize(
    ("container", "allowed", "refusal"),
    [
        ("podman", False, None),
        ("bubblewrap", True, None),
        ("bubblewrap", False, "gateway_allow_bubblewrap is off"),
        ("chroot", True, "'chroot' is unknown"),
    ],
)
async def test_a_refused_runtime_gets_only_media_jobs(migrated_dsn, container, allowed, refusal):
    capabilities = {"container": container, "jobTypes": [WORKSPACE, "video.compile"]}
    async with gateway(migrated_dsn, gateway_allow_bubblewrap=allowed) as replica, Engine(replica) as engine:
        device = await pair(replica, engine)
        workspace, media = await engine.create(jobType=WORKSPACE, priority=1), await engine.create()
        async with connected(replica, device.auth(), capabilities=capabilities) as runner:
            assert (await runner.take())["jobId"] == (media if refusal else workspace)["jobId"]
            _, hint = await engine.request("GET", f"/internal/v1/runners?caps={WORKSPACE}")
            assert len(hint["runners"]) == (0 if refusal else 1)
            (listed,) = (await engine.request("GET", "/internal/v1/runners"))[1]["runners"]
            assert refusal in listed["workspaceRefusal"] if refusal else "workspaceRefusal" not in listed
            async with asyncio.timeout(WAIT_S):
                while (stored := (await replica.driver.devices.device(device.device_id)).capabilities) is None:
                    await asyncio.sleep(0.02)
            assert stored.get("workspaceRefusal") == listed.get("workspaceRefusal")
        async with connected(replica, device.auth(), capabilities=capabilities | {"jobTypes": [WORKSPACE]}):
            _, scaling = await engine.request("GET", "/internal/v1/scaling")
            assert scaling["runnersWithoutJobTypes"] == (1 if refusal else 0)
