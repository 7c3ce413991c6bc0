"""The worker's side of its fork server (`fork_server`): it asks for children, and replaces a server that has died.

The children of a dead server finish their jobs. The worker then watches them, and cleans up after them itself.
"""

import asyncio
import contextlib
import io
import os
import signal
import socket
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import psutil
from msgspec import structs

from rota.io import timeouts
from rota.io.logs.log import get_logger
from rota.io.process import exit_hooks
from rota.io.process.forks.fork_safety import TURNED_OFF
from rota.io.process.trees.marks import kill_marked, new_mark
from rota.io.process.trees.tree import KILL_RETRY_S, kill_tree, signal_group
from rota.settings.fields import ForkMode
from rota.worker.children.child_forks import (
    CLEANUP_S,
    MARK_BYTES,
    Exited,
    Forked,
    ForkMessage,
    Program,
    Serving,
    fork_frames,
)
from rota.worker.children.child_messages import START_S_MAX
from rota.worker.io.children import child_launcher
from rota.worker.io.children.child_socket import ChildSocket

SERVER_MODULE: Final = "rota.worker.io.children.fork_server"
WATCH_S: Final = 0.1
"""How often to check whether a child of a dead server has exited."""

log = get_logger("rota.worker")


@dataclass(frozen=True, slots=True)
class ServerProcess:
    """A fork server that has been started. `reap` blocks until it has exited."""

    pid: int
    control: socket.socket
    reap: Callable[[], object]


_PREPARED: Final[list[ServerProcess | str]] = []


def prepare(outcome: ServerProcess | str) -> None:
    """Leaves the fork of this process for its next worker, or the reason why this process cannot be forked."""
    _PREPARED[:] = [outcome]


def take_prepared() -> ServerProcess | str | None:
    """Returns what `prepare` has left, once."""
    return _PREPARED.pop() if _PREPARED else None


class Fork:
    """A process that a fork server has started.

    Attributes:
        status: Its exit status, once it and its descendants are gone. It is None if the server died first.
    """

    def __init__(self, pid: int, server: _Server) -> None:
        self.pid = pid
        self.server = server
        self.status: asyncio.Future[int | None] = asyncio.get_running_loop().create_future()

    def kill(self) -> None:
        """Kills the process. Its server kills the descendants, which would block a busy event loop for too long."""
        if not self.status.done():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
            self.server.resume()

    async def wait(self) -> int | None:
        """Returns the status of a process that is about to exit, and kills it if it does not."""
        self.server.resume()
        while not (await asyncio.wait([self.status], timeout=CLEANUP_S))[0]:
            self.kill()
        return self.status.result()


class _Server:
    """The connection to one fork server. It takes one request at a time."""

    def __init__(self, process: ServerProcess) -> None:
        self._process = process
        self._socket = ChildSocket(process.control)
        self._forks: dict[int, Fork] = {}
        self._replies: asyncio.Queue[Serving | Fork | OSError] = asyncio.Queue()
        self._closing = self._loaded = False
        self.alive = True
        self.task = asyncio.create_task(self._follow())

    async def load(self, program: Program) -> str | None:
        """Lets a new server import the program. Returns the reason if it cannot serve."""
        self._socket.send(program)
        reply = await self._reply()
        self._loaded = bool(program.fork)
        return reply.unsafe if isinstance(reply, Serving) else str(reply)

    async def fork(self, sockets: Sequence[int]) -> Fork:
        """Returns a new child, or raises OSError."""
        self.resume()
        with contextlib.suppress(ConnectionError):  # The reply says so.
            socket.send_fds(self._process.control, [new_mark().to_bytes(MARK_BYTES)], sockets)
        if isinstance(reply := await self._reply(), Fork):
            return reply
        raise OSError(str(reply))

    def resume(self) -> None:
        """Wakes the server, in case it has been suspended."""
        self._signal(signal.SIGCONT)

    async def close(self) -> None:
        """Ends the server with all its descendants, and waits for that."""
        self._closing = True
        for fork in self._forks.values():
            fork.kill()
        try:
            if self.alive and self._loaded:
                # It deletes the temporary files of its import.
                self.resume()
                with contextlib.suppress(OSError):
                    self._process.control.shutdown(socket.SHUT_WR)
                await asyncio.wait([self.task], timeout=exit_hooks.LONGEST_S)
        finally:
            if self.alive:
                kill_tree(self._process.pid)
            await self._socket.close()
        await asyncio.wait([self.task])

    def _signal(self, number: signal.Signals) -> None:
        if self.alive:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, number)

    async def _reply(self) -> Serving | Fork | OSError:
        try:
            async with timeouts.timeout(START_S_MAX):
                return await self._replies.get()
        except TimeoutError:
            await self._socket.close()
            await self._replies.get()
            return OSError(f"the fork server did not answer within {START_S_MAX:g} s")

    async def _follow(self) -> None:
        frames = fork_frames()
        try:
            while data := await self._socket.receive():
                for message in frames.feed(data):
                    self._handle(message)
            if not self._closing:
                log.warning("the fork server ended; another starts when needed", pid=self._process.pid)
            self._end()
            await asyncio.gather(*(_watch(fork, mark) for mark, fork in self._forks.items()))
        finally:
            # Children are left only if the event loop is shutting down.
            for mark, fork in self._forks.items():
                if not fork.status.done():
                    fork.kill()
                    kill_marked(mark)
                    fork.status.set_result(None)
            self._end()
            await self._socket.close()

    def _end(self) -> None:
        if self.alive:
            self._signal(signal.SIGKILL)
            signal_group(self._process.pid, signal.SIGKILL)
            self.alive = False
            with contextlib.suppress(ChildProcessError):
                self._process.reap()
            self._replies.put_nowait(OSError("the fork server ended"))

    def _handle(self, message: ForkMessage) -> None:
        match message:
            case Exited(mark, status):
                self._forks.pop(mark).status.set_result(status)
            case Forked(mark, pid, None):
                self._forks[mark] = Fork(pid, self)
                self._replies.put_nowait(self._forks[mark])
            case Forked(error=error):
                self._replies.put_nowait(OSError(error))
            case _:
                assert isinstance(message, Serving), "only the worker sends a program"
                self._replies.put_nowait(message)


async def _watch(fork: Fork, mark: int) -> None:
    """Does the work of a dead server for one of its children."""
    with contextlib.suppress(psutil.Error, OSError):
        process = psutil.Process(fork.pid)
        while process.status() != psutil.STATUS_ZOMBIE:  # noqa: ASYNC110 - only its parent can wait for a process
            await asyncio.sleep(WATCH_S)
    signal_group(fork.pid, signal.SIGKILL)
    for _ in range(round(CLEANUP_S / KILL_RETRY_S)):
        if not kill_marked(mark):
            break
        await asyncio.sleep(KILL_RETRY_S)
    fork.status.set_result(None)


class ForkClient:
    """Starts the child processes of one worker. Without `fork`, each is a new interpreter."""

    def __init__(self, *, fork: ForkMode) -> None:
        self._mode = fork
        prepared = take_prepared()
        self._prepared = prepared if isinstance(prepared, ServerProcess) else None
        unsafe = prepared if isinstance(prepared, str) else None
        self._unsafe = unsafe if fork else TURNED_OFF
        self._explained = False
        self._servers: list[_Server] = []
        """The current server comes last, after the dead ones that still have children."""
        self._turn = asyncio.Lock()
        self._requests: set[asyncio.Task[Fork]] = set()

    async def fork(self, sockets: Sequence[socket.socket | io.FileIO], program: Program) -> Fork:
        """Starts a child, or raises OSError.

        Args:
            sockets: The child's ends of its sockets, and its `ChildTimes`. They are closed here. It exits when the
                other ends are closed.
            program: What a server imports, if one must be started.
        """

        def forget(_task: object) -> None:
            self._requests.discard(request)
            for sock in sockets:
                sock.close()

        # A job that is cancelled must not interrupt an import that other jobs wait for, or leave a reply unread.
        request = asyncio.create_task(self._fork([sock.fileno() for sock in sockets], program))
        self._requests.add(request)
        request.add_done_callback(forget)
        return await asyncio.shield(request)

    async def close(self) -> None:
        """Kills the fork server and its remaining children."""
        for request in self._requests:
            request.cancel()
        await asyncio.gather(*self._requests, return_exceptions=True)
        self._adopt()
        while self._servers:
            await self._servers.pop().close()

    def _adopt(self) -> None:
        if self._prepared is not None:
            self._servers.append(_Server(self._prepared))
            self._prepared = None

    async def _fork(self, sockets: Sequence[int], program: Program) -> Fork:
        async with self._turn:
            self._adopt()
            if not self._servers or not self._servers[-1].alive:
                await self._replace_server(program)
            return await self._servers[-1].fork(sockets)

    async def _replace_server(self, program: Program) -> None:
        if self._unsafe is None:
            self._unsafe = await self._start_server(structs.replace(program, fork=self._mode))
        if self._unsafe is None:
            return
        if not self._explained:
            self._explained = True
            log.warning("child processes cannot be forked, so each imports the program", reason=self._unsafe)
        if error := await self._start_server(structs.replace(program, fork=False)):
            raise OSError(error)

    async def _start_server(self, program: Program) -> str | None:
        server = _Server(_spawn())
        self._servers = [*(one for one in self._servers if not one.task.done()), server]
        if problem := await server.load(program):
            await server.close()
        return problem


def _spawn() -> ServerProcess:
    ours, theirs = socket.socketpair()
    with theirs, contextlib.ExitStack() as on_error:
        on_error.enter_context(ours)
        process = subprocess.Popen(  # noqa: S603 - this interpreter
            child_launcher.command(SERVER_MODULE, theirs.fileno(), os.getpid()),
            pass_fds=[theirs.fileno()],
            start_new_session=True,
            stdin=subprocess.DEVNULL,
        )
        on_error.pop_all()
    return ServerProcess(process.pid, ours, process.wait)
