"""The subreaper: a process that runs one command at a time and kills everything that the command leaves behind.

The subreaper is the parent of its command and adopts the command's orphans. Every process below it therefore belongs to
the command, whatever sessions and process groups the command creates, and the command has ended once none is left. When
the socket to its owner (an exec server or a runner) closes, the subreaper kills its command and exits. On a
system without subreapers, such as macOS, it signals the command's process group, and misses orphans that have left it.

The output of a command stays in the subreaper's pipes for the first `HOLD_OUTPUT_S`. Most short commands have exited by
then, so the owner needs neither file descriptors nor readers for them. The pipes of a longer command are passed to the
owner.

Subreapers are forked by `rota.io.process.subreapers.fork_server` and are long-lived, so keep the imports of this module
small.
"""

import contextlib
import os
import resource
import select
import signal
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any, Final

from rota.io.process.subreapers.messages import (
    CommandExited,
    Frames,
    Message,
    Outputs,
    Ready,
    RunCommand,
    StopCommand,
    frame,
)
from rota.io.process.system.fd_passing import receive
from rota.io.process.system.prctl import become_subreaper
from rota.io.process.trees.tree import (
    kill_and_reap_descendants,
    kill_descendants,
    reap_children,
    signal_group,
    terminate_descendants,
)

READ_BYTES: Final = 16 * 1024
HOLD_OUTPUT_S: Final = 0.01
"""How long the subreaper holds a command's output pipes. A command that fills a pipe blocks for at most this long."""
PIPE_BYTES: Final = 64 * 1024
"""The default capacity of a pipe."""
SIGCHLD_ONLY: Final = frozenset({signal.SIGCHLD})
SIGNALS: Final = tuple(map(int, signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}))
"""The signals that are reset to their defaults in a command, because Python ignores some and the owner's parent may
too. All are listed, because the C library makes an extra system call for each one that is not.
"""


class _OwnerGone(Exception):
    """The owner has closed the socket or has exited."""


class ChildWatcher:
    """Makes the file descriptor `wake` readable when a child exits, so that SIGCHLD can be awaited with poll."""

    def __init__(self) -> None:
        self.wake, wake_write = os.pipe()
        for descriptor in (self.wake, wake_write):
            os.set_blocking(descriptor, False)
        signal.set_wakeup_fd(wake_write, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, ignore_signal)

    @contextlib.contextmanager
    def unblocked(self) -> Iterator[None]:
        """Unblocks SIGCHLD for the duration of a `with` block."""
        before = signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGCHLD_ONLY)
        try:
            yield
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)

    def clear(self) -> None:
        """Discards the notifications received so far."""
        with contextlib.suppress(BlockingIOError):
            os.read(self.wake, 4096)


def _reap(main: int) -> tuple[tuple[int, int] | None, bool]:
    """Reaps every child that has exited.

    Returns:
        The wait status and peak memory in KiB of `main`, or None if it is still running; and whether children remain.
    """
    main_exit: tuple[int, int] | None = None
    while True:
        try:
            pid, status, usage = os.wait4(-1, os.WNOHANG)
        except ChildProcessError:
            return main_exit, False
        if pid == 0:
            return main_exit, True
        if pid == main:
            main_exit = status, usage.ru_maxrss


def ignore_signal(_number: int, _frame: FrameType | None) -> None:
    """A signal handler that does nothing. Unlike SIG_IGN, it is not inherited by commands."""


class _OutputPipes:
    """The stdout and stderr pipes of a command, while the subreaper holds them."""

    def __init__(self) -> None:
        self.stdout, self.stdout_write = os.pipe()
        try:
            self.stderr, self.stderr_write = os.pipe()
        except OSError:
            os.close(self.stdout)
            os.close(self.stdout_write)
            raise
        os.set_blocking(self.stdout, False)
        os.set_blocking(self.stderr, False)

    def close_write_ends(self) -> None:
        """Closes the write ends once the command has its copies. Otherwise the pipes would never reach end of file."""
        os.close(self.stdout_write)
        os.close(self.stderr_write)

    def read(self) -> tuple[bytes, bytes, bool]:
        """Returns the available stdout and stderr, and whether both pipes have reached end of file."""
        stdout, stdout_ended = _read(self.stdout)
        stderr, stderr_ended = _read(self.stderr)
        return stdout, stderr, stdout_ended and stderr_ended

    def close(self) -> None:
        """Closes the read ends. Call it only once."""
        os.close(self.stdout)
        os.close(self.stderr)


def _read(descriptor: int) -> tuple[bytes, bool]:
    received = b""
    try:
        while len(received) <= PIPE_BYTES:
            data = os.read(descriptor, PIPE_BYTES)
            if not data:
                return received, True
            received += data
    except BlockingIOError:
        pass
    return received, False


def new_session_option() -> dict[str, Any]:
    """Returns the `os.posix_spawn` option that starts a command in a new session.

    A Python built for an old C library, such as conda's, lacks `setsid`. The command then gets a new process group in
    the fork server's session, which has no terminal.
    """
    try:
        with contextlib.suppress(OSError):  # Executing a folder fails, but only after the option was accepted.
            os.posix_spawn("/", ["/"], {}, setsid=True)
    except RuntimeError:
        return {"setpgroup": 0}
    return {"setsid": True}


class _CommandLoop:
    def __init__(self, sock: socket.socket, *, adopts_orphans: bool) -> None:
        self._socket = sock
        self._adopts_orphans = adopts_orphans
        self._group: int | None = None
        """The running command's process group, if that is the only way to reach its orphans."""
        self._frames = Frames()
        self._messages: deque[Message] = deque()
        self._descriptors: list[int] = []
        self._pipes: _OutputPipes | None = None
        self._used_pipes: _OutputPipes | None = None
        self._next_pipes: _OutputPipes | None = None
        self._own_kib = 0
        self._session_option = new_session_option()
        self._children = ChildWatcher()
        # SIGCHLD is unblocked only where needed (see `_wait`), because running a handler slows down short commands.
        self._mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGCHLD_ONLY)
        self._poll = select.poll()
        self._poll.register(sock, select.POLLIN)
        self._poll.register(self._children.wake, select.POLLIN)

    def serve(self) -> None:
        """Runs commands until the owner is gone."""
        self._send(Ready(os.getpid()))
        try:
            while True:
                while not self._messages:
                    self._receive()
                message = self._messages.popleft()
                # A StopCommand that arrives here is for a command that has already exited.
                if isinstance(message, RunCommand):
                    self._send(self._run(message))
                    self._prepare_next()
        except _OwnerGone, OSError:
            self._kill_all()
            kill_and_reap_descendants()

    def _kill_all(self) -> None:
        kill_descendants()
        if self._group is not None:
            signal_group(self._group, signal.SIGKILL)

    def _prepare_next(self) -> None:
        """Closes the last command's pipes and opens the next ones, while the owner is busy with the last result."""
        used, self._used_pipes = self._used_pipes, None
        if used is not None:
            used.close()
        if self._next_pipes is None:
            with contextlib.suppress(OSError):  # Too many open files: the next command tries again and reports it.
                self._next_pipes = _OutputPipes()

    def _run(self, run: RunCommand) -> CommandExited:
        descriptors, self._descriptors = self._descriptors, []
        pipes: _OutputPipes | None = None
        try:
            if len(descriptors) != run.descriptors:
                return CommandExited(None, error="the subreaper process has too many files open")
            if descriptors:
                actions = [(os.POSIX_SPAWN_DUP2, descriptor, number) for number, descriptor in enumerate(descriptors)]
            else:
                pipes, self._next_pipes = self._next_pipes or _OutputPipes(), None  # stdin is inherited: /dev/null.
                actions = [(os.POSIX_SPAWN_DUP2, pipes.stdout_write, 1), (os.POSIX_SPAWN_DUP2, pipes.stderr_write, 2)]
            os.chdir(run.folder)
            # A program name without a slash is searched on the owner's PATH. The command inherits no other file
            # descriptors, because they are all close-on-exec.
            with _data_limit(run.data_bytes_max) as lock_limit:
                pid = os.posix_spawnp(
                    run.argv[0],
                    run.argv,
                    run.env,
                    file_actions=actions,
                    setsigdef=SIGNALS,
                    setsigmask=self._mask,
                    **self._session_option,
                )
                lock_limit(pid)
        except (OSError, ValueError) as error:
            if pipes is not None:
                pipes.close()
            return CommandExited(None, error=getattr(error, "strerror", None) or str(error))
        finally:
            for descriptor in descriptors:
                os.close(descriptor)
            if pipes is not None:
                pipes.close_write_ends()
        self._pipes = pipes
        self._group = None if self._adopts_orphans else pid
        status, peak_kib = self._wait(pid)
        if self._group is not None:
            signal_group(self._group, signal.SIGKILL)
            self._group = None
        peak_bytes = self._peak_bytes(peak_kib)
        if self._pipes is None:
            return CommandExited(status, peak_bytes)
        stdout, stderr, complete = self._pipes.read()
        if complete:
            self._used_pipes = self._pipes
            return CommandExited(status, peak_bytes, None, stdout, stderr)
        # A process outside the command's tree holds the pipes open.
        self._pass_pipes(stdout, stderr)
        return CommandExited(status, peak_bytes)

    def _pass_pipes(self, stdout: bytes, stderr: bytes) -> None:
        pipes, self._pipes = self._pipes, None
        assert pipes is not None, "the pipes are passed on only once"
        message = frame(Outputs(stdout, stderr))
        sent = socket.send_fds(self._socket, [message], (pipes.stdout, pipes.stderr))
        self._socket.sendall(message[sent:])
        pipes.close()

    def _peak_bytes(self, peak_kib: int) -> int:
        """Returns a command's peak memory, or 0 if it is unknown because it is below the subreaper's own."""
        if peak_kib > self._own_kib:
            self._own_kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        unit = 1 if sys.platform == "darwin" else 1024
        return peak_kib * unit if peak_kib > self._own_kib else 0

    def _wait(self, pid: int) -> tuple[int, int]:
        hold_until = time.monotonic() + HOLD_OUTPUT_S
        if self._pipes is not None and hasattr(signal, "sigtimedwait"):
            # Fast path: wait for the command or one of its orphans to exit. Messages from the owner can wait this long.
            signal.sigtimedwait(SIGCHLD_ONLY, HOLD_OUTPUT_S)
            reaped, status, usage = os.wait4(pid, os.WNOHANG)
            if reaped:
                if reap_children():
                    kill_and_reap_descendants()
                return status, usage.ru_maxrss
        # Orphans may exit before the command does, and SIGCHLD announces them too.
        with self._children.unblocked():
            return self._wait_with_poll(pid, hold_until)

    def _wait_with_poll(self, pid: int, hold_until: float) -> tuple[int, int]:
        while True:
            self._children.clear()
            ended, children_remain = _reap(pid)
            if ended is not None:
                if children_remain:
                    kill_and_reap_descendants()
                return ended
            while self._messages:
                message = self._messages.popleft()
                assert isinstance(message, StopCommand), "one command at a time"
                if message.now:
                    self._kill_all()
                elif self._group is not None:
                    signal_group(self._group, signal.SIGTERM)
                else:
                    terminate_descendants()
            remaining_s = 0.0 if self._pipes is None else max(0.0, hold_until - time.monotonic())
            ready = self._poll.poll(None if self._pipes is None else remaining_s * 1000)
            if self._pipes is not None and time.monotonic() >= hold_until:
                self._pass_pipes(b"", b"")
            if any(descriptor == self._socket.fileno() for descriptor, _ in ready):
                self._receive()

    def _receive(self) -> None:
        """Blocks until data arrives from the owner. It need not complete a message."""
        data, received = receive(self._socket, READ_BYTES)
        self._descriptors += received
        if not data:
            raise _OwnerGone
        self._messages += self._frames.feed(data)

    def _send(self, message: Message) -> None:
        self._socket.sendall(frame(message))


@contextlib.contextmanager
def _data_limit(data_bytes_max: int) -> Iterator[Callable[[int], None]]:
    """Lowers RLIMIT_DATA for the duration of a `with` block, so that a process spawned in it never runs without the
    limit.

    Yields:
        A function to call with the id of that process. It lowers the hard limit, so that the process cannot raise its
        own.
    """
    if not data_bytes_max:
        yield lambda _pid: None
        return
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    lowest = min(limit for limit in (data_bytes_max, soft, hard) if limit != resource.RLIM_INFINITY)
    try:
        resource.setrlimit(resource.RLIMIT_DATA, (lowest, hard))
    except OSError, ValueError:  # macOS refuses it. The owner still samples the command's memory.
        yield lambda _pid: None
        return
    try:
        yield lambda pid: _lock_limit(pid, lowest)
    finally:
        resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))


def _lock_limit(pid: int, limit: int) -> None:
    # The process may have exited or be set-user-id, or the platform may lack prlimit.
    with contextlib.suppress(OSError, AttributeError):
        resource.prlimit(pid, resource.RLIMIT_DATA, (limit, limit))


def serve(sock: socket.socket) -> None:
    """Acts as a subreaper until the owner closes the socket or exits."""
    _CommandLoop(sock, adopts_orphans=become_subreaper()).serve()
