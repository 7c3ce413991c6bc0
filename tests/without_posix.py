"""Takes from this interpreter what Python lacks on Windows. Import it first, in a process of its own.

`sys.platform` stays as it is, because the standard library would then import the modules of Windows.
"""

# These choose their implementation by the platform when they are imported.
import asyncio
import os
import select
import signal
import socket
import sys
import time

import psutil  # noqa: F401

MODULES = "fcntl resource pwd grp termios tty pty syslog readline uvloop httptools"
NAMES = {
    os: "fork forkpty register_at_fork getuid geteuid getgid getegid getgroups setsid getsid getpgid getpgrp setpgid "
    "killpg nice getpriority uname sysconf statvfs pread pwrite chown fchown fchmod mkfifo fwalk wait4 waitid "
    "posix_spawn sched_getaffinity getloadavg WNOHANG O_NOFOLLOW O_DIRECTORY O_CLOEXEC O_NONBLOCK O_PATH O_NOCTTY",
    signal: "SIGHUP SIGKILL SIGQUIT SIGCHLD SIGPIPE SIGALRM SIGUSR1 SIGUSR2 SIGSTOP SIGTSTP SIGCONT SIGWINCH SIGBUS "
    "SIGXCPU SIGXFSZ SIGSYS SIGTRAP SIGTTIN SIGTTOU alarm setitimer pthread_sigmask pthread_kill",
    select: "poll epoll POLLIN POLLOUT",
    socket: "MSG_DONTWAIT TCP_USER_TIMEOUT SO_REUSEPORT",
    time: "clock_gettime CLOCK_BOOTTIME CLOCK_MONOTONIC tzset",
}

sys.modules.update(dict.fromkeys(MODULES.split()))  # type: ignore[arg-type]
for module, names in NAMES.items():
    for name in names.split():
        vars(module).pop(name, None)
del asyncio.SelectorEventLoop.add_signal_handler  # leaves the base class's method, which raises
