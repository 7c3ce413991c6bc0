"""The runs of a chunk: one for each job, which holds its lease, and one for each call, which hosts the handler."""

import json
from collections.abc import Awaitable, Callable, Sequence
from contextvars import Context as Variables
from dataclasses import dataclass, field
from math import inf
from typing import Any, Final, cast

from rota.io.clock import lease_clock
from rota.model.ids import JobId
from rota.model.lease import HeldLease, LeaseTable
from rota.queue.job import ClaimedJob
from rota.worker.children.child_messages import LogWritten
from rota.worker.chunks.call_job import call_job
from rota.worker.chunks.splitter import Splitter
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.execution.job_run import JobRun, WorkerServices
from rota.worker.io.execution.threads import HandlerThreads

DEADLINE_CACHE_S: Final = 0.01
"""How long a call relies on the earliest deadline of its jobs. Each step of a coroutine reads it."""
CANCEL_SHARE: Final = 0.5
"""How much of a cancelled job's remaining time a call may use to finish for the others."""
CANCEL_WAIT_S_MAX: Final = 1.0
"""The limit for that time."""


@dataclass(slots=True, eq=False)
class Chunk:
    """One claimed chunk, which holds one slot.

    Attributes:
        head: The job that the claim has returned. The planner knows only this one.
        items: The jobs that have no completion yet.
        on_stop: Called each time that one of them is asked to stop.
        call: The call in progress.
        has_called: Whether the start that the claim has counted against the rate is used.
        yield_asked: Whether a more urgent job is waiting for the slot.
    """

    head: ClaimedJob
    splitter: Splitter
    on_stop: Callable[[ItemRun], None]
    items: dict[JobId, ItemRun]
    began: float = field(default_factory=lease_clock)
    call: CallRun | None = None
    has_called: bool = False
    yield_asked: bool = False


class ItemRun(JobRun):
    """One job of a chunk.

    Attributes:
        call: The call that has the job's item, or None while the job waits for one.
        call_size: The number of jobs in its latest call. With more than one, nothing is this job's fault.
    """

    __slots__ = ("call", "call_size", "chunk")

    chunk: Chunk
    call: CallRun | None
    call_size: int

    def stop(self) -> None:
        """Takes the job out of its chunk, as soon as no call has its item."""
        self.stop_requested, self.stop_handled_at = True, lease_clock()
        self.chunk.on_stop(self)

    def is_out_of_time(self, now: float) -> bool:
        """Returns whether the job was asked to stop, or its lease allows no further step."""
        return self.stop_requested or now >= self.held.deadline - self.held.stop_margin_s


class CallLease:
    """The leases of a call's jobs, with the attributes of one `HeldLease` that a run uses."""

    def __init__(self, leases: Sequence[HeldLease], table: LeaseTable) -> None:
        self._leases = leases
        self._table = table
        self._deadline = self._read_at = -inf
        first = leases[0]
        self.lease_s, self.heartbeat_s, self.stop_margin_s = first.lease_s, first.heartbeat_s, first.stop_margin_s
        self.guarded = False
        self.is_active = True

    @property
    def deadline(self) -> float:
        """The earliest deadline."""
        now = lease_clock()
        if now - self._read_at > DEADLINE_CACHE_S or self._table.abandoned:
            self._deadline, self._read_at = min([held.deadline for held in self._leases]), now
        return self._deadline

    @property
    def in_thread(self) -> bool:
        """Whether the call is in a thread."""
        return self._leases[0].in_thread

    @in_thread.setter
    def in_thread(self, value: bool) -> None:
        for held in self._leases:
            held.in_thread = value


class CallRun(JobRun):
    """One call of a chunk task. Its progress and its log go to all its jobs.

    Attributes:
        items: The jobs, in the order of their items.
        stop_at: When the call must stop because one of them was cancelled.
    """

    __slots__ = ("items", "leases", "stop_at")

    def __init__(self, items: Sequence[ItemRun], services: WorkerServices) -> None:
        handler = items[0].handler
        self.items = items
        self.leases = CallLease([item.held for item in items], services.leases.table)
        self.stop_at = inf
        job = call_job([item.job for item in items], handler.kind)
        super().__init__(job, handler, cast("HeldLease", self.leases), services)

    def must_stop(self) -> bool:
        """Also returns True once a cancelled job cannot wait any longer, even if the event loop is blocked."""
        return super().must_stop() or lease_clock() >= self.stop_at

    def note_cancel(self, item: ItemRun, *, grace_s: float) -> None:
        """Sets `stop_at` for a cancelled job. Call it from any thread."""
        now = lease_clock()
        is_wanted = any(not one.stop_requested for one in self.items)
        left_s = min(grace_s, item.held.deadline - now) if is_wanted else 0.0
        self.stop_at = min(self.stop_at, now + min(CANCEL_SHARE * left_s, CANCEL_WAIT_S_MAX))

    def progressed(self, progress: Any | None) -> bool:
        """Records progress for each job. Returns False if one of them has lost its lease."""
        leases = self._services.leases
        with leases.lock:
            return all([leases.table.progressed(item.job.lease, progress=progress) for item in self.items])

    def store_log(self, level: str, event: str, fields: dict[str, Any]) -> None:
        """Stores a record with each job, unless it comes from a task or thread that has outlived the call."""
        if self.leases.is_active:
            for item in self.items:
                item.store_log(level, event, fields)

    def _store_child_log(self, record: LogWritten) -> None:
        # The numbers of a child's records start again in each call.
        self.store_log(record.level, record.event, json.loads(record.fields or "{}"))

    def session_fields(self) -> dict[str, Any]:
        """Returns none: a call keeps its slot while it waits for a runner."""
        return {}

    def call_in_pool(self, context: Context, variables: Variables, threads: HandlerThreads) -> Awaitable[Any]:
        """Also records the thread for each job."""
        for item in self.items:
            item.in_thread = True
        return super().call_in_pool(context, variables, threads)
