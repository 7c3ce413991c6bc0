"""The work of the fork server: it forks children, and kills what each of them leaves behind.

A child that crashes cannot clean up. The server is a subreaper, so it adopts the orphans of all children, and it tells
them apart by their marks (`rota.io.process.trees.marks`). It reports a child's exit only when no process of that child
is left. Without prctl, it reaches only the orphans that are still in the child's process group.
"""

import contextlib
import os
import select
import signal
import socket
import time
import traceback
from collections.abc import Iterator
from typing import Final

from rota.formats.framing import encode_frame
from rota.io.clock import lease_clock
from rota.io.process.forks import forking
from rota.io.process.system import fd_passing, signals
from rota.io.process.system.prctl import become_subreaper, set_name, set_parent_death_signal
from rota.io.process.trees.marks import marks_of, set_mark
from rota.io.process.trees.tree import KILL_RETRY_S, children_of, kill_and_reap_descendants, kill_tree, signal_group
from rota.worker.children.child_forks import CLEANUP_S, MARK_BYTES, Exited, Forked
from rota.worker.children.child_messages import READ_BYTES
from rota.worker.io.children import child, child_launcher
from rota.worker.io.children.child_deadline import KILL_LEAD_S, STEP_S
from rota.worker.io.children.child_times import ChildTimes

NAME: Final = "rota-forks"
CHILD_FILES: Final = 3
_WAKING: Final = (signal.SIGCHLD, signal.SIGCONT)


@contextlib.contextmanager
def then_exit() -> Iterator[None]:
    """Ends the process after the block, so that a fork never returns into its parent's code."""
    status = 1
    try:
        yield
        status = 0
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(status)


class ForkLoop:
    """Turns this process into a fork server.

    Args:
        control: The socket to the worker.
        worker: The ID of the parent process.
        fresh: Whether each child executes a new interpreter.
    """

    def __init__(self, control: socket.socket, *, worker: int, fresh: bool) -> None:
        self._control = control
        self._worker = worker
        self._fresh = fresh
        self._marks: dict[int, int] = {}
        """The mark of each running child, by its process ID."""
        self._times: dict[int, ChildTimes] = {}
        self._unreported: list[Exited] = []
        self._give_up_at = 0.0
        self._spared = set(children_of(os.getpid()))
        """The processes that the import started, and those that cannot be killed."""
        control.setblocking(True)
        set_name(NAME)
        signals.ignore_stop_signals()
        # The program's own signal handlers stay installed for the children, but must not run here.
        signal.pthread_sigmask(signal.SIG_SETMASK, signal.valid_signals() - set(_WAKING))
        self._handlers = {number: signal.signal(number, lambda *_: None) for number in _WAKING}
        self._woken, self._wake = os.pipe()
        os.set_blocking(self._wake, False)
        signal.set_wakeup_fd(self._wake, warn_on_full_buffer=False)
        # SIGCONT is the only signal that a process can act on even if it has been stopped.
        set_parent_death_signal(signal.SIGCONT, parent=worker, exit_status=0)
        become_subreaper()

    def run(self) -> None:
        """Serves until the worker exits or closes the socket, and then kills all descendants."""
        poll = select.poll()
        poll.register(self._control, select.POLLIN)
        poll.register(self._woken, select.POLLIN)
        try:
            while os.getppid() == self._worker:
                for fd, _ in poll.poll(self._wait_ms()):
                    if fd == self._woken:
                        os.read(fd, READ_BYTES)
                        continue
                    mark, sockets = fd_passing.receive(self._control, MARK_BYTES)
                    if not mark:
                        return
                    self._control.sendall(encode_frame(self._fork(int.from_bytes(mark), sockets)))
                self._reap()
                self._kill_expired()
                if self._unreported and not self._kill_orphans():
                    self._control.sendall(b"".join(map(encode_frame, self._unreported)))
                    self._unreported.clear()
        except ConnectionError:
            pass
        finally:
            for pid in self._marks:
                signal_group(pid, signal.SIGKILL)
            kill_and_reap_descendants()

    def _wait_ms(self) -> float | None:
        now = lease_clock()
        waits_s = [min(STEP_S, times.deadline - KILL_LEAD_S - now) for times in self._times.values()]
        waits_s += [KILL_RETRY_S] if self._unreported else []
        return 1000 * max(0.0, min(waits_s)) if waits_s else None

    def _kill_expired(self) -> None:
        """Kills the children whose lease is about to expire. One that holds the GIL cannot do that itself."""
        for pid, times in list(self._times.items()):
            if lease_clock() >= times.deadline - KILL_LEAD_S:
                kill_tree(pid)
                del self._times[pid]

    def _fork(self, mark: int, sockets: list[int]) -> Forked:
        try:
            if len(sockets) < CHILD_FILES:
                return Forked(mark, error="the fork server has too many open files")
            times = ChildTimes(sockets[-1])
            if (pid := forking.plain_fork() if self._fresh else forking.fork()) == 0:
                with then_exit():
                    self._run_child(mark, *sockets)
        except OSError as error:
            return Forked(mark, error=str(error))
        finally:
            for fd in sockets:
                os.close(fd)
        self._marks[pid], self._times[pid] = mark, times
        return Forked(mark, pid)

    def _run_child(self, mark: int, *files: int) -> None:
        self._times.clear()
        set_mark(mark)
        signal.set_wakeup_fd(-1)
        for number, handler in self._handlers.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)
        for fd in (self._control.detach(), self._woken, self._wake):
            os.close(fd)
        if self._fresh:
            for fd in files:
                os.set_inheritable(fd, True)
            argv = child_launcher.command(child.__name__, *files)
            os.execv(argv[0], argv)  # noqa: S606 - no shell is wanted
        child.main(*files)

    def _reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = ended
                self._spared.discard(pid)
                self._times.pop(pid, None)
                if pid in self._marks:
                    signal_group(pid, signal.SIGKILL)
                    if not self._unreported:
                        self._give_up_at = time.monotonic() + CLEANUP_S
                    self._unreported.append(Exited(self._marks.pop(pid), os.waitstatus_to_exitcode(status)))

    def _kill_orphans(self) -> bool:
        """Kills the adopted processes that belong to no running child. Returns whether there are any to wait for."""
        running = {*self._marks, *self._marks.values()}
        adopted = set(children_of(os.getpid())) - running - self._spared
        orphans = [pid for pid in adopted if running.isdisjoint(marks_of(pid))]
        for pid in orphans:
            kill_tree(pid)
        if time.monotonic() < self._give_up_at:
            return bool(orphans)
        self._spared.update(orphans)
        return False
