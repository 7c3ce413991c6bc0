"""Lends the places of handlers that wait for other jobs, so that these jobs can run."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from uuid import UUID

from rota.io import waiting
from rota.model.ids import JobId
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import Lent


class WaitingHandlers:
    """Counts the waiting handlers.

    A handler waits while it blocks in `result`, and from its second lookup of an unfinished job until it sees the end.

    Args:
        slots: The worker's slots.
        kind_of: Returns the kind of a running job, or None.
        on_change: Receives the count.
    """

    def __init__(
        self, slots: Slots, *, kind_of: Callable[[JobId], str | None], on_change: Callable[[Lent], None]
    ) -> None:
        self._slots = slots
        self._kind_of = kind_of
        self._on_change = on_change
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
        """Takes back the places that were lent by runs which have ended."""
        for job_id in [job_id for job_id in self.polled if self._kind_of(job_id) is None]:
            del self.polled[job_id], self._waits[job_id]
        self._count()

    def _record(self, job_id: JobId | None, wait_id: UUID, event: waiting.Event) -> None:
        if job_id is None:
            waits, polled = self._unattributed, set[UUID]()
        elif self._kind_of(job_id) in self._slots.sharing:
            waits, polled = self._waits.setdefault(job_id, set()), self.polled.setdefault(job_id, set())
        else:
            return
        if event == "over":
            waits.discard(wait_id)
            polled.discard(wait_id)
        elif event == "blocked" or wait_id in polled:
            waits.add(wait_id)
        else:
            polled.add(wait_id)
        self._count()

    def _count(self) -> None:
        if (count := sum(map(bool, self._waits.values())) + len(self._unattributed)) != self._slots.lent:
            self._on_change(Lent(count))
