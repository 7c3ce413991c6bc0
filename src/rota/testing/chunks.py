"""Runs the calls of one chunk in a test. The `Splitter` decides them, as it does in a worker."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any, cast

from rota.errors import PayloadError
from rota.model.ids import JobId
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, State
from rota.testing.ran import Call, Logged, MemoryHost, Ran, call_handler, describe_run, ending_of, settled
from rota.worker.chunks.call_job import call_job
from rota.worker.chunks.entries import entries_of, is_error
from rota.worker.chunks.splitter import Splitter, half_of, in_smaller_chunk
from rota.worker.completions import transitions
from rota.worker.completions.time_limit import refuse_timeout
from rota.worker.completions.transitions import Write
from rota.worker.io.execution.ctx.chunk_context import ChunkContext


@dataclass(slots=True)
class _Item:
    """One job, with its own host and with what its calls have reported."""

    job: ClaimedJob
    host: MemoryHost
    progress: list[dict[str, Any]] = field(default_factory=list)
    logs: list[Logged] = field(default_factory=list)


@dataclass
class ChunkRun:
    """The calls for one claimed chunk.

    Attributes:
        kind: The settings of its task.
        host_of: Returns a new host for a job, or for a call from `call_job`.
        write: Stores a completion, and returns the job's state.
        may_call_again: Counts a further call against the task's rate. Returns False if that has no room.
        call: Runs the coroutine of an async handler.
        random: The source of retry jitter.
    """

    kind: KindSettings
    host_of: Callable[[ClaimedJob], MemoryHost]
    write: Callable[[Write], State]
    may_call_again: Callable[[], bool]
    call: Call
    random: Random
    _items: dict[JobId, _Item] = field(default_factory=dict)
    _ran: dict[JobId, Ran] = field(default_factory=dict)

    async def run(self, jobs: Sequence[ClaimedJob]) -> list[Ran]:
        """Calls the task until each job has a completion. Returns their runs, in the order of the jobs."""
        self._items = {job.id: _Item(job, self.host_of(job)) for job in jobs}
        splitter, has_called = Splitter(jobs, kind=self.kind, random=self.random), False
        while called := splitter.next_call():
            payloads = self._payloads(called)
            if len(payloads) < len(called):
                splitter.remove([job.id for job in called if job.id in self._ran])
            elif has_called and not self.may_call_again():
                for write in splitter.release():
                    self._complete(write)
            else:
                has_called = True
                await self._call(called, payloads, splitter)
        return [self._ran[job.id] for job in jobs]

    def _payloads(self, jobs: Sequence[ClaimedJob]) -> list[Any]:
        """Decodes afresh, because a failed call may have changed its items. Completes the jobs that cannot start."""
        payloads = []
        for job in jobs:
            host = self._items[job.id].host
            if (refused := refuse_timeout(job, host.handler)) is not None:
                self._complete(refused)
                continue
            try:
                payloads.append(host.decode_payload(job))
            except PayloadError as error:
                self._complete(transitions.invalid_payload(job, error, kind=self.kind), error=error)
        return payloads

    async def _call(self, jobs: Sequence[ClaimedJob], payloads: list[Any], splitter: Splitter) -> None:
        shared = call_job(jobs, self.kind)
        host = self.host_of(shared)
        context = ChunkContext(shared, payloads, host)
        try:
            entries = entries_of(await call_handler(shared, context, host, self.call), len(jobs))
            context._reads.check(entries)
        except BaseException as raised:
            self._keep_reports(jobs, host)
            if context._reads.regroup is None:
                self._after_error(jobs, host, raised, splitter)
            else:
                splitter.ended(context._reads.regroup)
                self._leave_cancelled(splitter)
            return
        self._keep_reports(jobs, host)
        if host.expired and len(jobs) > 1:
            self._after_stall(jobs, splitter)
            return
        splitter.returned()
        outlasts_cancels = len(jobs) > 1 and (host.handler.is_async or host.handler.in_child)
        for job, entry in zip(jobs, entries, strict=True):
            if outlasts_cancels and self._items[job.id].host.cancel_asked():
                why = transitions.Stop(cancel_asked=True)
                self._complete(cast("Write", transitions.stopped(job, kind=self.kind, why=why, random=self.random)))
                continue
            returned, error = ending_of(job, host, entry) if is_error(entry) else (entry, None)
            self._complete(settled(job, host, returned, error, self.random), returned=returned, error=error)

    def _after_error(
        self, jobs: Sequence[ClaimedJob], host: MemoryHost, raised: BaseException, splitter: Splitter
    ) -> None:
        returned, error = ending_of(jobs[0], host, raised, logs=len(jobs) == 1)
        if len(jobs) == 1 and host.must_stop():
            splitter.remove([jobs[0].id])
            self._complete(settled(jobs[0], host, returned, error, self.random), returned=returned, error=error)
            return
        if host.expired:
            self._after_stall(jobs, splitter)
            return
        for write in splitter.ended(transitions.report_of(raised)):
            self._complete(write, returned=returned, error=error)
        self._leave_cancelled(splitter)

    def _leave_cancelled(self, splitter: Splitter) -> None:
        """Ends the jobs that were cancelled during a call, so that they are not passed again."""
        for job_id, item in self._items.items():
            if job_id not in self._ran and item.host.cancel_asked():
                splitter.remove([job_id])
                self._complete(transitions.give_back(item.job))

    def _after_stall(self, jobs: Sequence[ClaimedJob], splitter: Splitter) -> None:
        splitter.remove([job.id for job in jobs])
        for job in jobs:
            self._complete(in_smaller_chunk(job, half_of(len(jobs))))

    def _keep_reports(self, jobs: Sequence[ClaimedJob], host: MemoryHost) -> None:
        for job in jobs:
            self._items[job.id].progress += host.progress
            self._items[job.id].logs += host.logs

    def _complete(self, write: Write, *, returned: Any = None, error: BaseException | None = None) -> None:
        item = self._items[write.lease.job_id]
        error = error if returned is None else None
        ran = describe_run(item.job, item.host, write, returned=returned, error=error, state=self.write(write))
        self._ran[item.job.id] = replace(ran, progress=item.progress, logs=item.logs)
