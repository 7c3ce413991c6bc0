"""What Rota does as process 1, as in a container without an init (Linux).

Process 1 adopts every orphan and has to reap it. To wait for any child would take the exit status from `subprocess` or
asyncio, so process 1 does nothing else, and the program runs in a child.
"""

import contextlib
import os
import signal
import sys
from typing import NoReturn


def fork_if_init() -> None:
    """In process 1, returns in a child, while the parent reaps orphans, passes on signals, and ends with the child.

    That also lets the warden kill a worker: process 1 ignores a SIGKILL from inside its namespace. Call it before any
    thread starts.
    """
    if sys.platform != "linux" or os.getpid() != 1:
        return
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if child := os.fork():
        _act_as_init(child)
    # In a group of its own, which gets the terminal, the child receives a Ctrl-C once and not from its parent as well.
    group = os.getpgrp()
    os.setpgid(0, 0)
    with contextlib.suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        if os.tcgetpgrp(terminal.fileno()) == group:
            os.tcsetpgrp(terminal.fileno(), os.getpid())
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _act_as_init(child: int) -> NoReturn:
    # If it were ignored, the system would discard the child's exit status.
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    while True:
        number = signal.sigwait(signal.valid_signals())
        if number != signal.SIGCHLD:
            os.kill(child, number)
            continue
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == child:
                code = os.waitstatus_to_exitcode(ended[1])
                os._exit(code if code >= 0 else 128 - code)
