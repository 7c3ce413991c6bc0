"""`rota gateway`, which runs one gateway replica."""

import asyncio
import os
import socket
from pathlib import Path
from typing import Annotated

import typer

from rota.app import App
from rota.cli.options import Dsn, Schema, read_settings
from rota.cli.runtime import on_signals, run
from rota.ids import new_holder
from rota.io import terminal
from rota.io.logs import log
from rota.io.process.open_files import raise_limit
from rota.objects.io.from_settings import routes_of
from rota.runners.gateway.io.main import Replica


def gateway(
    host: Annotated[
        str | None,
        typer.Option(
            "--host", help="The address to listen on. Default: ROTA_GATEWAY_HOST, or 127.0.0.1.", metavar="HOST"
        ),
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            min=0,
            max=65_535,
            help="The port; 0 picks a free one. Default: ROTA_GATEWAY_PORT, or 8760.",
            metavar="PORT",
        ),
    ] = None,
    address_file: Annotated[
        Path | None,
        typer.Option("--address-file", help="Write the address to this file once listening.", metavar="FILE"),
    ] = None,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Run a gateway, which assigns jobs to connected runners. After SIGTERM they continue at another replica."""
    settings = read_settings(dsn=dsn, schema=schema, gateway_host=host, gateway_port=port)
    log.setup(settings)
    raise_limit()  # each connected runner uses a file descriptor

    async def serve() -> int:
        async with App(settings=settings) as program:
            await program.database()
            instance = new_holder(host=socket.gethostname(), pid=os.getpid())
            replica = Replica(settings, program.target, instance=instance, more=routes_of(settings))
            stop_requested = asyncio.Event()
            on_signals(stop_requested.set)
            await replica.start()
            try:
                address = replica.server.serving.address
                terminal.write(f"gateway at {address}\n")
                if address_file is not None:
                    address_file.write_text(address + "\n", encoding="utf-8")
                await stop_requested.wait()
            finally:
                await replica.stop()
        return 0

    raise typer.Exit(run(serve()))
