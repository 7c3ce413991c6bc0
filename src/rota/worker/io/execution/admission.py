"""Holds a claimed job back until it may start: a suspect needs a place, and an at-most-once job a stored start."""

import asyncio
import sys
from collections.abc import Callable, Mapping
from typing import Final

from msgspec import structs

from rota.errors import RotaError, SettingsError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.queue.crashes import INTERRUPTED, NOT_REPEATED, may_repeat
from rota.queue.declarations.error_rules import forbid_retry
from rota.queue.io.store import Store
from rota.queue.job import Release
from rota.worker.children.child_messages import RunEnded
from rota.worker.completions import transitions
from rota.worker.completions.transitions import Write
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.job_run import JobRun
from rota.worker.io.execution.task_handler import find_handler
from rota.worker.recovery.suspects import SETTLE_S, Placement, Suspects, must_run_solo

UNRECORDED_WAIT_S: Final = 1.0
"""How long a job waits in the queue after its start could not be recorded."""
_NEEDS_WORKER: Final = (SettingsError, ImportError)
"""What a handler raises in a child process that lacks something of the worker."""

log = get_logger("rota.worker")


class Admission:
    """Applies `Suspects` and `at_most_once` to the runs of one worker.

    Args:
        handlers: The handlers, by kind.
        store: Records the starts.
        moves: Whether suspects may move to child processes. In a program that embeds its worker, handlers may depend
            on state that an import does not create.

    Attributes:
        kinds: The kinds whose jobs must `enter`, as must every job that has lost a lease.
        movable: The kinds whose suspects move to child processes.
        placements: The runs that must `leave`.
    """

    def __init__(self, handlers: Mapping[str, Handler], store: Store, *, moves: bool) -> None:
        self._store = store
        self._suspects = Suspects()
        self.movable = {name for name, handler in handlers.items() if moves and _can_move(handler)}
        self._waiters: dict[Placement, asyncio.Future[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self.kinds = {name for name, handler in handlers.items() if handler.kind.at_most_once}
        self.placements: dict[JobRun, Placement] = {}

    async def enter(self, run: JobRun, *, on_suspend: Callable[[], None]) -> Write | None:
        """Waits until a job may start. Returns its completion if it must not."""
        job, kind, placement = run.job, run.handler.kind, self._place(run)
        if placement is None and not kind.at_most_once:
            return None
        if placement is None and job._start_recorded:
            run.job = transitions.as_started(job, kind=kind)
            return None
        on_suspend()
        try:
            if placement is not None:
                await self._wait(run, placement)
            solo = placement is not None and placement.solo
            if kind.at_most_once or solo:
                recorded = await self._store.record_start(job.lease, once=kind.at_most_once, solo=solo)
                if not recorded:
                    # If the reason is a lost lease, this is not written either.
                    return transitions.failed(job.lease, NOT_REPEATED, INTERRUPTED)
        except asyncio.CancelledError:
            return transitions.give_back_unstarted(job, kind=kind)
        except (RotaError, OSError) as error:
            log.info("job goes back: it cannot run now", job_id=str(job.id), kind=job.kind, reason=str(error))
            return structs.replace(transitions.give_back_unstarted(job, kind=kind), wait_s=UNRECORDED_WAIT_S)
        run.job = transitions.as_started(job, kind=kind)
        return None

    def has_moved(self, run: JobRun) -> bool:
        """Returns whether a job runs in a child process only because it is under suspicion."""
        return run in self.placements and self.placements[run].in_child and not run.handler.runs_in_child(run.job)

    def child_died(self, run: JobRun) -> None:
        """Records that a job has killed its child process."""
        if self.has_moved(run):
            self._suspects.quarantine(run.job.kind, now=lease_clock())

    def undo_move(self, run: JobRun, report: RunEnded) -> Release | None:
        """Requeues a moved job that needs the worker, for a session or a hook, and keeps its kind there from now on."""
        if not self.has_moved(run):
            return None
        started = transitions.unstarted_outcome(report) is None
        if started and not forbid_retry(report.ancestries, retry_on=None, fail_on=_NEEDS_WORKER):
            return None
        self.movable.discard(run.job.kind)
        return transitions.give_back(run.job)

    def leave(self, run: JobRun) -> None:
        """Frees the place of a run that has ended, if it has one."""
        if (placement := self.placements.pop(run, None)) is not None:
            self._suspects.remove(placement, now=lease_clock())
            self._admit()

    def _place(self, run: JobRun) -> Placement | None:
        job, now = run.job, lease_clock()
        in_child = run.handler.runs_in_child(job)
        # A move may have to be undone, which repeats the job.
        movable = in_child or (job.kind in self.movable and may_repeat(job, run.handler.kind))
        if (in_child and not must_run_solo(job)) or not self._suspects.includes(job, movable=movable, now=now):
            return None
        if job.crashes:
            log.info("job runs apart after a crash", job_id=str(job.id), kind=job.kind, crashes=job.crashes)
        self.kinds.add(job.kind)
        self.placements[run] = self._suspects.add(job, movable=movable, now=now)
        return self.placements[run]

    async def _wait(self, run: JobRun, placement: Placement) -> None:
        since = lease_clock()
        admitted = self._waiters[placement] = asyncio.get_running_loop().create_future()
        try:
            self._admit()
            while placement.waiting:
                await asyncio.wait([admitted], timeout=run.held.heartbeat_s / 4)
                run.progressed(None)
                self._suspects.has_waited(placement, lease_clock() - since)
        finally:
            placement.waiting = False
            del self._waiters[placement]

    def _admit(self) -> None:
        for placement in self._suspects.admit(now=lease_clock()):
            self._waiters[placement].set_result(None)
        if self._waiters and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(SETTLE_S / 2, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._admit()


def _can_move(handler: Handler) -> bool:
    """Returns whether the kind leaves the choice of the process to Rota, and a child would import the same handler."""
    kind, function = handler.kind, handler.function
    if kind.isolation != "auto" or kind.exec:
        return False
    try:
        module = function.__module__
        return (
            module != "__main__"
            and find_handler(sys.modules[module], function.__qualname__, kind=kind.name) is function
        )
    except AttributeError, KeyError, RotaError:
        return False
