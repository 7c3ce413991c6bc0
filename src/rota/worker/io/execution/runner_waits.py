"""Lends the slots of jobs that wait for a runner, and finds the jobs for them. `claiming/look_ahead.py` decides."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from functools import partial
from typing import Any, Final

from rota.interfaces.sessions import RunnerWait
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.model.lease import Lease
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob
from rota.worker.claiming import events
from rota.worker.claiming.held import Wait
from rota.worker.claiming.planner import Planner
lazy from rota.worker.io.execution.job_run import JobRun

LEND_AFTER_S: Final = 0.25
"""A free runner accepts a session sooner."""
SEARCH_EVERY_S: Final = 0.25
SEARCH_REST: Final = 5
"""A search reads a task's whole backlog, so the next one waits this many times as long as it took."""
MADE_ROOM: Final = "No connected runner could take its session, and the worker needed room for a job that could start."

log = get_logger("rota.worker")


class RunnerWaits:
    """The runs of one worker that wait for a runner.

    Args:
        requeue: Stops jobs and requeues them without counting a try, for the given reason.

    Attributes:
        planner: The claim planner. Set it before the first job starts.
        to_planner: Passes an event to it. Set it likewise.
    """

    planner: Planner
    to_planner: Callable[[events.Event], None]

    def __init__(self, store: Store, requeue: Callable[[Iterable[ClaimedJob], str], None]) -> None:
        self._store = store
        self._requeue = requeue
        self._resumed: dict[Lease, asyncio.Event] = {}
        self._changed = asyncio.Event()
        self._variables = copy_context()

    def session_fields(self, run: JobRun) -> dict[str, Any]:
        """Returns the fields of `SessionRequest` through which a run lends its slot, if it can."""
        if run.in_thread or not self.planner.look_ahead.applies_to(run.job.kind):
            return {}
        limits = run.handler.kind.limits
        return {
            "_waiting": partial(self._waiting, run),
            # More runners would not start the jobs that a limit holds back.
            "_counts_backlog": not limits.limits_concurrency and limits.rate is None,
        }

    @asynccontextmanager
    async def _waiting(self, run: JobRun, session: RunnerWait) -> AsyncIterator[None]:
        """Lends a run's slot during a block, and then waits until the run has it back."""
        loop, job, kind = asyncio.get_running_loop(), run.job, run.handler.kind
        # A job that starts again would repeat its earlier sessions.
        may_requeue = not (run.has_waited or session.has_fallback or kind.at_most_once) and job.max_tries > 1
        run.has_waited = True
        # The next job might find no connection in the job pool. A step's thread may have an event loop of its own.
        if run.borrowed or run.task is None or run.task.get_loop() is not loop:
            yield
            return
        wait = Wait(job, "awaits_runner", may_requeue, session.runner_only_tenant == job.tenant)
        timer = loop.call_later(LEND_AFTER_S, self._lend, run, wait)
        try:
            yield
            if job.lease in self._resumed:
                await self._take_back(run, wait, session.hold_s)
        finally:
            timer.cancel()
            if self._resumed.pop(job.lease, None):
                self._report(events.WaitEnded(wait))

    def resumed(self, lease: Lease) -> None:
        """Lets a run continue, which has its slot back."""
        self._resumed[lease].set()

    async def search(self, backoff: Backoff) -> None:
        """Keeps searching the queue for jobs that could use the lent slots."""
        look_ahead, self._variables = self.planner.look_ahead, copy_context()
        waits = self.planner.slots.held.waits["awaits_runner"]
        while True:
            if not waits:
                self._changed.clear()
                await self._changed.wait()
            began = lease_clock()
            for kind in {wait.job.kind for wait in waits.values()}:
                if wanted := look_ahead.wanted(kind):
                    skip = look_ahead.runner_only_tenants(kind)
                    found = await self._store._look_ahead(kind, wanted, skip=skip)
                    self._make_room(look_ahead.choose(kind, found))
            self.to_planner(events.JobsChosen())
            backoff.reset()
            await asyncio.sleep(max(SEARCH_EVERY_S, SEARCH_REST * (lease_clock() - began)))

    def _make_room(self, jobs: list[ClaimedJob]) -> None:
        for job in jobs:
            log.warning("job requeued: its runner is absent", job_id=str(job.id), kind=job.kind)
        self._requeue(jobs, MADE_ROOM)

    def _report(self, event: events.Event) -> None:
        # The planner may start other jobs, which must not inherit the context variables of this one.
        self._variables.copy().run(self.to_planner, event)

    def _lend(self, run: JobRun, wait: Wait) -> None:
        self._report(events.WaitBegan(wait))
        self._resumed[run.job.lease] = asyncio.Event()
        self._changed.set()

    async def _take_back(self, run: JobRun, wait: Wait, hold_s: float) -> None:
        """Waits for a slot. After `hold_s`, the job exceeds the limit, so that its open session does not expire."""
        resumed = self._resumed[run.job.lease]
        self._report(events.SlotWanted(wait))
        with suppress(TimeoutError):
            async with asyncio.timeout(hold_s):
                await resumed.wait()
