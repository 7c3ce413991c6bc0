"""Lets all processes of a worker start a program that listens on a fixed port, at import or in a lifespan hook.

One worker process keeps the port. In the others it is redirected: `bind` takes a free port of the loopback interface.

A program may handle a port that is in use, by trying the next one or by treating it as a lock. So a port is redirected
only after its error has ended the start of a process. That process reports the port to its parent, which replaces it.
The error does not contain the port. So the first report is `UNKNOWN`, and only the replacements wrap `bind`.
"""

import contextlib
import errno
import os
import socket
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, Final

from rota.io import gevent_support, patches

UNKNOWN: Final = -1
redirected: Final[dict[int, bool]] = {}
"""For each reported port, whether it is redirected in this process."""
reserved: Final[set[int]] = set()
"""The ports of Rota's own servers, which are never released."""
_is_replaceable = False
_LOOPBACK: Final = {socket.AF_INET: "127.0.0.1", socket.AF_INET6: "::1"}


def configure(decided: Mapping[int, bool]) -> None:
    """Sets `redirected`. Call it before the program starts, and only in a process that its parent can replace."""
    global _is_replaceable  # noqa: PLW0603 - a fact about this process
    _is_replaceable = True
    redirected.update(decided)
    if redirected:
        _wrap_bind()


def in_use(error: BaseException) -> int | None:
    """Returns the port whose `bind` has led to this error, if there is one and `configure` has been called."""
    chain = [error]
    for one in chain:
        if port := vars(one).get("_rota_port"):
            return int(port)
        if _is_replaceable and not redirected and isinstance(one, OSError) and one.errno == errno.EADDRINUSE:
            return UNKNOWN
        causes = one.exceptions if isinstance(one, BaseExceptionGroup) else (one.__cause__, one.__context__)
        chain += [cause for cause in causes if cause is not None and cause not in chain]
    return None


def to_report(error: BaseException) -> int | None:
    """Like `in_use`, but returns None if the parent has already decided about the port."""
    return None if (port := in_use(error)) in redirected else port


def release(port: int) -> None:
    """Frees a port for another process. The program's server in this one is redirected."""
    for sock in sockets_on(port) if port not in reserved else ():
        with contextlib.suppress(OSError):
            sock.getpeername()
            continue  # A request is being served.
        is_blocking = os.get_blocking(sock.fileno())
        with contextlib.suppress(OSError), sock.dup() as old, socket.socket(sock.family, sock.type) as new:
            os.set_blocking(new.fileno(), is_blocking)
            _bind_free_port(new)
            if new.type == socket.SOCK_STREAM:
                new.listen()
            os.dup2(new.fileno(), sock.fileno(), inheritable=False)
            old.shutdown(socket.SHUT_RDWR)  # A waiting thread or a fork would keep it open.


def sockets_on(port: int) -> Iterator[socket.socket]:
    """Yields the sockets of this process that have this local port. Each is valid until the next."""
    for fd in map(int, os.listdir("/dev/fd")):
        with contextlib.suppress(OSError), borrowed(fd) as sock:
            if sock.family in _LOOPBACK and sock.getsockname()[1] == port:
                yield sock


@contextlib.contextmanager
def borrowed(fd: int) -> Iterator[socket.socket]:
    """Wraps a descriptor in a socket object, and leaves it open."""
    with contextlib.ExitStack() as stack:
        # In these cases the object makes the descriptor non-blocking. Otherwise a fork leaves that flag to its parent.
        if socket.getdefaulttimeout() is not None or gevent_support.is_patched():
            stack.callback(os.set_blocking, fd, os.get_blocking(fd))
        sock = socket.socket(fileno=fd)
        stack.callback(sock.detach)
        yield sock


def _bind_free_port(sock: socket.socket) -> None:
    try:
        sock.bind((_LOOPBACK[sock.family], 0))
    except OSError:  # Many containers have IPv6 sockets, but no IPv6 loopback address.
        sock.bind(("", 0))


@cache
def _wrap_bind() -> None:
    original = socket.socket.bind

    def bind(sock: socket.socket, address: Any, /) -> None:
        port = address[1] if sock.family in _LOOPBACK else 0
        if redirected.get(port):
            _bind_free_port(sock)
            return
        try:
            original(sock, address)
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                vars(error)["_rota_port"] = port
            raise

    patches.install(socket.socket, "bind", lambda _: bind, reason="redirect a port that is in use")
