"""A real gateway, object store and runner for workspaces. A test can kill the runner and start it again."""

import asyncio
import signal
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass

import rota
from rota.objects.io.from_settings import store_of
from rota.runners.gateway.io.devices import Devices
from rota.settings import Settings
from tests.integration.object_servers import S3Server, folder_store
from tests.integration.runners.gateways import TOKEN, gateway
from tests.integration.runners.runner_fabric import Fabric
from tests.workspace_image import environ_for

WAIT_S = 120


@dataclass
class Deployment:
    app: rota.App
    fabric: Fabric
    values: dict
    runtime: dict

    async def start_runner(self):
        """Starts the runner. It has the same folder each time, so it removes the containers of a killed one."""
        self.runner = await self.fabric.pool_runner(Devices(await self.app._database()), **self.runtime)

    async def journal_keys(self):
        store = store_of(self.app.settings)
        try:
            return [key for prefix in ("projects/", "workspace-journals/") async for key in store.keys(prefix)]
        finally:
            await store.close()


@asynccontextmanager
async def store_values(kind, folder):
    folder.mkdir()
    if kind == "folder":
        async with folder_store(folder) as store:
            yield {"objects": f"folder:{folder}", "objects_url": (await store.mint_get("x")).partition("/x?")[0]}
        return
    server = await asyncio.to_thread(S3Server, folder)
    try:
        yield {
            "objects": "s3://media",
            "objects_endpoint": server.settings.endpoint,
            "objects_key_id": "FIXTUREKEY",
            "objects_secret": "fixture-secret",
        }
    finally:
        server.stop()


@asynccontextmanager
async def deploy(dsn, folder, runtime, store, **runner_environ):
    environ = await asyncio.to_thread(environ_for, runtime) | runner_environ
    async with store_values(store, folder / "store") as values, gateway(dsn, gateway_allow_bubblewrap=True) as replica:
        values |= {"dsn": dsn, "gateway_url": replica.server.serving.address, "gateway_token": TOKEN}
        (folder / "fabric").mkdir()
        with ExitStack() as stack:
            async with rota.App(settings=Settings(**values)) as app:
                fabric = Fabric(dsn, folder / "fabric", replica.server.serving.port, stack)
                deployment = Deployment(app, fabric, values, environ)
                await deployment.start_runner()
                try:
                    yield deployment
                finally:
                    deployment.runner.signal(signal.SIGTERM)
                    await asyncio.to_thread(deployment.runner.status)


async def until(condition, timeout_s=WAIT_S):
    async with asyncio.timeout(timeout_s):
        while not await condition():
            await asyncio.sleep(0.05)
