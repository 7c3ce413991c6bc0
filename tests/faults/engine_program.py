"""An engine and an object store in their own process, controlled by a test.

The test sends commands over a Unix socket, which works from any network namespace. The engine calls the gateways with
`GatewayClient`, as handlers do. Every op stages a different object, so an object's download count is the number of
times that its op ran. The store can delay a response for as long as the test wants.
"""

import argparse
import asyncio
import signal
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from aiohttp import web

from rota.errors import RotaError
from rota.runners.client.io.http import GatewayClient

CONTENT = b"of an object"
SOCKET = "engine.sock"


class Store:
    """Serves any object name and counts the requests for each."""

    def __init__(self) -> None:
        self.requests: Counter[str] = Counter()
        self._requested: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)
        self._held: dict[str, asyncio.Event] = {}

    async def get(self, request: web.Request) -> web.Response:
        key = request.match_info["key"]
        self.requests[key] += 1
        self._requested[key].set()
        held = self._held.get(key)
        if held is not None:
            await held.wait()
        return web.Response(body=CONTENT)

    async def control(self, request: web.Request) -> web.Response:
        key = request.match_info["key"]
        match request.match_info["what"]:
            case "hold":
                self._held[key] = asyncio.Event()
            case "go":
                self._held[key].set()
            case "came":
                await self._requested[key].wait()
        return web.json_response(self.requests)


class Engine:
    """Calls `GatewayClient` methods through the load balancer that the test names."""

    def __init__(self, token: str) -> None:
        self._token = token
        self._clients: dict[str, GatewayClient] = {}

    async def call(self, request: web.Request) -> web.Response:
        body = await request.json()
        url = body["url"]
        client = self._clients.setdefault(url, GatewayClient(url, token=self._token))
        try:
            found = await getattr(client, body["method"])(*body["args"], **body["options"])
        except RotaError as error:
            failure: dict[str, Any] = {
                "error": type(error).__name__,
                "text": str(error),
                "reason": getattr(error, "reason", None),
            }
            return web.json_response(failure)
        return web.json_response({"value": msgspec.to_builtins(found)})

    async def close(self) -> None:
        for client in self._clients.values():
            await client.close()


async def serve(folder: Path, host: str, token: str) -> None:
    """Prints the store's port and serves until SIGTERM."""
    store, engine = Store(), Engine(token)
    objects, control = web.Application(), web.Application()
    objects.add_routes([web.get("/objects/{key}", store.get)])
    control.add_routes([web.post("/store/{what}/{key}", store.control), web.post("/call", engine.call)])
    runners = [web.AppRunner(app, shutdown_timeout=0.1) for app in (objects, control)]
    for runner in runners:
        await runner.setup()
    await web.TCPSite(runners[0], host, 0).start()
    await web.UnixSite(runners[1], str(folder / SOCKET)).start()
    ended = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, ended.set)
    print(f"objects at {runners[0].addresses[0][1]}", flush=True)
    await ended.wait()
    for runner in runners:
        await runner.cleanup()
    await engine.close()


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("folder", type=Path)
    parser.add_argument("host")
    parser.add_argument("token")
    options = parser.parse_args()
    with suppress(KeyboardInterrupt):
        asyncio.run(serve(options.folder, options.host, options.token))
