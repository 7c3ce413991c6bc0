"""The server of the health port.

It has its own thread, so that it answers while a program is being imported and while a hook or a handler blocks the
main event loop. It needs only h11: the web stack of `rota.io.net.server` would add about 8 MB to a worker.
"""

import asyncio
import contextlib
import errno
import os
import selectors
import socket
import threading
from http import HTTPStatus
from typing import Final

import h11

from rota.errors import SettingsError
from rota.io.health.state import LIVE_PATH, READY_PATH, Health
from rota.io.process.supervision import ports

REQUEST_S: Final = 10.0
"""The time limit of a connection. Without it, a silent client would hold a file descriptor."""
CONNECTIONS_MAX: Final = 64
"""Beyond this many, the oldest connection is closed, so that silent clients cannot keep a probe out."""
READ_BYTES: Final = 16 * 1024


def listen(host: str, port: int) -> socket.socket:
    """Opens the health port. The host `::` means all IPv4 and IPv6 addresses.

    Raises:
        SettingsError: The address cannot be used.
    """
    try:
        if host == "::":
            if socket.has_dualstack_ipv6():
                return socket.create_server((host, port), family=socket.AF_INET6, dualstack_ipv6=True)
            return socket.create_server(("", port))
        return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except (OSError, TypeError, UnicodeError) as error:
        if isinstance(error, OSError) and error.errno == errno.EADDRINUSE:
            advice = "another program has this port. Give each service on a host its own ROTA_HEALTH_PORT"
        else:
            advice = f"{str(error).partition(' (while')[0]}. Check ROTA_HEALTH_HOST and ROTA_HEALTH_PORT"
        raise SettingsError(f"The health probes cannot listen on {host}:{port}: {advice}.") from None


class HealthServer:
    """Answers probes on a listening socket, from its creation until `detach` or the end of the process.

    Attributes:
        port: The port of the socket.
    """

    def __init__(self, health: Health, listener: socket.socket) -> None:
        self.port: int = listener.getsockname()[1]
        self._routes = {LIVE_PATH: health.live, READY_PATH: health.ready}
        self._listener = listener
        self._connections: dict[asyncio.Task[None], asyncio.StreamWriter] = {}
        self._stopping = asyncio.Event()
        # A fork would inherit an epoll descriptor, and take it for an event loop of the program.
        self._loop = asyncio.SelectorEventLoop(selectors.PollSelector())
        ports.reserved.add(self.port)
        # A process that the application starts must not keep the port open after this one has exited.
        listener.set_inheritable(False)
        os.register_at_fork(after_in_child=self._close_in_fork)
        self._thread = threading.Thread(target=self._run, name="rota-health", daemon=True)
        self._thread.start()

    def detach(self) -> int:
        """Finishes the open requests, and returns a descriptor of the socket. New probes wait in its backlog."""
        descriptor = os.dup(self._listener.fileno())
        self._loop.call_soon_threadsafe(self._stopping.set)
        self._thread.join()
        return descriptor

    def _close_in_fork(self) -> None:
        if self._listener.fileno() >= 0:
            self._listener.close()
            # The descriptors of open probes stay valid, because their objects may still close them.
            with socket.socket() as unconnected:
                for probe in ports.sockets_on(self.port):
                    os.dup2(unconnected.fileno(), probe.fileno(), inheritable=False)

    def _run(self) -> None:
        with contextlib.closing(self._loop):
            self._loop.run_until_complete(self._serve())

    async def _serve(self) -> None:
        server = await asyncio.start_server(self._on_connection, sock=self._listener)
        await self._stopping.wait()
        # Closing the server first would drop a connection that has been accepted but has no task yet.
        self._loop.remove_reader(self._listener)
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(others)
        server.close()

    def _on_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._connections) >= CONNECTIONS_MAX:
            self._connections.pop(next(iter(self._connections))).close()
        task = asyncio.create_task(self._answer(reader, writer))
        self._connections[task] = writer
        task.add_done_callback(lambda _: self._connections.pop(task, None))

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        http = h11.Connection(h11.SERVER)
        with contextlib.closing(writer), contextlib.suppress(OSError, h11.ProtocolError):
            async with asyncio.timeout(REQUEST_S):
                while (request := http.next_event()) is h11.NEED_DATA:
                    http.receive_data(await reader.read(READ_BYTES))
            if isinstance(request, h11.Request):
                status, text = self._route(request)
                body = text.encode()
                headers = [
                    ("Content-Type", "text/plain; charset=utf-8"),
                    ("Content-Length", str(len(body))),
                    ("Allow", "GET, HEAD"),
                    ("Cache-Control", "no-store"),
                    ("Connection", "close"),
                ]
                head = http.send(h11.Response(status_code=status, reason=HTTPStatus(status).phrase, headers=headers))
                writer.write((head or b"") + (b"" if request.method == b"HEAD" else body))

    def _route(self, request: h11.Request) -> tuple[int, str]:
        route = self._routes.get(request.target.decode("latin-1").partition("?")[0])
        if route is None:
            return 404, f"This port answers {LIVE_PATH} and {READY_PATH}.\n"
        return route() if request.method in (b"GET", b"HEAD") else (405, "Use GET or HEAD.\n")
