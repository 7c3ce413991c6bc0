"""Runs a command, and then ends every process that it has left behind: `python tests/supervisor.py COMMAND…`.

`./dev` runs pytest this way. Tests start servers in sessions of their own, which Ctrl-C does not reach, and a killed
pytest runs no cleanup code.

    this process ──▶ reaper ──▶ the command ──▶ its servers

The reaper adopts all orphans. It has a process group of its own, so it survives a SIGKILL for the terminal's job. Only
Linux can adopt orphans; elsewhere the command replaces this process.
"""

import ctypes
import os
import signal
import sys
import time
from contextlib import suppress

import psutil

PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
STOP_SIGNALS = (signal.SIGTERM, signal.SIGHUP)
GRACE_S = 10
"""How long an interrupted command may clean up."""
LEFTOVER_GRACE_S = 2
"""How long its leftovers may take to exit after SIGTERM."""


def main(command):
    if sys.platform != "linux":
        os.execvp(command[0], command)
    parent, job = os.getpid(), os.getpgrp()
    if not (reaper := os.fork()):
        os._exit(reap(command, parent, job))
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The terminal sends Ctrl-C to the command too.
    for number in STOP_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, lambda *_: os.kill(reaper, signal.SIGTERM))
    return exit_status(os.waitpid(reaper, 0)[1])


def reap(command, parent, job):
    """Runs the command in the process group `job`, and returns its exit status when no descendant is left."""
    prctl = ctypes.CDLL(None).prctl
    os.setpgid(0, 0)
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    child = os.posix_spawnp(command[0], command, os.environ, setpgroup=job, setsigdef=[signal.SIGINT, signal.SIGPIPE])

    def send(number):
        with suppress(ProcessLookupError):  # It may have been killed together with the parent.
            os.kill(child, number)

    def interrupt(*_):
        send(signal.SIGINT)
        signal.signal(signal.SIGALRM, lambda *_: send(signal.SIGKILL))
        signal.alarm(GRACE_S)

    signal.signal(signal.SIGTERM, interrupt)
    prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != parent:
        interrupt()
    while (ended := os.wait())[0] != child:
        pass
    for number in (signal.SIGTERM, signal.SIGALRM):
        signal.signal(number, signal.SIG_IGN)
    end_descendants()
    return exit_status(ended[1])


def end_descendants():
    kill_at = time.monotonic() + LEFTOVER_GRACE_S
    while left := psutil.Process().children(recursive=True):
        for process in left:
            with suppress(psutil.NoSuchProcess):
                process.send_signal(signal.SIGTERM if time.monotonic() < kill_at else signal.SIGKILL)
        psutil.wait_procs(left, timeout=0.5)


def exit_status(wait_status):
    """Returns the status that a shell would report."""
    code = os.waitstatus_to_exitcode(wait_status)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
