"""Runs `engine.sh` in namespaces and cgroups of its own, and then removes the cgroups and the engine's folder.

    python -m tests.docker.supervisor FOLDER

It ends on SIGTERM, or when its stdin closes. So it also cleans up after a test process that was killed.
"""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from rota.io import host
from rota.runners.workspaces.io import cgroups
from rota.runners.workspaces.io.ownership import is_abandoned, new_name

PREFIX = "docker-of-"
UNSHARE = ("unshare", "--net", "--mount", "--pid", "--ipc", "--uts", "--cgroup", "--mount-proc", "--kill-child")
STOP_SIGNALS = {signal.SIGTERM, signal.SIGINT, signal.SIGHUP}


def own_cgroups():
    """Returns the cgroup of this process in each hierarchy that is mounted."""
    groups = []
    for line in (host.PROC / "cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        groups.append(host.CGROUPS / (controllers.removeprefix("name=") or "unified") / path.lstrip("/"))
    return [group for group in groups if group.is_dir()]


def create(group):
    group.mkdir()
    for name in ("cpuset.cpus", "cpuset.mems"):  # These start empty, which admits no process.
        if (group / name).exists():
            (group / name).write_text((group.parent / name).read_text())


def remove(group):
    cgroups.remove(Path(folder) for folder, _, _ in os.walk(group, topdown=False))


def main(folder):
    name = PREFIX + new_name()
    groups = [parent / name for parent in own_cgroups()]

    def enter():
        for group in groups:
            (group / "cgroup.procs").write_text("0")
        signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)

    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    try:
        for group in groups:
            # A supervisor that was killed has left its empty cgroups.
            for other in group.parent.glob(f"{PREFIX}*"):
                if is_abandoned(other.name.removeprefix(PREFIX)):
                    remove(other)
            create(group)
        with subprocess.Popen([*UNSHARE, Path(__file__).with_name("engine.sh"), folder], preexec_fn=enter) as engine:  # noqa: PLW1509 - no threads
            for number in STOP_SIGNALS:
                signal.signal(number, lambda *_: engine.kill())
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    finally:
        for group in groups:
            remove(group)
        shutil.rmtree(folder)


if __name__ == "__main__":
    main(sys.argv[1])
