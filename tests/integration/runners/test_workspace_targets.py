"""Where a workspace is rebuilt after the tenant's own runner is killed, with real runners and containers."""

import asyncio
import signal

import pytest

import rota
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.runner_fabric import ORG, fabric_of
from tests.workspace_image import environ_for

pytestmark = pytest.mark.soak

WAIT_S = 120
JOBS = """
    SELECT j.place, r.idempotency_key FROM rota.runner_jobs r JOIN rota.jobs j ON j.id = r.job_id ORDER BY j.created_at
"""


async def until_pool_is_online(app):
    async with asyncio.timeout(WAIT_S):
        while not any(runner["kind"] == "CloudPool" for runner in (await app._sessions.client.runners())["runners"]):
            await asyncio.sleep(0.1)


async def test_only_prefer_runner_moves_a_lost_workspace_to_the_pool(migrated_dsn, tmp_path, monkeypatch):
    runtime = await asyncio.to_thread(environ_for, "podman")
    with fabric_of(migrated_dsn, tmp_path) as fabric:
        async with rota.App(settings=fabric.settings) as app:
            policy = rota.ComputePolicy(preference="runner-only")
            app.compute_policy(lambda _tenant: policy)
            database = await app._database()
            desktop = await fabric.desktop(Devices(database), **runtime)

            async def targets():
                return [job["place"] for job in await database.fetch(JOBS)]

            async with app.workspace(tenant=ORG) as workspace:
                await workspace.write("notes.txt", "kept")
                desktop.signal(signal.SIGKILL)
                await asyncio.to_thread(desktop.status)
                await database.fetch("UPDATE rota.open_jobs SET lease_until = now()")
                pool = await fabric.pool_runner(Devices(database), **runtime)  # it removes the desktop's container
                try:
                    await until_pool_is_online(app)
                    with monkeypatch.context() as patch, pytest.raises(rota.OwnRunnerUnavailable) as refused:
                        patch.setattr(app._sessions._opener, "_wait_s", 0.1)
                        await workspace.read("notes.txt")
                    assert refused.value.code == "own_runner_unavailable"
                    assert await targets() == ["OrgRunner"] * 2

                    policy = rota.ComputePolicy(preference="prefer-runner", fallback_after_s=0.1)
                    assert await workspace.read("notes.txt") == b"kept"
                    assert (await workspace.exec("npm run compositions", check=True)).from_runner
                    await workspace.close()
                finally:
                    pool.signal(signal.SIGTERM)
                    await asyncio.to_thread(pool.status)
            assert await targets() == ["OrgRunner"] * 3 + ["CloudPool"]
            assert len({job["idempotency_key"] for job in await database.fetch(JOBS)}) == 4
