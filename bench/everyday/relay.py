"""A relay that puts a server a millisecond away, by holding all data for half of that in each direction.

It is one thread around `select`, whose timeout has microseconds. An event loop rounds its timers to milliseconds.
"""

import contextlib
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl, urlencode, urlsplit, urlunsplit

DELAY_S: Final = 0.0005
STOP_CHECK_S: Final = 0.05
CHUNK_BYTES: Final = 1 << 16


@contextlib.contextmanager
def delayed(dsn: str, folder: Path) -> Iterator[str]:
    """Relays a Unix socket in `folder` to the server's, and yields the connection string that goes through it."""
    parts = urlsplit(dsn)
    query = dict(parse_qsl(parts.query))
    name = f".s.PGSQL.{query['port']}"
    with relayed(Path(query["host"], name), folder / name):
        yield urlunsplit(parts._replace(query=urlencode({**query, "host": folder})))


@contextlib.contextmanager
def relayed(server: Path, path: Path) -> Iterator[Path]:
    """Relays a new Unix socket to the server's, and yields its path."""
    stopping = threading.Event()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        thread = threading.Thread(target=_relay, args=(listener, str(server), stopping))
        thread.start()
        try:
            yield path
        finally:
            stopping.set()
            thread.join()
            path.unlink()


def _relay(listener: socket.socket, server: str, stopping: threading.Event) -> None:
    sinks: dict[socket.socket, socket.socket] = {}
    held: deque[tuple[float, socket.socket, bytes]] = deque()
    with contextlib.ExitStack() as sockets:
        while not stopping.is_set():
            wait_s = max(0.0, held[0][0] - time.monotonic()) if held else STOP_CHECK_S
            for source in select.select([listener, *sinks], [], [], wait_s)[0]:
                if source is listener:
                    near = sockets.enter_context(listener.accept()[0])
                    far = sockets.enter_context(socket.socket(socket.AF_UNIX))
                    far.connect(server)
                    sinks |= {near: far, far: near}
                else:
                    data = _receive(source)
                    held.append((time.monotonic() + DELAY_S, sinks[source] if data else sinks.pop(source), data))
            while held and held[0][0] <= time.monotonic():
                _send(*held.popleft()[1:])


def _receive(source: socket.socket) -> bytes:
    try:
        return source.recv(CHUNK_BYTES)
    except ConnectionError:
        return b""


def _send(sink: socket.socket, data: bytes) -> None:
    """Passes on data, or the end of the stream if it is empty."""
    with contextlib.suppress(OSError):
        if data:
            sink.sendall(data)
        else:
            sink.shutdown(socket.SHUT_WR)
