"""Kills a child process and its descendants when its job's lease expires.

The child does this itself, because the worker may be suspended (SIGSTOP, a swapping machine). If the handler keeps the
guard's thread from running, the fork server (`fork_loop`) kills the child. If the child is suspended, a kernel timer
does.
"""

import threading
from math import inf
from typing import Final

from rota.io.clock import lease_clock
from rota.io.process.system.kill_timer import SuspensionTimer
from rota.io.process.trees.tree import kill_own_tree
from rota.worker.io.children.child_times import ChildTimes

STEP_S: Final = 0.25
"""The longest wait while a job runs. The lease clock runs while the machine sleeps, but a timeout does not."""
KILL_LEAD_S: Final = 0.1
"""How long before its lease expires a child starts to kill its descendants, and then itself."""


class DeadlineGuard:
    """Enforces the deadline of the running job."""

    def __init__(self, times: ChildTimes) -> None:
        self._times = times
        self._lock = threading.RLock()
        self._condition = threading.Condition(self._lock)
        self._timer = SuspensionTimer()
        self._wakes_at = inf
        """When the thread wakes by itself. A job whose deadline is later need not wake it."""

    def set(self, deadline: float) -> None:
        """Sets the deadline when a job starts, and `inf` when the job ends."""
        with self._lock:
            self._times.set_deadline(deadline)
            self._timer.set(deadline)
            if deadline - KILL_LEAD_S < self._wakes_at:
                self._condition.notify()

    def check(self) -> None:
        """Kills this process if the running job's lease has expired."""
        if lease_clock() >= self._times.deadline:
            kill_own_tree()

    def run(self) -> None:
        """Follows the deadline, in a thread of its own. It does not poll in a process that stays idle."""
        with self._lock:
            notified = False
            while True:
                now, deadline = lease_clock(), self._times.deadline
                if deadline == inf and not notified:
                    self._wakes_at = inf
                    notified = self._condition.wait()
                    continue
                if now >= deadline - KILL_LEAD_S:
                    kill_own_tree()
                self._timer.set(deadline)
                # After a short job, this waits for one more step, so that the next jobs need not wake it.
                self._wakes_at = min(deadline - KILL_LEAD_S, now + STEP_S)
                notified = self._condition.wait(self._wakes_at - now)
