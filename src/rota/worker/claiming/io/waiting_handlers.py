"""Reports the handlers that wait for other jobs. They lend their places, so that these jobs can run."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from uuid import UUID

from rota.io import waiting
from rota.model.ids import JobId
from rota.queue.job import ClaimedJob
from rota.worker.claiming import events
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.held import Wait


class WaitingHandlers:
    """Follows the waits of one worker's handlers.

    A handler waits while it blocks in `result`, and from its second lookup of an unfinished job until it sees the end.

    Args:
        slots: The worker's slots.
        job_of: Returns a running job, or None.
        to_planner: Passes an event to the claim planner.
    """

    def __init__(
        self, slots: Slots, *, job_of: Callable[[JobId], ClaimedJob | None], to_planner: Callable[[events.Event], None]
    ) -> None:
        self._slots = slots
        self._job_of = job_of
        self._to_planner = to_planner
        self.polled: dict[JobId, set[UUID]] = {}
        """For each run that has waited, the jobs and batches whose state it polls."""
        self._waits: dict[JobId, set[UUID]] = {}
        self._unattributed: set[UUID] = set()
        """The blocking calls in threads that handlers have started without their context variables."""

    @contextlib.contextmanager
    def listening(self, *, owns_process: bool) -> Iterator[None]:
        """Follows the waits during a block. With `owns_process`, a call outside any job belongs to some handler."""
        loop = asyncio.get_running_loop()

        def listener(job_id: JobId | None, wait_id: UUID, event: waiting.Event, _call: waiting.Call | None) -> None:
            if self._slots.sharing and (job_id is not None or owns_process):
                with contextlib.suppress(RuntimeError):  # The loop has closed.
                    loop.call_soon_threadsafe(self._record, job_id, wait_id, event)

        with waiting.listening(listener):
            yield

    def forget_ended(self) -> None:
        """Forgets the waits of the runs that have ended."""
        for job_id in [job_id for job_id in self.polled if self._job_of(job_id) is None]:
            del self.polled[job_id], self._waits[job_id]

    def _record(self, job_id: JobId | None, wait_id: UUID, event: waiting.Event) -> None:
        if job_id is None:
            _follow(wait_id, event, waits=self._unattributed, polled=set())
            if len(self._unattributed) != self._slots.unknown_waits:
                self._to_planner(events.UnknownWaitsChanged(len(self._unattributed)))
            return
        job = self._job_of(job_id)
        if job is None or job.kind not in self._slots.sharing:
            return
        waits = self._waits.setdefault(job_id, set())
        _follow(wait_id, event, waits=waits, polled=self.polled.setdefault(job_id, set()))
        was_waiting = job.lease in self._slots.held.waits["awaits_job"]
        if waits and not was_waiting:
            self._to_planner(events.WaitBegan(Wait(job, "awaits_job")))
        elif was_waiting and not waits:
            self._to_planner(events.WaitEnded(Wait(job, "awaits_job")))


def _follow(wait_id: UUID, event: waiting.Event, *, waits: set[UUID], polled: set[UUID]) -> None:
    if event == "over":
        waits.discard(wait_id)
        polled.discard(wait_id)
    elif event == "blocked" or wait_id in polled:
        waits.add(wait_id)
    else:
        polled.add(wait_id)
