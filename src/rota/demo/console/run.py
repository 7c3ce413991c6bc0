"""The console demo: starts a whole deployment in a temporary folder, keeps it busy, and serves the console.

This process runs the gateway, the partner service, the traffic and the console. Two workers, an exec server and two
runners are its children.
"""

import asyncio
import contextlib
import os
import secrets
import socket
import sys
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from random import Random
from typing import Final

import msgspec

from rota.app import App
from rota.console.hosting.io.development import development_console
from rota.demo.console import media
from rota.demo.console.partner import add_webhook_targets, partner_app
from rota.demo.console.shop import VIDEO, make_app
from rota.demo.console.traffic import RUNNER_TENANT, Traffic
from rota.demo.runners.deployment import Deployment
from rota.errors import MediaError
from rota.io import terminal
from rota.io.cancellation import cancel_and_wait
from rota.io.net.loopback import free_port
from rota.io.net.server import HttpServer, ListenAddress
from rota.io.net.tls import trusted
from rota.io.postgres import migrate
from rota.io.postgres.embedded.server import EmbeddedPostgres
from rota.io.process.supervision.supervisor import Command, ProcessTree
from rota.model.ids import new_holder
from rota.objects.io.from_settings import folder_of, routes_of
from rota.runners.agent.io.capabilities import system
from rota.runners.agent.io.main import gateway_of
from rota.runners.agent.io.pairing import pair
from rota.runners.gateway.io.devices import Devices
from rota.runners.gateway.io.main import Replica
from rota.runners.media.io.tools import Tools, find_tools
from rota.settings import Settings

DEVICE: Final = "studio-desktop"
STOP_S: Final = 15.0
"""How long a child may take to stop before it is killed, and the partner service to finish its slow answers."""


async def run(*, stopping: asyncio.Event, port: int | None, duration_s: float | None, ffmpeg: str | None) -> None:
    """Runs the demo until `stopping` is set, or for `duration_s` after its start. `port` is the console's.

    Raises:
        MediaError: ffmpeg is missing, or one of the demo's processes has exited.
        EmbeddedError: PostgreSQL could not be started.
        SettingsError: The port is in use.
    """
    tools, random = find_tools(ffmpeg), Random()  # noqa: S311 - sample data
    async with contextlib.AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rota-demo-")))
        database = stack.enter_context(EmbeddedPostgres(folder / "postgres"))
        partner = HttpServer("The partner service", ListenAddress(), timeout_graceful_shutdown=STOP_S)
        await partner.start(partner_app(random))
        stack.push_async_callback(partner.stop)

        app = make_app(_settings(database.dsn, folder, tools), partner=partner.address)
        await migrate.up(app.target)
        await stack.enter_async_context(app)
        link = await stack.enter_async_context(development_console(app, port=port))
        await add_webhook_targets(app, partner.address)
        await stack.enter_async_context(_gateway(app))
        commands = await _prepare_children(app, folder, tools, partner=partner.address)
        children = await stack.enter_async_context(_running(commands))
        traffic = asyncio.create_task(Traffic(app, random).run())
        stopped = asyncio.create_task(stopping.wait())
        stack.callback(stopped.cancel)
        stack.push_async_callback(cancel_and_wait, [traffic])

        terminal.write(
            "Four shops are taking orders, with two workers, an exec server, a gateway and two runners.\n"
            f"\nOpen the console: {link}\n\n"
            "For a workflow with steps, open a job of the task process_return.\n"
            f"For other rota commands: export ROTA_DSN='{database.dsn}'\n"
            "Ctrl-C stops everything and removes the data.\n"
        )
        await asyncio.wait({stopped, traffic, children}, timeout=duration_s, return_when=asyncio.FIRST_COMPLETED)
        if traffic.done():
            traffic.result()
        if children.done():
            raise MediaError("The demo's processes have exited.")


def _settings(dsn: str, folder: Path, tools: Tools) -> Settings:
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    return Settings(
        dsn=dsn,
        log_format="text",
        stop_grace_s=0,
        cancel_grace_s=2,
        ffmpeg=str(tools.ffmpeg),
        exec_addresses=f"127.0.0.1:{free_port()}",
        gateway_port=port,
        gateway_url=url,
        gateway_token=secrets.token_hex(16),
        gateway_key=secrets.token_hex(32),
        objects=f"folder:{folder / 'objects'}",
        objects_url=f"{url}/objects",
        runner_gateway=f"ws://127.0.0.1:{port}",
        webhook_allow_private="127.0.0.1",
    )


@contextlib.asynccontextmanager
async def _gateway(app: App) -> AsyncIterator[None]:
    instance = new_holder(host=socket.gethostname(), pid=os.getpid())
    replica = Replica(app.settings, app.target, instance=instance, more=routes_of(app.settings))
    await replica.start()
    try:
        yield
    finally:
        await replica.stop()


async def _prepare_children(app: App, folder: Path, tools: Tools, *, partner: str) -> list[Command]:
    """Writes the files that the children need, pairs the device, and returns their commands."""
    settings = app.settings
    video, settings_file, exec_file = folder / "video.mp4", folder / "settings.json", folder / "exec.toml"
    await media.make_video(video, tools)
    await folder_of(settings).write(VIDEO, video.read_bytes(), content_type="video/mp4")
    settings_file.write_bytes(msgspec.json.encode(settings))
    exec_file.write_text(media.exec_toml(tools, scratch=folder / "scratch"), encoding="utf-8")

    devices = Devices(await app._database())
    gateway = gateway_of(settings)
    code, (os_name, arch) = str(await devices.new_code(RUNNER_TENANT, DEVICE)), system()
    await pair(gateway, code, folder / DEVICE, name=DEVICE, os=os_name, arch=arch, tls=trusted(None))
    runners = Deployment(folder, settings, settings.gateway_key or "", tools)

    def module(name: str, *arguments: str) -> Command:
        return Command(name, [sys.executable, "-P", "-m", *arguments], log=folder / f"{name}.log")

    exec_port = (settings.exec_addresses or "").rpartition(":")[2]
    return [
        module("worker", "rota.demo.console.worker", str(settings_file), partner, "default"),
        module("media-worker", "rota.demo.console.worker", str(settings_file), partner, "media"),
        module("exec", "rota.demo.slots.host", "exec", str(exec_file), exec_port),
        runners.pool_runner("pool-1", await devices.new_credential()),
        runners.desktop(DEVICE),
    ]


@contextlib.asynccontextmanager
async def _running(commands: Sequence[Command]) -> AsyncIterator[asyncio.Task[int]]:
    tree = ProcessTree(commands, grace_s=STOP_S)
    task = asyncio.create_task(tree.run())
    try:
        yield task
    finally:
        tree.stop()
        await task
