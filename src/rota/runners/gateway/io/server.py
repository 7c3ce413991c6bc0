"""The gateway's HTTP server: `/v1/connect` for runners, the internal API, health probes and metrics.

The cheap checks come first: the path, the subprotocol, the host name and the rate limit. Only then does a hello cost a
signature check and a query. Any incoming bytes reset the silence timeout, even part of a frame, so a large message on a
slow connection does not time out. The gateway sends no WebSocket pings and does not rely on them.
"""

import asyncio
import contextlib
from collections.abc import Collection, Sequence
from typing import Final

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import BaseRoute, Route, WebSocketRoute
from starlette.websockets import WebSocket, WebSocketDisconnect

from rota.errors import ProtocolError
from rota.io.health.state import DRAINING, Unready, readiness
from rota.io.logs.log import get_logger
from rota.io.net.send_queue import SendQueue
from rota.io.net.server import ACTIVITY_WEBSOCKET, HttpServer, ListenAddress, idle_connections_max
from rota.io.process.system.open_files import limit
from rota.runners.frames import PAYLOAD_BYTES_MAX, READ_BYTES_MAX, SUBPROTOCOL, from_runner
from rota.runners.gateway.io.driver import GatewayDriver
from rota.runners.gateway.io.internal_api import InternalApi
from rota.runners.gateway.io.metrics import GatewayMetrics
from rota.runners.handshake import dialled_host

CONNECTIONS_MAX: Final = 15_000
"""The most concurrent connections, if the open-file limit allows that many."""
FILES_SPARE: Final = 200
"""The file descriptors reserved for engines, the database and connections that are being refused."""
OUTBOX_BYTES_MAX: Final = 4 * PAYLOAD_BYTES_MAX
"""The most unsent bytes per runner, which is more than its slots can need at once."""
FRAMES_PER_YIELD: Final = 64
"""After this many frames from one runner, yield to the event loop."""
FLUSH_S: Final = 2.0
"""How long a stopping gateway waits for its last frames to be sent."""
ACTIVITY_INTERVAL_S: Final = 1.0

log = get_logger("rota.gateway")


class GatewayServer:
    """The HTTP and WebSocket server of one replica.

    Args:
        driver: The replica's driver.
        api: The internal API.
        metrics: The Prometheus metrics.
        address: The address to listen on.
        names: The host names that runners connect to, in lower case.
        metrics_token: The bearer token for `/metrics`. Defaults to the internal token.
        more: Additional routes, such as those of a folder-backed object store.
        unready: Returns why the replica is not ready, apart from a drain.
    """

    def __init__(
        self,
        driver: GatewayDriver,
        api: InternalApi,
        metrics: GatewayMetrics,
        address: ListenAddress,
        *,
        names: Collection[str],
        metrics_token: str | None = None,
        more: Sequence[BaseRoute] = (),
        unready: Unready = lambda: None,
    ) -> None:
        self.driver = driver
        self._api = api
        self._prometheus = metrics
        self._names = frozenset(names)
        self._metrics_token = metrics_token
        self._more = more
        self._unready = unready
        self._socket_tasks: set[asyncio.Task[None]] = set()
        files = limit()
        capacity = CONNECTIONS_MAX if files is None else max(files // 2, files - FILES_SPARE - idle_connections_max())
        self._connections_max = min(CONNECTIONS_MAX, capacity)
        self.serving = HttpServer(
            "The gateway",
            address,
            ws="rota.io.net.websocket_server:ActivityWebSocket",
            ws_max_size=READ_BYTES_MAX,
            ws_ping_interval=None,
            ws_ping_timeout=None,
            ws_per_message_deflate=False,
        )

    async def start(self) -> None:
        """Starts listening. Raises `SettingsError` if the address or the certificate cannot be used."""
        app = Starlette(
            routes=[
                *self._api.routes(metrics_token=self._metrics_token),
                WebSocketRoute("/v1/connect", self._connect),
                Route("/healthz", _healthy),
                Route("/readyz", self._ready),
                Route("/metrics", self._metrics),
                *self._more,
            ]
        )
        await self.serving.start(app)

    async def stop(self) -> None:
        """Flushes the last frames and closes the server. Call it after stopping the driver. Idempotent."""
        if self._socket_tasks:
            _, late = await asyncio.wait(set(self._socket_tasks), timeout=FLUSH_S)
            for task in late:
                task.cancel()
        await self._api.stop()
        await self.serving.stop()

    def unready(self) -> str | None:
        """Returns why the replica is not ready, or None if it is."""
        return DRAINING if self.driver.gateway.draining is not None else self._unready()

    async def _ready(self, _request: Request) -> Response:
        status, text = readiness(self.unready())
        return PlainTextResponse(text, status)

    async def _metrics(self, request: Request) -> Response:
        refusal = self._api.refusal(request, token=self._metrics_token)
        return refusal or Response(self._prometheus.text(), media_type="text/plain; version=0.0.4; charset=utf-8")

    async def _connect(self, websocket: WebSocket) -> None:
        host = dialled_host(websocket.headers.get("host", ""), self._names)
        refusal: Response | None = None
        if SUBPROTOCOL not in websocket.scope.get("subprotocols", ()):
            refusal = PlainTextResponse(f"This endpoint is for runners: offer the subprotocol {SUBPROTOCOL}.\n", 400)
        elif host is None:
            refusal = PlainTextResponse("This gateway has another name: set ROTA_GATEWAY_NAMES.\n", 421)
        elif len(self._socket_tasks) >= self._connections_max:
            refusal = PlainTextResponse("Too many runners are connected; try again later.\n", 503)
        if refusal is not None or host is None:
            await websocket.send_denial_response(refusal or PlainTextResponse("", 421))
            return
        await websocket.accept(subprotocol=SUBPROTOCOL)
        task = asyncio.current_task()
        assert task is not None, "a connection runs in a task"
        self._socket_tasks.add(task)
        try:
            await _RunnerSocket(websocket, self.driver).run(host)
        finally:
            self._socket_tasks.discard(task)


class _RunnerSocket:
    """One runner's WebSocket. Incoming frames go to the driver, and outgoing frames through a bounded queue."""

    def __init__(self, websocket: WebSocket, driver: GatewayDriver) -> None:
        self._websocket = websocket
        self._exchange = driver
        self._loop = asyncio.get_running_loop()
        self._outbox = SendQueue(websocket.send_text, bytes_max=OUTBOX_BYTES_MAX)
        self._closing: tuple[int, str] | None = None
        self._activity_posted_at = 0.0

    def deliver(self, text: str) -> None:
        self._outbox.put(text)

    def close(self, code: int, reason: str) -> None:
        if self._closing is None:
            self._closing = code, reason
            self._outbox.close()

    async def run(self, host: str) -> None:
        driver = self._exchange
        number = driver.join(self, host)
        protocol = self._websocket.scope["state"].get(ACTIVITY_WEBSOCKET)
        if protocol is not None:
            protocol.on_bytes = lambda: self._on_bytes(number)
        reader = asyncio.create_task(self._read(number))
        writer = asyncio.create_task(self._outbox.run())
        try:
            await asyncio.wait({reader, writer}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            driver.leave(number)
            if protocol is not None:
                protocol.on_bytes = None
            for task in (reader, writer):
                task.cancel()
            await asyncio.wait({reader, writer})
        if self._outbox.overflowed:
            log.warning("a runner is too slow to take its frames", connection=number)
        if not reader.cancelled() and (error := reader.exception()) is not None:
            log.error("a runner's session failed", connection=number, exc_info=error)
        if not writer.cancelled():
            writer.exception()  # a write failed because the connection closed, which the reader also sees
        code, reason = self._closing or (1008, "too slow to take its frames")
        with contextlib.suppress(WebSocketDisconnect, RuntimeError):  # it may be closed already
            # A close frame has room for 123 bytes of text.
            await self._websocket.close(int(code), reason.encode()[:120].decode(errors="ignore"))

    def _on_bytes(self, number: int) -> None:
        now = self._loop.time()
        if now - self._activity_posted_at >= ACTIVITY_INTERVAL_S:
            self._activity_posted_at = now
            self._exchange.bytes_received(number)

    async def _read(self, number: int) -> None:
        receive, driver = self._websocket.receive, self._exchange
        since_yield = 0
        while True:
            event = await receive()
            if event["type"] == "websocket.disconnect":
                return
            text = event.get("text")
            if text is None:
                driver.receive_invalid(number, "binary", "this protocol allows only text frames")
            else:
                self._frame(number, text)
            since_yield += 1
            if since_yield == FRAMES_PER_YIELD:
                since_yield = 0
                await asyncio.sleep(0)

    def _frame(self, number: int, text: str) -> None:
        try:
            frame = from_runner(text)
        except ProtocolError as error:
            log.info("a runner's frame is no good", connection=number, code=error.code, job_id=error.job_id)
            self._exchange.receive_invalid(number, error.code, str(error), of=error.type, job_id=error.job_id)
            return
        if frame is None:
            self._exchange.receive_invalid(number, "unknown_type", "a message of an unknown type")
        else:
            self._exchange.receive(number, frame)


async def _healthy(_request: Request) -> Response:
    return PlainTextResponse("alive\n")
