"""The real code of the oldest accepted runner, and of the release before it, on a gateway with default settings."""

import asyncio
import json
import signal

import pytest

import rota
from rota.runners.gateway.io.devices import Devices
from rota.runners.handshake import OLDEST_RUNNER
from tests.compat.deployment import source_of
from tests.integration.programs import run_rota
from tests.integration.runners.local_apps import COMPILE
from tests.integration.runners.runner_fabric import fabric_of
from tests.workspace_image import environ_for

pytestmark = pytest.mark.soak


async def start_runner(fabric, app, release, **environ):
    return await fabric.pool_runner(Devices(await app._database()), PYTHONPATH=str(source_of(release)), **environ)


async def test_an_older_runner_is_told_to_update_and_gets_no_jobs(migrated_dsn, tmp_path):
    with fabric_of(migrated_dsn, tmp_path) as fabric:
        async with rota.App(settings=fabric.settings) as app:
            runner = await start_runner(fabric, app, "0.3.0")
            await asyncio.to_thread(runner.says, "has version 0.3.0, but 0.4.0 is required")
            with pytest.raises(rota.NoRunner, match=r"must be updated to version 0\.4\.0"):
                async with app.session(COMPILE, wait_s=2):
                    pass
            doctor = await asyncio.to_thread(run_rota, ["doctor"], folder=tmp_path, environ=fabric.environ)
            assert "has version 0.3.0 and needs 0.4.0" in " ".join(doctor.out.split())


async def test_the_oldest_runner_journals_and_restores_a_workspace(migrated_dsn, tmp_path):
    with fabric_of(migrated_dsn, tmp_path, ROTA_GATEWAY_ALLOW_BUBBLEWRAP="1") as fabric:
        async with rota.App(settings=fabric.settings) as app:
            runner = await start_runner(fabric, app, OLDEST_RUNNER, **environ_for("bubblewrap"))
            async with app.workspace(execution_id="film", keep_journal=True) as ws:
                await ws.write("package.json", json.dumps({"scripts": {"build": "printf frames >built"}}))
                await ws.exec("npm run build", check=True)
            async with app.workspace(execution_id="film") as ws:
                assert await ws.read("built") == b"frames"
            runner.signal(signal.SIGTERM)  # It removes its containers.
            await asyncio.to_thread(runner.status)
