"""The timers that a worker runs for a try with a timeout. A try without one has none."""

import asyncio
from collections.abc import Callable
from typing import Final

from rota.io.clock import lease_clock
from rota.io.process.trees.cpu_wait import CpuWait
from rota.worker.children.child_messages import LoadingResource, Message, RunEnded, Started, TimeoutPaused
from rota.worker.io.children.process_pool import ChildProcess
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.timeouts.try_timeout import Pause, TryTimeout

REPORTS_PER_LEASE: Final = 10
"""How often progress is reported during one lease. Every heartbeat then finds a recent report."""
SAMPLES_PER_TIMEOUT: Final = 20
"""How often a child's wait for a CPU is measured. The first and the last interval count as run time."""
SAMPLE_S_MIN: Final = 0.02
SAMPLE_S_MAX: Final = 5.0


class LeaseRenewer:
    """Reports progress on a handler's behalf, unless its kind has chosen a lease.

    The timeout bounds the run. Without these reports, a timeout longer than the default lease would never be reached.
    """

    def __init__(self, run: Host) -> None:
        self._run = run
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Schedules the reports."""
        kind = self._run.handler.kind
        if not kind.has_own_lease:
            self._timer = asyncio.get_running_loop().call_later(kind.lease_s / REPORTS_PER_LEASE, self._report)

    def stop(self) -> None:
        """Ends the reports."""
        if self._timer is not None:
            self._timer.cancel()

    def _report(self) -> None:
        if not self._run.must_stop() and self._run.progressed(None):
            self.start()


class ChildTimeout:
    """Kills a child process whose try has timed out. The child interrupts its handler itself, at the limit.

    The time in which it waits for a CPU does not count, or the jobs beside it could make it fail.
    """

    def __init__(self, run: Host, timeout: TryTimeout, child: ChildProcess, jobs_per_cpu: Callable[[], float]) -> None:
        self._timeout = timeout
        self._child = child
        self._jobs_per_cpu = jobs_per_cpu
        self._cpu_wait: CpuWait | None = None
        self._renewer = LeaseRenewer(run)
        self._timer: asyncio.TimerHandle | None = None
        self._report: RunEnded | None = None

    def observe(self, message: Message) -> None:
        """Takes each message of the child."""
        if isinstance(message, Started):
            self._timeout.start()
            self._renewer.start()
            self._schedule()
        elif isinstance(message, TimeoutPaused):
            self._timeout.hold(Pause.MACHINE, message.paused)
        elif isinstance(message, LoadingResource):
            self._timeout.hold(Pause.RESOURCE, message.paused)
        elif isinstance(message, RunEnded):
            self._report = message

    def close(self) -> None:
        """Decides whether the try has timed out. Call it when the run ends, before the child returns to its pool."""
        self._renewer.stop()
        if self._timer is not None:
            self._timer.cancel()
        # A busy worker may read the report late, so the child's own measurement counts.
        self._timeout.exceeded = self._timeout.expired if self._report is None else self._report.timed_out
        if self._timeout.exceeded:
            # This also ends the threads and subprocesses that the handler has left behind.
            self._child.kill()

    def _schedule(self) -> None:
        limit = self._timeout.limit
        interval_s = min(max(limit.timeout_s / SAMPLES_PER_TIMEOUT, SAMPLE_S_MIN), SAMPLE_S_MAX)
        wait_s = min(interval_s, self._timeout.left_s + limit.grace_s)
        self._timer = asyncio.get_running_loop().call_later(wait_s, self._check)

    def _check(self) -> None:
        timeout, times = self._timeout, self._child.times
        if self._cpu_wait is None:
            self._cpu_wait = CpuWait(self._child.pid, now=lease_clock())
        else:
            waited_s = self._cpu_wait.sample(now=lease_clock(), jobs_per_cpu=self._jobs_per_cpu())
            timeout.extend(waited_s - times.cpu_wait_s())
            times.set_cpu_wait(waited_s)
        if timeout.left_s + timeout.limit.grace_s > 0:
            self._schedule()
        else:
            timeout.exceeded = True
            self._child.kill()
