"""The sidecar's executor: passes each claimed job to Celery's worker, and holds its lease until that reports back."""

import asyncio
import os
import secrets
import signal
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf
from typing import Any

from msgspec import structs

from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.messages import ID
from rota.queue.metadata import REVOKED, metadata_of
from rota.queue.new_job import payload_of
from rota.settings import WEBHOOK_KIND
from rota.worker import transitions
from rota.worker.io.children.child_socket import ChildSocket
from rota.worker.io.execution.executor import Executor
from rota.worker.io.execution.job_run import JobRun
from rota.worker.transitions import Write


@dataclass(eq=False, slots=True)
class Forwarded:
    """A job in Celery's worker. `ended` gets None if that worker dies."""

    run: JobRun
    forwarder: "Forwarder"
    claimed_at: float
    ended: asyncio.Future[protocol.Ended | None]
    start: protocol.Start | None = None
    is_marked: bool = False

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


class Forwarder(Executor):
    """Webhook deliveries run here as in any worker."""

    def __init__(self, celery: CeleryWorker, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._celery = celery
        self.is_open, self.has_lost_jobs = True, False

    async def _outcome(self, run: JobRun, now: float) -> Write | None:
        job, kind = run.job, run.handler.kind
        if job.kind == WEBHOOK_KIND:
            return await super()._outcome(run, now)
        self._add_task()
        # Only Celery's own time limits apply.
        run.held.quiet_s = inf
        held_back = job.crashes and await self._admission.enter(run, on_suspend=self._add_task)
        if held_back or run.must_stop() or not self.is_open:
            return _unstarted(run)
        tag, metadata, loop = secrets.token_hex(16), metadata_of(job.trace), asyncio.get_running_loop()
        one = self._celery.jobs[tag] = Forwarded(run, self, now, loop.create_future())
        task_id, queue = metadata.get(ID) or str(job.id), job._queue or kind.role
        self._celery.tasks.send(
            protocol.Deliver(tag, job.kind, task_id, queue, job.payload, job.tries, REVOKED in metadata)
        )
        try:
            ended = await one.ended
        except asyncio.CancelledError:
            ended = await self._stop(tag, one)
        finally:
            del self._celery.jobs[tag]
        return self._completion(one, ended)

    async def _stop(self, tag: str, one: Forwarded) -> protocol.Ended | None:
        """Asks a task to stop, and gives it the grace period. Another cancellation means that its lease is ending."""
        if not one.ended.cancelled():
            return one.ended.result()
        self._celery.control.send(protocol.Stop(tag))
        one.ended = asyncio.get_running_loop().create_future()
        with suppress(asyncio.CancelledError, TimeoutError):
            return await asyncio.wait_for(one.ended, self._cancel_grace_s) if one.run.started else None
        return None

    def _completion(self, one: Forwarded, ended: protocol.Ended | None) -> Write | None:
        run = one.run
        if ended is not None and (report := ended.report) is not None:
            run.started = True
            if report.result == "":
                report = structs.replace(report, result=payload_of(run.job))
            # A task without `acks_late` is on its last try.
            job = structs.replace(run.job, max_tries=0) if one.start and one.start.once else run.job
            return transitions.settle_child(job, kind=run.handler.kind, ended=report, random=self._random)
        if one.start is None or (ended is not None and not ended.started):
            return _unstarted(run)
        if ended is None and one.start.pid != self._celery.pid:
            run.killed = True
            with suppress(OSError):
                os.kill(one.start.pid, signal.SIGKILL)
        if run.must_stop():
            return self._on_stopped(run)
        # After the worker's death, the sweep decides which job is to blame.
        self.has_lost_jobs |= ended is None
        return None if ended is None else transitions.give_back(run.job)


def _unstarted(run: JobRun) -> Write:
    """Gives back a job whose task was not called, and withdraws its start if that was stored."""
    return transitions.give_back_unstarted(run.job, kind=replace(run.handler.kind, at_most_once=True))
