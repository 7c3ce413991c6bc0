"""Names the containers of this process, and recognises those of dead processes."""

import contextlib
import hashlib
import os
import platform
import secrets
import sys
from pathlib import Path

import psutil

from rota.runners.workspaces.ownership import ProcessIdentity, container_name, creator_of, has_died


def new_name() -> str:
    """Returns a new name for a container of this process."""
    return container_name(own_identity(), secrets.token_hex(4))


def is_abandoned(name: str) -> bool:
    """Returns whether a container or cgroup with this name belongs to a Rota process that has died."""
    if (creator := creator_of(name)) is None:
        return False
    try:
        started = _start_time(creator.pid)
    except OSError, psutil.Error:
        return False  # The process exists, but is hidden from this user.
    return has_died(creator, own_identity(), pid_started=started)


def own_identity() -> ProcessIdentity:
    """Returns the identity of this process."""
    namespace = 0
    with contextlib.suppress(OSError):
        namespace = os.stat("/proc/self/ns/pid").st_ino
    machine, boot = _hash_of("/etc/machine-id", platform.node()), _hash_of("/proc/sys/kernel/random/boot_id", "")
    return ProcessIdentity(machine, boot, namespace, os.getpid(), _start_time(os.getpid()) or 0)


def _hash_of(path: str, default: str) -> str:
    text = b""
    with contextlib.suppress(OSError):
        text = Path(path).read_bytes().strip()
    return hashlib.sha256(b"rota:" + (text or default.encode())).hexdigest()[:8]


def _start_time(pid: int) -> int | None:
    """Returns when a process started, or `None` if it has exited."""
    try:
        with contextlib.suppress(PermissionError):
            os.kill(pid, 0)
        if sys.platform == "linux":
            # Clock ticks since the boot. The time that psutil derives from them changes when the clock is set.
            state, *fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            started = None if state == b"Z" else int(fields[18])
        else:
            started = int(psutil.Process(pid).create_time())
    except ProcessLookupError:
        return None
    return started
