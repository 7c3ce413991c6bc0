"""Receives a worker's messages in its child process.

The main thread reads the jobs itself, so that no other thread has to wake for a job. Messages about the running job
arrive on a second socket, which a thread reads. They carry the number of their run, because they can overtake that run
or arrive after the next one has begun.
"""

import os
import select
import socket
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress

from rota.io.postgres import served
from rota.io.process.supervision import ports
from rota.io.process.trees.tree import kill_own_tree
from rota.worker.children.child_messages import (
    READ_BYTES,
    Begin,
    Exit,
    ForRun,
    Frames,
    Message,
    Run,
)
from rota.worker.io.children.child_host import ChildHost


class Inbox:
    """The two sockets from the worker. If one of them closes, the process exits, because its job has no lease.

    Args:
        jobs: Carries `Begin`, `Run` and `Exit`.
        updates: Carries `ForRun`.
        host: Receives what the messages say.
    """

    def __init__(self, jobs: socket.socket, updates: socket.socket, host: ChildHost) -> None:
        self._jobs = _messages(jobs)
        self._updates = _messages(updates)
        self._host = host
        self._begun = threading.Condition()
        self._runs = 0

    def next_job(self) -> Run | None:
        """Waits for the next job, and prepares the host for it. Returns None if the process must exit."""
        host = self._host
        while True:
            match next(self._jobs):
                case Run() as request:
                    with self._begun:
                        host.begin(request)
                        self._runs += 1
                        self._begun.notify()
                    return request
                case Begin() as begin:
                    sys.path[:] = begin.sys_path
                    os.environb.update(begin.environ)
                    with suppress(OSError):
                        os.chdir(begin.folder)
                    ports.configure(dict.fromkeys(begin.redirected_ports, True))
                    host.logs.worker = begin.logs
                    host.database = begin.database
                    served.by_process = None if begin.database is None else begin.database.name
                    host.child_hooks.setup = begin.hooks
                case other:
                    assert isinstance(other, Exit), "other messages come on the second socket"
                    return None

    def read_updates(self) -> None:
        """Passes each update to the host while its run is the latest. Call it in a thread of its own."""
        for message in self._updates:
            assert isinstance(message, ForRun), "other messages come on the first socket"
            with self._begun:
                while self._runs < message.number:
                    self._begun.wait()
                if self._runs == message.number:
                    self._host.update(message.update)


def _messages(sock: socket.socket) -> Iterator[Message]:
    frames, readable = Frames(), select.poll()
    readable.register(sock, select.POLLIN)
    with suppress(ConnectionError):
        # On Linux, a thread that waits in `recv` is also woken whenever the worker reads from this socket.
        while readable.poll() and (data := sock.recv(READ_BYTES)):
            yield from frames.feed(data)
    kill_own_tree()
