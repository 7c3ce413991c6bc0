"""The exec server's HTTP routes: `/broker` for clients; `/healthz`, `/readyz`, `/metrics` and `/overview`.

It listens on loopback by default, and elsewhere only with a token. Requests with an `Origin` header are rejected,
because otherwise any web page could run commands on its visitor's machine. An oversized frame closes only the
connection that sent it. Half-open connections are detected by pings or, if those cannot be written, by the kernel.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec
from starlette.applications import Starlette
from starlette.requests import HTTPConnection, Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import BaseRoute, Route, WebSocketRoute
from starlette.types import ASGIApp, Receive, Scope, Send
from starlette.websockets import WebSocket

from rota.errors import SettingsError
from rota.io.logs.log import get_logger
from rota.io.net.send_queue import OUTBOX_BYTES_MAX
from rota.io.net.server import HttpServer, ListenAddress, has_bearer_token, is_loopback
from rota.slots.messages import Receipt
from rota.slots.server import overview
from rota.slots.server.broker import Broker
from rota.slots.server.io.connection import ClientConnection, peer_of
from rota.slots.server.io.driver import BrokerDriver, Runner
from rota.slots.server.io.metrics import ExecServerMetrics
from rota.slots.server.stall import ProgressSample

PING_S: Final = 10.0
"""The ping interval and the pong timeout. A dead connection is detected within 20 seconds."""
FLUSH_S: Final = 2.0
"""How long a stopping exec server waits for its clients to read their last frames."""
CLIENTS_MAX: Final = 5000
"""The limit on connections. Each takes a descriptor and about 30 KB, and many systems allow 20,000 descriptors."""

log = get_logger("rota.execserver")

MakeRunner = Callable[[Callable[[str, Receipt], None], Callable[[str, ProgressSample], None]], Runner]


@dataclass(frozen=True, slots=True)
class Listen:
    """An exec server's network options.

    Attributes:
        host: The address to listen on.
        port: The port; 0 picks a free one.
        token: The bearer token that clients must send. `None` disables authentication and requires loopback.
        tls_cert: The certificate file; `None` disables TLS.
        tls_key: The file with the certificate's private key.
        ping_s: The ping interval and the pong timeout.
        outbox_bytes_max: A client that reads slowly is dropped when this many bytes are unsent.
    """

    host: str = "127.0.0.1"
    port: int = 0
    token: str | None = None
    tls_cert: str | None = None
    tls_key: str | None = None
    ping_s: float = PING_S
    outbox_bytes_max: int = OUTBOX_BYTES_MAX


class ExecServer:
    """One exec server.

    Args:
        broker: The state machine.
        listen: The network options.
        runner: Creates the object that runs commands.
        routes: Returns additional routes, such as the legacy protocol's. It is called once the driver exists.

    Raises:
        SettingsError: The host is not a loopback address and there is no token.
    """

    def __init__(
        self,
        broker: Broker,
        listen: Listen,
        runner: MakeRunner,
        *,
        routes: Callable[[ExecServer], Sequence[BaseRoute]] | None = None,
    ) -> None:
        self.check_listen(listen.host, listen.token)
        self.broker = broker
        self._listen = listen
        self._make_runner = runner
        self._routes = routes
        self._driver: BrokerDriver | None = None
        self._http = HttpServer(
            "The exec server",
            ListenAddress(listen.host, listen.port, listen.tls_cert, listen.tls_key),
            ws="rota.io.net.websocket_server:DirectWebSocket",
            ws_max_size=broker.rules.frame_bytes_max,
            ws_ping_interval=listen.ping_s,
            ws_ping_timeout=listen.ping_s,
            ws_per_message_deflate=False,
        )
        self._sessions: set[asyncio.Task[None]] = set()

    @staticmethod
    def check_listen(host: str, token: str | None) -> None:
        """Checks that an exec server may listen on `host`.

        Raises:
            SettingsError: Other machines could run commands without a token.
        """
        if token is None and not is_loopback(host):
            raise SettingsError(
                f"An exec server that listens on {host} runs commands for anyone who can reach it: set a token "
                "(ROTA_EXEC_TOKEN, or server.token in exec.toml), or listen on 127.0.0.1."
            )

    @property
    def driver(self) -> BrokerDriver:
        """The driver that runs the broker on the event loop. It exists once the server is started."""
        assert self._driver is not None, "the exec server is not started"
        return self._driver

    @property
    def port(self) -> int:
        """The port that the server listens on."""
        return self._http.port

    @property
    def address(self) -> str:
        """The server's URL for clients, such as `http://127.0.0.1:8750`."""
        return self._http.address

    async def start(self) -> None:
        """Starts listening. Idempotent.

        Raises:
            SettingsError: The address or the certificate cannot be used.
        """
        if self._http.started:
            return
        metrics = ExecServerMetrics(self.broker)
        self._driver = BrokerDriver(self.broker, self._make_runner, metrics)
        try:
            await self._http.start(self._app(metrics))
        except SettingsError:
            await self._driver.runner.stop()
            raise
        self.broker.name = f"{socket.gethostname()[:60]}:{self.port}"
        log.info("exec server started", address=self.address, instance_id=self.broker.rules.instance_id)

    async def drain(self, limit_s: float) -> None:
        """Stops granting slots, waits up to `limit_s` for running commands, and hands the rest back for a retry."""
        self.driver.drain()
        log.info("exec server drains", running=self.broker.in_use, limit_s=limit_s)
        await self.driver.runner.stop(limit_s)

    async def stop(self) -> None:
        """Terminates all commands, flushes the clients' last frames and closes. Idempotent."""
        if not self._http.started:
            return
        await self.drain(0.0)
        self.driver.stop()
        if self._sessions:
            _, late = await asyncio.wait(set(self._sessions), timeout=FLUSH_S)
            for session in late:
                session.cancel()
        await self._http.stop()
        log.info("exec server stopped")

    def _app(self, metrics: ExecServerMetrics) -> Starlette:
        extra_routes = self._routes(self) if self._routes is not None else ()
        return Starlette(
            routes=[
                WebSocketRoute("/broker", _Endpoint(self._broker_session)),
                Route("/healthz", _healthy),
                Route("/readyz", self._ready),
                Route("/metrics", self._guarded(lambda: Response(metrics.text(), media_type="text/plain"))),
                Route("/overview", self._guarded(self._overview)),
                *extra_routes,
            ]
        )

    def refusal(self, connection: HTTPConnection) -> PlainTextResponse | None:
        """Returns the error response for an unauthorised request, or `None` if it may be served."""
        if "origin" in connection.headers:
            return PlainTextResponse("Requests from web pages (with an Origin header) are not allowed.\n", 403)
        token = self._listen.token
        if token is not None and not has_bearer_token(connection.headers, token, allow_bare=True):
            return PlainTextResponse(
                "The token is missing or wrong: send Authorization: Bearer TOKEN (ROTA_EXEC_TOKEN).\n", 401
            )
        return None

    def _guarded(self, respond: Callable[[], Response]) -> Callable[[Request], Awaitable[Response]]:
        async def guarded(request: Request) -> Response:
            return self.refusal(request) or respond()

        return guarded

    async def _ready(self, _request: Request) -> Response:
        if self.broker.draining:
            return PlainTextResponse("draining\n", 503)
        return PlainTextResponse("ready\n")

    def _overview(self) -> Response:
        summary = overview.overview(self.broker, asyncio.get_running_loop().time())
        return Response(msgspec.json.encode(summary), media_type="application/json")

    async def _broker_session(self, scope: Scope, receive: Receive, send: Send) -> None:
        websocket = WebSocket(scope, receive, send)
        refusal = self.refusal(websocket)
        if refusal is None and len(self._sessions) >= CLIENTS_MAX:
            refusal = PlainTextResponse("Too many clients are connected; try again later.\n", 503)
        if refusal is not None:
            why = bytes(refusal.body).decode().strip()
            log.warning("a client is refused", peer=peer_of(websocket), status=refusal.status_code, why=why)
            await websocket.send_denial_response(refusal)
            return
        await websocket.accept()
        session = asyncio.current_task()
        assert session is not None, "ASGI apps run in a task"
        self._sessions.add(session)
        try:
            await ClientConnection(websocket, receive, send, self.driver, self._listen.outbox_bytes_max).run()
        finally:
            self._sessions.discard(session)


class _Endpoint:
    """Passes the raw ASGI connection to a handler. Starlette's own wrapper would inspect each frame twice."""

    def __init__(self, session: ASGIApp) -> None:
        self._session = session

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._session(scope, receive, send)


async def _healthy(_request: Request) -> Response:
    return PlainTextResponse("alive\n")
