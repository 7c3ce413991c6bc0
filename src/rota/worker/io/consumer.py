"""The internal interface between a `Worker` and a consumer, which runs the worker's jobs in another program."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from math import inf
from typing import Any, Literal, Protocol

from rota.io.postgres.database import Database
from rota.queue.conditions import Served
from rota.queue.fleet.declared_kinds import DeclaredKind
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.by_queue import ByQueue
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import IntakeChanged, KindChanged
from rota.worker.claiming.io.driver import ClaimLoop
from rota.worker.completions.transitions import Write, give_back_unstarted
from rota.worker.handlers.handler import Handler
from rota.worker.io.completer import Completer
from rota.worker.io.execution.executor import Executor
from rota.worker.io.execution.job_run import JobRun
from rota.worker.io.overrides import LimitOverrides
from rota.worker.io.pending_completions import PendingCompletions
from rota.worker.io.registration import Registration


class Consumer(Protocol):
    """What a worker needs from its consumer. The worker sets `worker` when it is created."""

    worker: WorkerHandle
    database: Database
    """The pool that both use."""
    concurrency: int
    """How many jobs can run at once. Further jobs may wait in the consumer, in the spare places of its window."""
    threads: int
    """How many of its threads and processes may each open a connection."""

    async def run(self, run: JobRun, now: float) -> Write | None:
        """Runs a job and returns its completion. The worker cancels the call to stop the job."""

    def started(self) -> Mapping[str, int]:
        """Counts the jobs that have started, by kind."""

    def notified(self, message: str) -> None:
        """Receives a notification that is not for the worker."""


class ConsumerExecutor(Executor):
    """Passes jobs to a consumer. Webhook deliveries run as in any worker."""

    def __init__(self, consumer: Consumer, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._consumer = consumer

    async def _outcome(self, run: JobRun, now: float) -> Write | None:
        if run.job.kind == WEBHOOK_KIND:
            return await super()._outcome(run, now)
        self._add_task()
        # Only the consumer's own time limits apply.
        run.held.quiet_s = inf
        held_back = run.job.crashes and await self._admission.enter(run, on_suspend=self._add_task)
        if held_back or run.must_stop():
            return unstarted(run)
        return await self._consumer.run(run, now)

    def stopped(self, run: JobRun) -> Write | None:
        """Returns the completion of a job that the worker has stopped."""
        return self._on_stopped(run)


def unstarted(run: JobRun) -> Write:
    """Gives back a job whose task was not called, and withdraws its start if that was stored."""
    return give_back_unstarted(run.job, kind=replace(run.handler.kind, at_most_once=True))


@dataclass(frozen=True, slots=True)
class WorkerHandle:
    """What a consumer may use of its worker."""

    slots: Slots
    policy: ByQueue
    claim_loop: ClaimLoop
    completer: Completer
    change_readiness: Callable[[Literal["drain", "resume"]], None]
    executor: ConsumerExecutor
    _pending: PendingCompletions
    _overrides: LimitOverrides
    _registration: Registration

    def serve(self, handlers: Mapping[str, Handler], served: Served, declared: Mapping[str, DeclaredKind]) -> None:
        """Changes the worker's queues, and adds the kinds that it lacks to its budget."""
        slots, claimer = self.slots, self.claim_loop.claimer
        claimer.store.served = served
        claimer.serve(served.queues, {name: handler.kind.queue for name, handler in handlers.items()})
        added = [handler for name, handler in handlers.items() if name not in slots.kinds and handler.kind.limit]
        for handler in added:
            self._overrides.add(handler)
            slots.budget = replace(slots.budget, kinds=slots.budget.kinds | {handler.kind.name})
            self.policy.celery_tasks = slots.budget.kinds
            self.claim_loop.handle(KindChanged(handler.kind))
        self._registration.change(", ".join(served.queues or ()), [handler.kind for handler in added], declared)
        self.claim_loop.handle(IntakeChanged(open=slots.open))

    async def flush(self, *, timeout_s: float) -> None:
        """Waits until all jobs have ended, and then for so long until their completions are written."""
        await self.executor.wait_idle()
        self._pending.flush()
        await self.completer.flush(timeout_s=timeout_s)
