"""Finds the processes that a dead worker has left behind, and that could still work on its jobs.

On Linux, the worker's supervisor adopts and kills them. On a system without prctl or /proc, such as macOS, no process
can adopt them, so they are killed here.
"""

import contextlib
import os
import signal
import time
from dataclasses import dataclass
from typing import Final, Self

import psutil

from rota.io.clock import lease_clock
from rota.io.process.system.prctl import has_prctl
from rota.io.process.trees.tree import children_of, kill_tree, signal_group
from rota.worker.io.leases import watchdog_process
from rota.worker.io.leases.watchdog_process import ORPHANS_WAIT_S, SHORT_STEP_S, STEP_S

MARK: Final = "_ROTA_WORKER_PID"
"""The environment variable that identifies the programs that a worker has started."""


@dataclass(frozen=True, slots=True)
class Family:
    """What identifies a worker's processes after its death.

    Attributes:
        worker: Its process ID.
        session: Its session ID.
        children: The children that it had before it set `MARK`.
        started_s: When it started, counted from the boot. None if the process table is hidden.
        kills: Whether its orphans are killed, instead of awaited.
        procfs: Where psutil finds the process table, which a program can change.
    """

    worker: int
    session: int
    children: list[int]
    started_s: float | None
    kills: bool
    procfs: str | None

    @classmethod
    def of_this_process(cls, *, owns_process: bool) -> Self:
        """Describes a living worker. Without `owns_process`, a subprocess may be the application's."""
        pid, started_s = os.getpid(), None
        os.environ.update({MARK: str(pid)})
        with contextlib.suppress(psutil.Error, OSError):
            started_s = _started_s(psutil.Process())
        kills = owns_process and not (has_prctl() and os.path.exists("/proc/self"))
        return cls(pid, os.getsid(0), children_of(pid), started_s, kills, getattr(psutil, "PROCFS_PATH", None))

    def wait_until_gone(self, *, adopter: int) -> bool:
        """Returns True once no orphan is left, or False if that is not known in time. `adopter` is their new parent."""
        if self.started_s is None:
            if reachable := self.kills and self.session == self.worker:
                signal_group(self.worker, signal.SIGKILL)
            return reachable
        vars(psutil)["PROCFS_PATH"] = self.procfs
        gives_up_at, pause_s, was_clear = lease_clock() + ORPHANS_WAIT_S, SHORT_STEP_S, False
        while lease_clock() < gives_up_at:
            clear = not [pid for pid in psutil.pids() if self._handle(pid, adopter, self.started_s)]
            # One scan can miss a process whose parent exits meanwhile.
            if clear and was_clear:
                return True
            was_clear, pause_s = clear, SHORT_STEP_S if clear else min(STEP_S, 2 * pause_s)
            time.sleep(pause_s)
        return False

    def _handle(self, pid: int, adopter: int, since_s: float) -> bool:
        """Returns whether the worker may have started a process. With `kills`, kills it if that is certain."""
        try:
            process = psutil.Process(pid)
            if process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD):
                return False
            if pid == self.worker:
                return True  # If the interpreter is a wrapper that forks, a living worker is not the watchdog's parent.
            if pid == os.getpid() or process.ppid() != adopter or _started_s(process) < since_s:
                return False
            # A process that runs several workers has a watchdog for each.
            if watchdog_process.__file__ in process.cmdline():
                return False
            session = os.getsid(pid)
        except psutil.Error, OSError:
            return False
        certain = session == self.worker or _mark_of(process) == str(self.worker)
        if certain and self.kills:
            kill_tree(pid)
        return certain or session == self.session or pid in self.children


def has_orphans(worker: int) -> bool:
    """Returns whether a dead worker's session or its `MARK` still has a process, whichever parent has adopted it."""
    found = set()
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error, OSError):
            process = psutil.Process(pid)
            is_related = worker in (pid, os.getsid(pid)) or _mark_of(process) == str(worker)
            if is_related and process.status() != psutil.STATUS_ZOMBIE:
                found.add(pid)
    # A restarted container uses the same IDs again. Linux does not reuse the ID of a session that has processes.
    return bool(found) and worker not in found


def _started_s(process: psutil.Process) -> float:
    # A change of the system's time moves both.
    return round(process.create_time() - psutil.boot_time(), 2)


def _mark_of(process: psutil.Process) -> str | None:
    try:
        return process.environ().get(MARK)
    except psutil.Error, OSError:
        return None
