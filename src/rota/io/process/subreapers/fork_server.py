"""The fork server: a small process that forks subreapers and cleans up after those that are killed.

`rota.io.process.subreapers.subreaper_pool` starts it. Every subreaper is a copy of it, so keep its imports small.
"""

import gc
import os
import select
import signal
import socket
import sys
import time
from typing import Final, NoReturn

from rota.io.process.subreapers.subreaper import ChildWatcher, ignore_signal, serve
from rota.io.process.system.fd_passing import receive
from rota.io.process.system.prctl import become_subreaper, hide_from_same_user
from rota.io.process.trees.tree import kill_orphans

SHUTDOWN_GRACE_S: Final = 10.0
"""How long the subreapers may take to clean up after the pool has closed, before they are killed."""
SHUTDOWN_POLL_S: Final = 0.25


def _serve_forks(control: socket.socket) -> None:
    """Forks a subreaper for each socket received on `control`. Returns once that is closed and they have all exited."""
    children = ChildWatcher()
    subreapers: set[int] = set()
    poll = select.poll()
    poll.register(control, select.POLLIN)
    poll.register(children.wake, select.POLLIN)
    while True:
        for descriptor, _ in poll.poll():
            if descriptor == children.wake:
                _reap(children, subreapers)
                continue
            data, descriptors = receive(control, 1)
            if not data:
                _shut_down(children, subreapers)
                return
            pid = os.fork()
            if pid == 0:
                control.close()
                _run_subreaper(descriptors[0])
            os.close(descriptors[0])
            subreapers.add(pid)


def _run_subreaper(descriptor: int) -> NoReturn:
    status = 1
    try:
        with socket.socket(fileno=descriptor) as sock:
            serve(sock)
        status = 0
    finally:
        os._exit(status)


def _reap(children: ChildWatcher, subreapers: set[int]) -> None:
    """Reaps the subreapers that have exited, and kills the processes left behind by any that crashed or was killed."""
    children.clear()
    died = False
    for pid in list(subreapers):
        ended, status = os.waitpid(pid, os.WNOHANG)
        if ended:
            subreapers.discard(pid)
            died = died or status != 0
    while died and kill_orphans(keep=subreapers):
        pass  # Their children may have become orphans in turn.


def _shut_down(children: ChildWatcher, subreapers: set[int]) -> None:
    give_up_at = time.monotonic() + SHUTDOWN_GRACE_S
    while subreapers:
        overdue = time.monotonic() >= give_up_at
        for pid in subreapers:
            # A command may have stopped its subreaper, which would then never notice that its socket has closed.
            os.kill(pid, signal.SIGKILL if overdue else signal.SIGCONT)
        select.select([children.wake], [], [], SHUTDOWN_POLL_S)
        _reap(children, subreapers)
    kill_orphans(keep=set())


def main() -> None:
    """Runs the fork server on the socket whose file descriptor is the last command-line argument."""
    become_subreaper()
    hide_from_same_user()  # This process has the exec server's environment, which may hold secrets.
    os.umask(0o077)
    gc.freeze()  # Garbage collection would otherwise copy the pages that the subreapers share.
    empty = os.open(os.devnull, os.O_RDONLY)
    os.dup2(empty, 0)  # Commands without their own stdin inherit this.
    os.close(empty)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # These are meant for the pool's owner, which decides when its commands stop.
        signal.signal(number, ignore_signal)
    with socket.socket(fileno=int(sys.argv[-1])) as control:
        _serve_forks(control)
