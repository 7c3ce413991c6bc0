"""Runs one part of a measurement in its own process: a gateway, a bare WebSocket server, or a crowd of runners.

The process prints one line of JSON at startup. It then answers each command on standard input with one line of JSON
that holds its current statistics.
"""

import asyncio
import gc
import json
import resource
import sys
import time
from collections.abc import Awaitable, Callable
from random import Random
from typing import Any, Final

import msgspec
import psutil
import uvloop
from starlette.applications import Starlette
from starlette.routing import WebSocketRoute
from starlette.websockets import WebSocket

from bench.runners.crowd import Crowd, CrowdConfig, CrowdStats
from rota.io.net.server import HttpServer, ListenAddress
from rota.io.net.websocket_server import QuietWebSocket
from rota.io.postgres.database import Target
from rota.io.process.system.open_files import raise_limit
from rota.runners.frames import SUBPROTOCOL
from rota.runners.gateway.io.main import Replica
from rota.settings import Settings

LAG_EVERY_S: Final = 0.01
TOKEN: Final = "benchmark token"
KEY: Final = "a key of the bench that is long enough"

CommandHandler = Callable[[str], Awaitable[dict[str, Any]]]


class ProcessMonitor:
    """Measures the event loop's lag and the memory and CPU use of this process."""

    def __init__(self) -> None:
        self._process = psutil.Process()
        self._lags: list[float] = []
        self._task = asyncio.create_task(self._watch())

    async def _watch(self) -> None:
        while True:
            started_at = time.perf_counter()
            await asyncio.sleep(LAG_EVERY_S)
            self._lags.append(time.perf_counter() - started_at - LAG_EVERY_S)

    def read(self, command: str) -> dict[str, Any]:
        """Returns the resource use and the lag since the last call. The command `memory` first runs a (slow) GC."""
        if command == "memory":
            gc.collect()
        lags, self._lags = sorted(self._lags) or [0.0], []
        used = resource.getrusage(resource.RUSAGE_SELF)
        return {
            "rss_bytes": self._process.memory_info().rss,
            "cpu_s": used.ru_utime + used.ru_stime,
            "lag_p99_s": lags[int(0.99 * (len(lags) - 1))],
            "lag_max_s": lags[-1],
        }


async def gateway(parameters: dict[str, Any]) -> tuple[dict[str, Any], CommandHandler, Callable[[], Awaitable[None]]]:
    """Starts a gateway replica. Every role returns its startup message, command handler and stop function."""
    settings = Settings(gateway_port=parameters.get("port", 0), gateway_token=TOKEN, gateway_key=KEY)
    replica = Replica(settings, Target(parameters["dsn"]), instance=parameters["instance"])
    await replica.start()
    monitor = ProcessMonitor()

    async def handle(command: str) -> dict[str, Any]:
        return {"connected": len(replica.driver.gateway.registry.of_runner), **monitor.read(command)}

    return {"port": replica.server.serving.port}, handle, replica.stop


async def bare(_parameters: dict[str, Any]) -> tuple[dict[str, Any], CommandHandler, Callable[[], Awaitable[None]]]:
    """Starts the baseline: an echo server on the gateway's WebSocket stack, with the same options."""
    connected = 0

    async def echo(websocket: WebSocket) -> None:
        nonlocal connected
        await websocket.accept(subprotocol=SUBPROTOCOL)
        connected += 1
        async for text in websocket.iter_text():
            await websocket.send_text(text)
        connected -= 1

    serving = HttpServer(
        "The echo",
        ListenAddress(),
        ws=QuietWebSocket,
        ws_ping_interval=None,
        ws_ping_timeout=None,
        ws_per_message_deflate=False,
    )
    await serving.start(Starlette(routes=[WebSocketRoute("/v1/connect", echo)]))
    monitor = ProcessMonitor()

    async def handle(command: str) -> dict[str, Any]:
        return {"connected": connected, **monitor.read(command)}

    return {"port": serving.port}, handle, serving.stop


async def crowd(parameters: dict[str, Any]) -> tuple[dict[str, Any], CommandHandler, Callable[[], Awaitable[None]]]:
    """Creates simulated runners, which accept the commands `connect`, `abort` and `reset`."""
    runners = Crowd(msgspec.convert(parameters["crowd"], CrowdConfig), Random(parameters["seed"]))

    async def handle(command: str) -> dict[str, Any]:
        if command == "connect":
            runners.connect_all(parameters["within_s"])
        elif command == "abort":
            runners.abort_all()
        elif command == "reset":
            runners.stats = CrowdStats(connected=runners.stats.connected, held=runners.stats.held)
        stats: dict[str, Any] = msgspec.to_builtins(runners.stats)
        return stats

    return {}, handle, runners.stop


async def main(role: str, parameters: dict[str, Any]) -> None:
    """Runs a role and answers commands until standard input is closed."""
    raise_limit()
    startup, handle, stop = await {"gateway": gateway, "bare": bare, "crowd": crowd}[role](parameters)
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    print(json.dumps(startup), flush=True)
    while line := await lines.readline():
        print(json.dumps(await handle(line.decode().strip())), flush=True)
    await stop()


if __name__ == "__main__":
    uvloop.run(main(sys.argv[1], json.loads(sys.argv[2])))
