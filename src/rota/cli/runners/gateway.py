"""`rota gateway`, which runs one gateway replica."""

import asyncio
import os
import socket
from pathlib import Path
from typing import Annotated

from click.exceptions import Exit

from rota.app import App
from rota.cli.health import ServiceHealth
from rota.cli.options import Dsn, Schema, read_settings
from rota.cli.parameters import Option
from rota.cli.runtime import on_signals, run
from rota.errors import SettingsError
from rota.io import terminal
from rota.io.logs import log
from rota.io.logs.sources import log_sources
from rota.io.net.server import require_websockets
from rota.io.process.system.open_files import raise_limit
from rota.model.ids import new_holder
from rota.objects.io.from_settings import routes_of
from rota.runners.gateway.io.main import Replica, keys_of, names_of
from rota.settings import Settings


def gateway(
    host: Annotated[
        str | None,
        Option("--host", help="The address to listen on. Default: ROTA_GATEWAY_HOST, or 127.0.0.1.", metavar="HOST"),
    ] = None,
    port: Annotated[
        int | None,
        Option(
            "--port",
            min=0,
            max=65_535,
            help="The port; 0 picks a free one. Default: ROTA_GATEWAY_PORT, or 8760.",
            metavar="PORT",
        ),
    ] = None,
    address_file: Annotated[
        Path | None,
        Option("--address-file", help="Write the address to this file once listening.", metavar="FILE"),
    ] = None,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Run a gateway, which assigns jobs to connected runners. After SIGTERM they continue at another replica."""
    require_websockets("The gateway")  # before the wait for the database
    health = ServiceHealth()
    flags = {"dsn": dsn, "schema": schema, "gateway_host": host, "gateway_port": port}
    with health.opening():
        settings = read_settings(**flags)
    log.setup(settings)
    log_sources(flags)
    health.configure(settings, gateway_port=settings.gateway_port)
    if health.has_port:
        _require_settings(settings, health)
    raise_limit()  # each connected runner uses a file descriptor
    raise Exit(run(_serve(settings, health, address_file)))


def _require_settings(settings: Settings, health: ServiceHealth) -> None:
    """Reports what is missing before the wait for the database, which may be long."""
    health.require_dsn(settings)
    with health.requiring("ROTA_GATEWAY_KEY"):
        keys_of(settings)
    with health.requiring("ROTA_GATEWAY_TOKEN"):
        if settings.gateway_token is None:
            raise SettingsError("Workers cannot open sessions at a gateway without a token: set ROTA_GATEWAY_TOKEN.")
    names_of(settings)


def _announce(address: str, address_file: Path | None) -> None:
    terminal.write(f"gateway at {address}\n")
    if address_file is not None:
        address_file.write_text(address + "\n", encoding="utf-8")


async def _serve(settings: Settings, health: ServiceHealth, address_file: Path | None) -> int:
    program, stop_requested = App(settings=settings), asyncio.Event()
    instance = new_holder(host=socket.gethostname(), pid=os.getpid())
    replica: Replica | None = None

    async def start() -> None:
        nonlocal replica
        await program.start()
        replica = replica or Replica(settings, program.target, instance=instance, more=routes_of(settings))
        on_signals(stop_requested.set)
        await replica.start()

    health.watch_loop()
    if health.has_port:
        on_signals(stop_requested.set)
    try:
        if await health.wait_for_database(start, stop_requested) and replica is not None:
            health.unready = replica.server.unready
            _announce(replica.server.serving.address, address_file)
            await stop_requested.wait()
    finally:
        if replica is not None:
            await replica.stop()
        await program.stop()
    return 0
