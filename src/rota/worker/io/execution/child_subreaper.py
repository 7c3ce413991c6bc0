"""The keeper of a child process: whatever a job has started ends when the child does, however that ends (I2).

A child that crashes, or that the system kills for its memory, can clean up nothing. So it forks at its start, and the
first half stays above it, runs no code of the program, and adopts what the second leaves. To the worker the keeper's
end is the child's, with the same status; by then nothing is left. Linux alone can adopt; elsewhere there is no keeper.
"""

import contextlib
import ctypes
import os
import resource
import signal
from typing import Final, NoReturn

from rota.io.process.tree import adopt_orphans, kill_descendants

PR_SET_PDEATHSIG: Final = 1


def fork(*, worker: int, wire: int) -> None:
    """Returns in a new process, which leads a process group; this one becomes its keeper. Before any thread starts.

    Args:
        worker: the parent of this process; when it is gone, so are both.
        wire: the child's socket, whose end tells the worker of the child's.
    """
    heard = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    # The one signal that a keeper also hears while it stands still.
    _when_parent_ends(signal.SIGCONT, parent=worker)
    adopt_orphans()
    keeper = os.getpid()
    if child := os.fork():
        os.close(wire)
        _keep(child, worker=worker)
    _when_parent_ends(signal.SIGKILL, parent=keeper)
    os.setsid()
    signal.pthread_sigmask(signal.SIG_SETMASK, heard)


def _when_parent_ends(number: signal.Signals, *, parent: int) -> None:
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(number), 0, 0, 0)
    if os.getppid() != parent:
        # It ended before the line above took effect.
        os._exit(0)


def _keep(child: int, *, worker: int) -> NoReturn:
    ended, status = 0, 0
    while ended != child and os.getppid() == worker:
        ended, status = os.waitpid(-1, os.WNOHANG)
        if not ended:
            signal.sigwait({signal.SIGCHLD, signal.SIGCONT})
    with contextlib.suppress(ChildProcessError):  # none is left
        while True:
            kill_descendants()
            os.wait()
    _end_as(os.waitstatus_to_exitcode(status))


def _end_as(code: int) -> NoReturn:
    if code < 0:
        # The core that tells something is the child's.
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with contextlib.suppress(OSError):  # SIGKILL has no other
            signal.signal(-code, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {-code})
        os.kill(os.getpid(), -code)
    os._exit(code)
