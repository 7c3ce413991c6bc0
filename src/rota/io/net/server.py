"""The embedded HTTP and WebSocket server behind the exec server, the gateway, the console and the workers' metrics.

It runs an ASGI app under uvicorn on the caller's event loop and leaves signal handling to the caller. On top of uvicorn
it adds limits on request headers and idle connections, and a kernel timeout for half-open connections.
"""

import asyncio
import contextlib
import errno
import functools
import hmac
import ipaddress
import logging
import re
import socket
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, cast

import uvicorn
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from rota.errors import SettingsError
from rota.formats.textfiles import TextFileError
from rota.io import private_api, timeouts
from rota.io.net.pem import pem_file
from rota.io.process.supervision import ports
from rota.io.process.system import open_files

BACKLOG: Final = 2048
HEAD_S_MAX: Final = 10.0
"""The time limit for a request's line and headers. Without it, a silent or slow client holds a file descriptor."""
HEAD_BYTES_MAX: Final = 1024 * 1024
"""The size limit for a request's line and headers. The legacy exec protocol puts a whole job of up to 768 KiB in its
URL.
"""
IDLE_S: Final = 620.0
"""How long an idle connection stays open. A load balancer answers 502 if it reuses one that is being closed, so it must
close first: most do after 60 s, and Google Cloud's after 600 s.
"""
IDLE_AFTER_S: Final = 5
"""A connection counts as idle this long after a response. Closing it sooner would often meet the next request."""
IDLE_CONNECTIONS_MAX: Final = 1000
"""Any client can leave a connection idle, so beyond this many, the one that has been idle longest is closed."""
UNACKNOWLEDGED_S: Final = 20.0
"""The kernel drops a connection whose peer has acknowledged nothing for this long."""
WEBSOCKET_UVICORN_MIN: Final = (0, 46)
"""The oldest uvicorn whose WebSocket protocol `websocket_server.py` can extend. Applications often pin an older one,
so a server names its protocol as a string, which uvicorn imports at the start.
"""
ACTIVITY_WEBSOCKET: Final = "rota.protocol"
DIRECT_WEBSOCKET: Final = "rota.straight"
FRAMES_IN_A_ROW: Final = 64
"""After this many consecutive frames from one client, other clients get a turn."""

_HTTP_NAMES: Final = (
    "on_message_begin",
    "on_headers_complete",
    "timeout_keep_alive_handler",
    "timeout_keep_alive_task",
    "transport",
    "cycle",
    "connections",
    "loop",
)


class _DenialFilter(logging.Filter):
    """Drops the error that uvicorn logs for a denied WebSocket handshake, which it mistakes for an unanswered one."""

    def filter(self, record: logging.LogRecord) -> bool:
        return record.msg != "ASGI callable returned without completing handshake."


_DENIAL_FILTER: Final = _DenialFilter()


@dataclass(frozen=True, slots=True)
class ListenAddress:
    """The address that a server listens on.

    Attributes:
        host: The host name or IP address.
        port: The port; 0 picks a free one.
        tls_cert: The certificate file; `None` disables TLS.
        tls_key: The file with the certificate's private key.
        family: Restricts the resolution of `host` to IPv4 or IPv6.
    """

    host: str = "127.0.0.1"
    port: int = 0
    tls_cert: str | None = None
    tls_key: str | None = None
    family: socket.AddressFamily = socket.AF_UNSPEC


class HttpServer:
    """Serves an ASGI app between `start` and `stop`. `stop` may be called twice.

    Args:
        name: The server's name in error messages, such as `The gateway`.
        listen: The address to listen on.
        options: Additional uvicorn options, such as WebSocket limits.
    """

    def __init__(self, name: str, listen: ListenAddress, **options: Any) -> None:
        self._name = name
        self._listen = listen
        self._options = options
        self._socket: socket.socket | None = None
        self._server: _Server | None = None
        self._task: asyncio.Task[None] | None = None

    @property
    def started(self) -> bool:
        """Whether the server is running."""
        return self._server is not None

    @property
    def port(self) -> int:
        """The port that the server listens on."""
        assert self._socket is not None, "the server is not started"
        port: int = self._socket.getsockname()[1]
        return port

    @property
    def address(self) -> str:
        """The server's URL, such as `http://127.0.0.1:8750`."""
        host = f"[{self._listen.host}]" if ":" in self._listen.host else self._listen.host
        return f"{'https' if self._listen.tls_cert else 'http'}://{host}:{self.port}"

    async def start(self, app: ASGIApp) -> None:
        """Starts listening.

        Raises:
            SettingsError: The address, the certificate or the installed uvicorn cannot be used.
        """
        if self._options.get("ws", "none") != "none":
            require_websockets(self._name)
        private_api.require(uvicorn.Server, "capture_signals", "startup")
        private_api.require(HttpToolsProtocol, *_HTTP_NAMES)
        options: dict[str, Any] = {"ws": "none", "timeout_graceful_shutdown": 1, **self._options}
        protocol: Any = functools.partial(_IdleLimitProtocol, idle={})
        app = _with_shutdown_response(app)
        config = uvicorn.Config(
            app,
            http=protocol,
            loop="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            server_header=False,
            proxy_headers=False,
            backlog=BACKLOG,
            timeout_keep_alive=IDLE_AFTER_S,
            **options,
        )
        try:
            with contextlib.ExitStack() as stack:
                config.ssl_certfile, config.ssl_keyfile = (
                    stack.enter_context(pem_file(path)) if path else None
                    for path in (self._listen.tls_cert, self._listen.tls_key)
                )
                config.load()
        except (OSError, ssl.SSLError, TextFileError) as error:
            raise SettingsError(f"The certificate {self._listen.tls_cert} cannot be used: {error}.") from None
        logging.getLogger("uvicorn.error").addFilter(_DENIAL_FILTER)
        self._socket = self._bind()
        self._server = _Server(config)
        self._task = asyncio.create_task(self._server.serve(sockets=[self._socket]))
        await self._server.ready.wait()

    async def stop(self) -> None:
        """Closes all connections and stops listening."""
        server, self._server = self._server, None
        if server is None or self._task is None:
            return
        server.should_exit = True
        await asyncio.wait({self._task})

    def _bind(self) -> socket.socket:
        host, port = self._listen.host, self._listen.port
        try:
            family, _, _, _, address = socket.getaddrinfo(host, port, self._listen.family, socket.SOCK_STREAM)[0]
            bound = socket.create_server(address[:2], family=family, backlog=BACKLOG)
        except (OSError, UnicodeError) as error:
            in_use = isinstance(error, OSError) and error.errno == errno.EADDRINUSE
            reason = "another program has this port. Stop it, or choose another port" if in_use else str(error)
            raise SettingsError(f"{self._name} cannot listen on {host}:{port}: {reason}.") from None
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            # Accepted sockets inherit this. It detects a dead peer even when the send buffer is too full for a ping.
            bound.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(UNACKNOWLEDGED_S * 1000))
        # Accepted sockets inherit this too. asyncio sets it only on sockets created with an explicit protocol number.
        # Without it, a small frame waits up to 40 ms for the acknowledgement of the previous one.
        bound.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        ports.reserved.add(port)
        return bound


def _with_shutdown_response(app: ASGIApp) -> ASGIApp:
    """Responds with 503 to the requests that a shutdown cancels. uvicorn would send 500, which clients do not retry."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await app(scope, receive, send)
        except asyncio.CancelledError:
            if scope["type"] != "http":
                raise
            response = JSONResponse({"code": "shutting_down", "message": "The server is shutting down."}, 503)
            with contextlib.suppress(RuntimeError):  # A response has begun, so uvicorn closes the connection.
                await response(scope, receive, send)

    return serve


class _Server(uvicorn.Server):
    """A uvicorn server that installs no signal handlers and reports when it is ready."""

    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self.ready = asyncio.Event()

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        await super().startup(sockets)
        self.ready.set()


class HeaderLimitProtocol(HttpToolsProtocol):
    """uvicorn's HTTP protocol with time and size limits on the request line and headers, which uvicorn lacks."""

    _head_timer: timeouts.Timer | None = None
    _head_bytes = 0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._start_head()

    def connection_lost(self, exc: Exception | None) -> None:
        self._finish_head()
        super().connection_lost(exc)

    def data_received(self, data: bytes | memoryview) -> None:
        if self._head_timer is not None:
            self._head_bytes += len(data)
            if self._head_bytes > HEAD_BYTES_MAX:
                self.transport.abort()
                return
        super().data_received(data)

    def on_message_begin(self) -> None:
        super().on_message_begin()
        if self._head_timer is None:
            self._start_head()

    def on_headers_complete(self) -> None:
        self._finish_head()
        super().on_headers_complete()

    def _start_head(self) -> None:
        self._head_bytes = 0
        self._head_timer = timeouts.Timer(HEAD_S_MAX, self.transport.abort)

    def _finish_head(self) -> None:
        timer, self._head_timer = self._head_timer, None
        if timer is not None:
            timer.cancel()


class _IdleLimitProtocol(HeaderLimitProtocol):
    """Keeps a limited number of idle connections open for `IDLE_S`.

    Args:
        idle: The server's idle connections, oldest first, with the timers that close them.
    """

    def __init__(self, *args: Any, idle: dict[_IdleLimitProtocol, asyncio.TimerHandle], **options: Any) -> None:
        super().__init__(*args, **options)
        self._idle = idle

    def connection_lost(self, exc: Exception | None) -> None:
        self._end_idle()
        super().connection_lost(exc)

    def data_received(self, data: bytes | memoryview) -> None:
        self._end_idle()
        super().data_received(data)
        # Any data cancels uvicorn's timer, and only a response restarts it. An empty line, or the rest of a body that
        # was refused, gets none. After an upgrade, `connections` has the WebSocket's protocol in place of this one.
        answered = self.cycle is not None and self.cycle.response_complete
        if answered and self.timeout_keep_alive_task is None and self in self.connections:
            self.timeout_keep_alive_task = self.loop.call_later(IDLE_AFTER_S, self.timeout_keep_alive_handler)

    def timeout_keep_alive_handler(self) -> None:
        """Counts the connection as idle. uvicorn calls this `IDLE_AFTER_S` after a response."""
        if self.transport.is_closing():
            return
        self._idle[self] = self.loop.call_later(IDLE_S, self._close_idle)
        if len(self._idle) > idle_connections_max():
            next(iter(self._idle))._close_idle()

    def _close_idle(self) -> None:
        """Closes the connection, after a moment in which a request that arrived during a pause is read."""
        self._end_idle()
        # uvicorn cancels this timer when data arrives.
        self.timeout_keep_alive_task = cast(asyncio.TimerHandle, timeouts.Timer(timeouts.STEP_S, self.transport.close))

    def _end_idle(self) -> None:
        if (timer := self._idle.pop(self, None)) is not None:
            timer.cancel()


def require_websockets(name: str) -> None:
    """Raises `SettingsError` if uvicorn is too old to serve WebSockets. `name` is the subject of the message."""
    if tuple(map(int, re.findall(r"\d+", uvicorn.__version__))) < WEBSOCKET_UVICORN_MIN:
        needed = ".".join(map(str, WEBSOCKET_UVICORN_MIN))
        raise SettingsError(
            f"{name} needs uvicorn {needed} or later, but {uvicorn.__version__} is installed. "
            f"Run pip install 'uvicorn>={needed}', in a separate environment if your application needs the older one."
        )


def idle_connections_max() -> int:
    """Returns how many idle connections a server keeps. They take at most an eighth of the open-file limit."""
    files = open_files.limit()
    return IDLE_CONNECTIONS_MAX if files is None else min(IDLE_CONNECTIONS_MAX, files // 8)


def has_bearer_token(headers: Mapping[str, str], token: str, *, allow_bare: bool = False) -> bool:
    """Returns whether a request's `Authorization` header carries the given bearer token.

    Args:
        headers: The request headers, as Starlette decodes them.
        token: The expected token.
        allow_bare: Also accept a header that holds only the token, without the `Bearer` scheme.
    """
    header = headers.get("authorization", "")
    scheme, _, received = header.partition(" ")
    if scheme.lower() != "bearer":  # Scheme names are case-insensitive (RFC 9110, section 11.1).
        if not allow_bare:
            return False
        received = header
    # Headers are decoded as latin-1, so encoding restores the bytes that were sent. The comparison takes constant time,
    # so that its duration does not reveal how much of a guess is right.
    return hmac.compare_digest(received.encode("latin-1").strip(), token.encode())


def is_loopback(host: str) -> bool:
    """Returns whether a server listening on `host` can be reached only from this machine."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
