"""Acts as init when Rota is process 1, as in a container that has no init of its own (Linux).

Process 1 adopts every orphan and must reap it. Waiting for any child would steal exit statuses from `subprocess` and
asyncio, so process 1 does nothing else and the program runs in a child.
"""

import contextlib
import os
import random
import signal
import sys
from typing import NoReturn


def fork_if_init() -> None:
    """If this is process 1, forks and returns in the child. Call it before any thread starts.

    The parent reaps orphans, forwards signals and exits with the child. This also lets the watchdog kill a worker,
    because process 1 ignores a SIGKILL from inside its own namespace.
    """
    if sys.platform != "linux" or os.getpid() != 1:
        return
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    state = random.getstate()
    if child := os.fork():
        _act_as_init(child)
    random.setstate(state)  # The child continues the program, which may have set a seed.
    # Move to a new foreground process group, so that a Ctrl-C arrives once and is not also forwarded by the parent.
    group = os.getpgrp()
    os.setpgid(0, 0)
    with contextlib.suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        if os.tcgetpgrp(terminal.fileno()) == group:
            os.tcsetpgrp(terminal.fileno(), os.getpid())
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _act_as_init(child: int) -> NoReturn:
    # If SIGCHLD were ignored, the kernel would discard the child's exit status.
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
