"""The reason why a gateway gives a runner no workspaces reaches the runner and the caller."""

import asyncio

import pytest

import rota
from rota.errors import NoRunner
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.runner_fabric import fabric_of
from tests.workspace_image import environ_for

pytestmark = pytest.mark.ci


async def test_a_refused_bubblewrap_runner_is_explained_on_both_sides(migrated_dsn, tmp_path):
    environ = await asyncio.to_thread(environ_for, "bubblewrap")
    with fabric_of(migrated_dsn, tmp_path) as fabric:
        async with rota.App(settings=fabric.settings) as app:
            runner = await fabric.pool_runner(Devices(await app._database()), **environ)
            await asyncio.to_thread(runner.says, "gateway_allow_bubblewrap is off")
            reasons = {"CloudPool": "gateway_allow_bubblewrap is off", "OrgRunner": "'acme' is connected to the gate"}
            for target, reason in reasons.items():
                with pytest.raises(NoRunner, match=reason):
                    async with app.workspace(target=target, tenant="acme", wait_s=0):
                        pass
