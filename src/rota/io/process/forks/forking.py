"""Forks a process that has imported a program, so that the copy behaves as if it had imported the program itself."""

import contextlib
import fcntl
import gc
import logging
import os
import socket
import stat
import sys
import warnings
from collections.abc import Callable
from functools import cache, partial
from typing import Any

from rota.io.process.cleanup import buffered_files, exit_guard, own_files
from rota.io.process.forks.import_watch import watch
from rota.io.process.supervision import ports
from rota.io.process.trees.tree import children_of


def fork() -> int:
    """Like `os.fork`, but the copy gets its own random numbers and file positions. Check `why_unsafe` first."""
    repairs = _repairs()
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()
    buffered_files.flush()
    buffered_files.flush_native()
    positions, connected = _read_positions(), {fd: os.fstat(fd).st_ino for fd in connections()}
    processes, may_delete = children_of(os.getpid()), bool(own_files.deleting_hooks())
    gc.freeze()  # A collection would otherwise copy the shared pages.
    if pid := plain_fork():
        return pid
    own_files.track(may_delete)
    exit_guard.protect_parent(processes=processes, connections=connected)
    repairs = [*repairs, *(partial(_reopen, *position) for position in positions)]
    for repair in repairs:
        # An exception must not return into the parent's code.
        with contextlib.suppress(Exception):
            repair()
    return 0


def plain_fork() -> int:
    """Like `os.fork`, without the warning about threads, which `why_unsafe` judges one by one."""
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        return os.fork()


def open_descriptors() -> dict[int, str]:
    """Returns what each file descriptor refers to, except for the standard streams and their copies (Linux)."""
    found = {}
    for name in os.listdir("/proc/self/fd") if os.path.isdir("/proc/self/fd") else ():
        with contextlib.suppress(FileNotFoundError):
            found[int(name)] = os.readlink(f"/proc/self/fd/{name}")
    standard = {found.get(fd) for fd in range(3)}
    return {fd: target for fd, target in found.items() if target not in standard}


def connections() -> dict[int, str]:
    """Returns the peer of each outgoing connection. Datagrams, as to syslog, and health probes do not count."""
    listening, peers = set(), []
    for fd in [fd for fd, target in open_descriptors().items() if target.startswith("socket:")]:
        with contextlib.suppress(OSError), ports.borrowed(fd) as sock:
            local = name[1] if isinstance(name := sock.getsockname(), tuple) else name
            if sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                listening.add(local)
            elif sock.type == socket.SOCK_STREAM and (peer := sock.getpeername()):
                peers.append((fd, local, f"{peer[0]}:{peer[1]}" if isinstance(peer, tuple) else peer))
    return {fd: peer for fd, local, peer in peers if local not in listening}


def _read_positions() -> list[tuple[int, int]]:
    positions = []
    for fd in open_descriptors():
        with contextlib.suppress(OSError):
            if stat.S_ISREG(os.fstat(fd).st_mode) and fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
                positions.append((fd, os.lseek(fd, 0, os.SEEK_CUR)))
    return positions


def _reopen(fd: int, position: int) -> None:
    own = os.open(f"/proc/self/fd/{fd}", os.O_RDONLY)
    os.lseek(own, position, os.SEEK_SET)
    os.dup2(own, fd, inheritable=os.get_inheritable(fd))
    os.close(own)


@cache
def _repairs() -> list[Callable[[], object]]:
    """Returns what a fork must reset. Forks reuse the result for their own forks."""
    observed = watch()
    observed.end()
    repairs = observed.generators.repairs(observed.objects)
    if handlers := sys.modules.get("logging.handlers"):
        for one in observed.objects:
            if isinstance(one, handlers.BaseRotatingHandler):
                repairs.append(partial(_close_log_file, one))
            elif isinstance(one, handlers.BufferingHandler):
                repairs.append(partial(lambda handler: handler.buffer.clear(), one))
    return repairs


def _close_log_file(handler: logging.StreamHandler[Any]) -> None:
    """Makes the handler open its file again, which another process may have rotated since the import."""
    if stream := handler.setStream(None):
        stream.close()
