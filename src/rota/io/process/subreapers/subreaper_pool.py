"""A pool of subreaper processes, which run the commands of an exec server or a runner.

Subreapers are started on demand by a small fork server and are reused. A command needs no thread and no child watcher,
because the subreaper reports its exit on a socket. A short command costs one message each way, with no file descriptor,
timer or task. The other side is `rota.io.process.subreapers.subreaper`.
"""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, Protocol

from rota.io import timeouts
from rota.io.logs.log import get_logger
from rota.io.process.subreapers.messages import CommandExited, Frames, Outputs, Ready, RunCommand, StopCommand, frame
from rota.io.process.system.fd_passing import receive

START_S_MAX: Final = 30.0
"""How long a subreaper may take to start."""
KEEPS_SENT_SOCKETS: Final = sys.platform != "linux"
"""Linux does not need this, and without it an end of file reports at once that a new subreaper has died."""
WATCH_S: Final = 0.1
"""How often to check that the fork server is alive while a subreaper starts."""
CLOSE_S_MAX: Final = 15.0
"""How long the fork server may take to exit. It waits up to 10 seconds for its subreapers."""
READ_BYTES: Final = 64 * 1024
PACKAGE: Final = Path(__file__).parents[3]

# An empty module replaces `rota/__init__.py`, which would load the database driver and much else into every subreaper.
_PROGRAM: Final = """
import sys, types
package = types.ModuleType("rota")
package.__path__ = [sys.argv[1]]
sys.modules["rota"] = package
from rota.io.process.subreapers.fork_server import main
main()
"""

log = get_logger("rota.execserver")


class SubreaperDied(Exception):
    """The subreaper exited or could not be started. Its command is gone too."""


class CommandListener(Protocol):
    """Receives the events of one command. Its methods must not raise."""

    def outputs(self, so_far: Outputs, stdout: int, stderr: int) -> None:
        """Takes over the output pipes of a command that is still running. Called at most once, and never for a command
        that was given its own streams.
        """

    def outputs_lost(self) -> None:
        """Called instead of `outputs` if this process has too many open files to receive the pipes."""

    def ended(self, ended: CommandExited) -> None:
        """Called when all processes of the command have exited."""

    def died(self, error: SubreaperDied) -> None:
        """Called when the subreaper has died, and the command with it."""


class Subreaper:
    """A handle to one subreaper process, which runs one command at a time.

    Attributes:
        pid: The subreaper's process id. All its descendants belong to its command.
        ready: Resolves when the process has started.
    """

    def __init__(self, sock: socket.socket, died: Callable[[Subreaper], None]) -> None:
        self.pid = 0
        self.ready: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._loop = asyncio.get_running_loop()
        self._socket = sock
        self._on_close = died
        self._frames = Frames()
        self._descriptors: list[int] = []
        self._listener: CommandListener | None = None
        self._send_task: asyncio.Task[None] | None = None
        self._loop.add_reader(sock, self._readable)

    @property
    def alive(self) -> bool:
        """Whether the connection to the subreaper is still open."""
        return self._socket.fileno() >= 0

    def begin(self, run: RunCommand, descriptors: Sequence[int], listener: CommandListener) -> None:
        """Starts a command. The caller closes the descriptors. The listener is never called before this method returns.

        Raises:
            SubreaperDied: The subreaper cannot be reached. The listener will not be called.
        """
        assert self._listener is None, "one command at a time"
        data = frame(run)
        try:
            sent = socket.send_fds(self._socket, [data], descriptors) if descriptors else self._socket.send(data)
        except OSError as error:
            self.close()
            raise SubreaperDied(f"The subreaper process cannot be reached: {error}") from None
        self._listener = listener
        if sent < len(data):
            self._send_task = self._loop.create_task(self._send_rest(data[sent:]))

    async def _send_rest(self, data: bytes) -> None:
        try:
            await self._loop.sock_sendall(self._socket, data)
        except OSError:
            self.close()

    def run(self, run: RunCommand, descriptors: Sequence[int]) -> asyncio.Future[CommandExited]:
        """Starts a command with the given stdin, stdout and stderr. The caller closes the descriptors.

        Returns:
            A future that resolves when all processes of the command have exited, or fails with `SubreaperDied`.

        Raises:
            SubreaperDied: The subreaper cannot be reached.
        """
        assert descriptors, "the command needs its own streams"
        listener = _FutureListener(self._loop)
        self.begin(run, descriptors, listener)
        return listener.exited

    def stop(self, *, now: bool) -> None:
        """Sends SIGTERM to all processes of the command, or SIGKILL if `now`. Safe to repeat, and when idle.

        It also resumes the subreaper, in case the command has sent it SIGSTOP. Against a command that keeps doing so,
        the call must be repeated.
        """
        with contextlib.suppress(OSError):
            self._socket.send(frame(StopCommand(now)))
        if self.alive and self.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGCONT)

    def close(self) -> None:
        """Closes the socket, which makes the subreaper kill its command and exit. Safe to repeat."""
        if not self.alive:
            return
        self._loop.remove_reader(self._socket)
        self._socket.close()
        self._close_descriptors()
        error = SubreaperDied("The subreaper process exited, and the command with it")
        if not self.ready.done():
            self.ready.set_exception(error)
            self.ready.exception()  # Mark it as retrieved: there may be no waiter.
        listener, self._listener = self._listener, None
        if listener is not None:
            listener.died(error)
        self._on_close(self)

    def _close_descriptors(self) -> None:
        descriptors, self._descriptors = self._descriptors, []
        for descriptor in descriptors:
            os.close(descriptor)

    def _readable(self) -> None:
        try:
            data, descriptors = receive(self._socket, READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data, descriptors = b"", []
        self._descriptors += descriptors
        if not data:
            self.close()
            return
        for message in self._frames.feed(data):
            if isinstance(message, Ready):
                self.pid = message.pid
                if not self.ready.done():
                    self.ready.set_result(None)
            elif isinstance(message, Outputs) and self._listener is not None:
                if len(self._descriptors) == 2:
                    (stdout, stderr), self._descriptors = self._descriptors, []
                    self._listener.outputs(message, stdout, stderr)
                else:  # The kernel dropped them, because this process has too many open files.
                    self._close_descriptors()
                    self._listener.outputs_lost()
            elif isinstance(message, CommandExited) and self._listener is not None:
                listener, self._listener = self._listener, None
                listener.ended(message)


class _FutureListener:
    """A `CommandListener` that resolves a future."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.exited: asyncio.Future[CommandExited] = loop.create_future()

    def outputs(self, so_far: Outputs, stdout: int, stderr: int) -> None:
        raise AssertionError("the command has its own streams")

    def outputs_lost(self) -> None:
        raise AssertionError("the command has its own streams")

    def ended(self, ended: CommandExited) -> None:
        if not self.exited.done():
            self.exited.set_result(ended)

    def died(self, error: SubreaperDied) -> None:
        if not self.exited.done():
            self.exited.set_exception(error)
            self.exited.exception()  # Mark it as retrieved: there may be no waiter.


class SubreaperPool:
    """Starts subreapers on demand and keeps idle ones for reuse."""

    def __init__(self) -> None:
        self._idle: list[Subreaper] = []
        self._all: set[Subreaper] = set()
        self._control: socket.socket | None = None
        self._fork_server: subprocess.Popen[bytes] | None = None

    def take_idle(self) -> Subreaper | None:
        """Returns an idle subreaper, or None if `take` would have to start one."""
        while self._idle:
            subreaper = self._idle.pop()
            if subreaper.alive:
                return subreaper
        return None

    async def take(self) -> Subreaper:
        """Returns an idle subreaper, and starts one if necessary.

        Raises:
            SubreaperDied: None could be started.
        """
        return self.take_idle() or await self._start()

    def give_back(self, subreaper: Subreaper) -> None:
        """Returns a subreaper to the pool after its command has exited."""
        if subreaper.alive:
            self._idle.append(subreaper)

    async def close(self) -> None:
        """Stops all subreapers, their commands and the fork server. Safe to repeat."""
        self._idle.clear()
        for subreaper in list(self._all):
            subreaper.close()
        if self._control is not None:
            self._control.close()
            self._control = None
        fork_server, self._fork_server = self._fork_server, None
        if fork_server is not None:
            await asyncio.to_thread(_wait_for, fork_server)

    async def _start(self) -> Subreaper:
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        with theirs:
            try:
                self._request_fork(theirs)
            except OSError as error:
                ours.close()
                raise SubreaperDied(f"No subreaper process can be started for the command: {error}") from None
            subreaper = Subreaper(ours, self._all.discard)
            self._all.add(subreaper)
            try:
                async with timeouts.timeout(START_S_MAX):
                    if KEEPS_SENT_SOCKETS:
                        await self._wait_until_received(subreaper)
                    theirs.close()
                    await subreaper.ready
            except TimeoutError:
                subreaper.close()
                raise SubreaperDied(f"The subreaper process was not ready within {START_S_MAX:g} s") from None
            except asyncio.CancelledError:
                # Otherwise it would stay alive without ever being used.
                subreaper.close()
                raise
        return subreaper

    async def _wait_until_received(self, subreaper: Subreaper) -> None:
        """Waits until a new subreaper has its socket, or the fork server has died.

        Our copy of that socket must stay open meanwhile (see `fd_passing`), so no end of file reports the death.
        """
        fork_server = self._fork_server
        while not subreaper.ready.done() and fork_server is not None and fork_server.poll() is None:
            await asyncio.wait([subreaper.ready], timeout=WATCH_S)

    def _request_fork(self, theirs: socket.socket) -> None:
        if self._control is not None:
            try:
                socket.send_fds(self._control, [b"k"], [theirs.fileno()])
                if self._fork_server is not None:
                    self._fork_server.send_signal(signal.SIGCONT)  # A command may have sent it SIGSTOP.
                return
            except OSError:
                log.warning("the process that starts commands has ended; it is started again")
                self._control.close()
                self._control = None
        if self._fork_server is not None:
            _wait_for(self._fork_server)
        self._control = control = self._start_fork_server()
        socket.send_fds(control, [b"k"], [theirs.fileno()])

    def _start_fork_server(self) -> socket.socket:
        ours, theirs = socket.socketpair()
        with theirs:
            self._fork_server = subprocess.Popen(  # noqa: S603 - our own program
                [sys.executable, "-P", "-c", _PROGRAM, str(PACKAGE), str(theirs.fileno())],
                pass_fds=(theirs.fileno(),),
                start_new_session=True,
                stdin=subprocess.DEVNULL,
            )
        return ours


def _wait_for(fork_server: subprocess.Popen[bytes]) -> None:
    try:
        fork_server.wait(CLOSE_S_MAX)
    except subprocess.TimeoutExpired:
        fork_server.send_signal(signal.SIGKILL)
        fork_server.wait()
