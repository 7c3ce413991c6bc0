"""A script that executes its arguments at a low CPU priority. It imports nothing from Rota and nothing slow."""

import os
import sys
import time

NICENESS = 10
"""About a tenth of the usual CPU share. With less, a command on a busy machine would seem to have stalled."""
TRIES = 20
"""Linux lets unprivileged processes change only one autogroup in 0.1 s."""


def command() -> list[str]:
    """Returns the words to put before a command. The command must not start a new session."""
    return [os.path.realpath(sys.executable), "-I", "-S", __file__]


def _lower_session() -> None:
    """With autogroups, Linux shares the CPU among sessions, and a process's niceness counts only within its own."""
    for _ in range(TRIES):
        try:
            os.write(os.open("/proc/self/autogroup", os.O_WRONLY), b"%d" % NICENESS)
            return
        except BlockingIOError:
            time.sleep(0.1)
        except OSError:
            return  # This system has no autogroups.


def _lead_session() -> None:
    """Turns this process's own group into a session. Without `setsid`, `posix_spawn` gives it only a group."""
    # The leader of a group cannot start a session.
    os.setpgid(0, os.getpgid(os.getppid()))
    os.setsid()


if __name__ == "__main__":
    os.nice(NICENESS)
    if sys.platform == "linux" and os.getpgid(0) == os.getpid() != os.getsid(0):
        _lead_session()
    if os.getsid(0) == os.getpid():
        _lower_session()
    os.execv(sys.argv[1], sys.argv[1:])  # noqa: S606 - no shell is the point
