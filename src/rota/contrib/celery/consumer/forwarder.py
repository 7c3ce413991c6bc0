"""Passes each claimed job to Celery's worker, and holds its lease until that reports back."""

import asyncio
import os
import secrets
import signal
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Final

from msgspec import structs

from rota.contrib.celery.consumer import ending, protocol
from rota.contrib.celery.messages import ID
from rota.contrib.celery.messaging import bus
from rota.io.clock import lease_clock
from rota.io.postgres.database import Database
from rota.io.timeouts import is_set_within
from rota.model.lease import Loss
from rota.queue.arguments.metadata import REVOKED, metadata_of
from rota.worker.completions import transitions
from rota.worker.completions.transitions import Write
from rota.worker.io.children.child_socket import ChildSocket
from rota.worker.io.consumer import WorkerHandle, unstarted
from rota.worker.io.execution.job_run import JobRun

SIGNAL_WAIT_S: Final = 1.0
"""How long the loss of a pool process may precede a shutdown, if both come from a signal to all processes."""


@dataclass(eq=False, slots=True)
class Forwarded:
    """A job in Celery's worker. `ended` gets None if that worker dies."""

    run: JobRun
    queue: str
    claimed_at: float
    ended: asyncio.Future[protocol.Ended | None]
    start: protocol.Start | None = None
    is_marked: bool = False
    has_returned: bool = False
    had_slot: bool = False
    """Whether a slot was idle when the job arrived."""

    def end(self, message: protocol.Ended | None) -> None:
        """Resolves `ended`, unless it is done."""
        if not self.ended.done():
            self.ended.set_result(message)


@dataclass
class CeleryWorker:
    """The sidecar's parent, and the jobs that it has, by tag."""

    pid: int
    tasks: ChildSocket
    control: ChildSocket
    jobs: dict[str, Forwarded] = field(default_factory=dict)


class Forwarder:
    """The `Consumer` of the sidecar's worker. It calls `on_command` when a remote control command has arrived."""

    worker: WorkerHandle

    def __init__(
        self, celery: CeleryWorker, database: Database, *, on_command: Callable[[], None], cancel_grace_s: float
    ) -> None:
        self._celery, self._on_command, self._cancel_grace_s = celery, on_command, cancel_grace_s
        self._shutting_down = asyncio.Event()
        self._random = Random()  # noqa: S311 - jitter
        self._queues: Collection[str] = ()
        self.database, self.concurrency, self.threads, self.has_lost_jobs = database, 0, 0, False

    def accept(self, queues: Collection[str]) -> None:
        """Delivers only jobs of these queues from now on. Prefetched ones still run, as on other brokers."""
        self._queues = queues

    def drain(self) -> None:
        """Gives back all unstarted jobs, including those of a claim in flight."""
        self._queues = ()
        for one in self._celery.jobs.values():
            if not one.run.started:
                one.end(None)

    async def note_shutdown(self) -> None:
        """Excuses the jobs that lose their process from now on, even if the sidecar is killed too."""
        self._shutting_down.set()
        await self.worker.claim_loop.claimer.mark_shutdown(self.started())

    def started(self) -> Counter[str]:
        """Counts the jobs that have started, by kind."""
        return Counter(one.run.job.kind for one in self._celery.jobs.values() if one.run.started)

    def notified(self, message: str) -> None:
        """Passes on the notification of a command."""
        if message == bus.NOTIFICATION:
            self._on_command()

    async def run(self, run: JobRun, now: float) -> Write | None:
        """Delivers a job, and returns its completion."""
        job = run.job
        if (queue := job._queue or run.handler.kind.queue) not in self._queues:
            return unstarted(run)
        tag, metadata, loop = secrets.token_hex(16), metadata_of(job.trace), asyncio.get_running_loop()
        one = self._celery.jobs[tag] = Forwarded(run, queue, now, loop.create_future())
        one.had_slot = len(self._celery.jobs) <= self.concurrency
        task_id = metadata.get(ID) or str(job.id)
        self._celery.tasks.send(
            protocol.Deliver(
                tag, job.kind, task_id, queue, job.payload, job.tries, REVOKED in metadata, job._interrupted
            )
        )
        try:
            ended = await one.ended
            if ended is not None and ended.lost is not None and ended.error is None:
                await is_set_within(self._shutting_down, SIGNAL_WAIT_S)
        except asyncio.CancelledError:
            ended = await self._stop(tag, one)
        finally:
            del self._celery.jobs[tag]
        return self._completion(one, ended)

    async def _stop(self, tag: str, one: Forwarded) -> protocol.Ended | None:
        """Asks a task to stop, and gives it the grace period. Another cancellation means that its lease is ending."""
        while one.ended.cancelled() and one.has_returned and one.run.loss is Loss.UNWRITTEN:
            # Its work is done, and its result waits for the end of the outage, as any completion does.
            one.run.held.mark_ended(now=lease_clock())
            one.ended = asyncio.get_running_loop().create_future()
            with suppress(asyncio.CancelledError):
                await one.ended
        if not one.ended.cancelled():
            return one.ended.result()
        self._celery.control.send(protocol.Stop(tag))
        one.ended = asyncio.get_running_loop().create_future()
        with suppress(asyncio.CancelledError, TimeoutError):
            return await asyncio.wait_for(one.ended, self._cancel_grace_s) if one.run.started else None
        return None

    def _completion(self, one: Forwarded, ended: protocol.Ended | None) -> Write | None:
        """Carries out the decision."""
        run, start, shutting_down = one.run, one.start, self._shutting_down.is_set()
        if ended is None and start is not None and start.pid != self._celery.pid:
            run.killed = True
            with suppress(OSError):
                os.kill(start.pid, signal.SIGKILL)
        match ending.decide(run.job, ended, allowed=bool(start), stopped=run.must_stop(), shutting_down=shutting_down):
            case "unstarted":
                return unstarted(run)
            case "stopped":
                return self.worker.executor.stopped(run)
            case "interrupted":
                return transitions.give_back(run.job)
            case "abandoned":
                self.has_lost_jobs = True
                return None
            case report:
                run.started = True
                is_last_try = start is not None and start.once  # A task without `acks_late` never starts again.
                job = structs.replace(run.job, max_tries=run.job.tries) if is_last_try else run.job
                return transitions.settle_child(job, kind=run.handler.kind, ended=report, random=self._random)
