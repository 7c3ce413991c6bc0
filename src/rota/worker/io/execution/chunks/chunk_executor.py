"""The executor of a worker that has chunk tasks. Other workers do not load it.

Each chunk gets an asyncio task, which makes the calls that its `Splitter` asks for. Each job keeps its own lease, and
is completed as soon as its end is known. The slot is freed when the last one is.
"""

import asyncio
import sys
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from contextvars import copy_context
from math import inf
from typing import Any, cast

from msgspec import structs

from rota.errors import PayloadError, RotaError
from rota.io import sentry
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.logs.records import enter_job
from rota.io.postgres import served
from rota.model.ids import JobId
from rota.model.lease import Loss
from rota.queue.job import ClaimedJob, Finish, Outcome, Release, with_chunks
from rota.queue.outcomes import Fail, Retry
from rota.worker.children.child_messages import RunEnded
from rota.worker.chunks.call_reads import read_of
from rota.worker.chunks.entries import entries_of, is_error
from rota.worker.chunks.splitter import Splitter, half_of, in_smaller_chunk
from rota.worker.completions import transitions
from rota.worker.completions.time_limit import KILLED, refuse_timeout, time_limit_of
from rota.worker.completions.tracebacks import class_name
from rota.worker.completions.transitions import Write
from rota.worker.io.children.child_run import run_in_child
from rota.worker.io.children.process_pool import ChildDied
from rota.worker.io.execution.chunks.runs import CallRun, Chunk, ItemRun
from rota.worker.io.execution.ctx.chunk_context import ChunkContext
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.executor import Executor, died_report, stopped_at
from rota.worker.io.execution.job_run import Awaiting, JobRun, Stopped
from rota.worker.io.execution.logs.job_logger import log_codec_failure
from rota.worker.io.execution.logs.run_lines import show_end
from rota.worker.io.execution.logs.run_spans import begin_span, end_span
from rota.worker.io.execution.steps.handler_tasks import track_tasks
from rota.worker.io.execution.timeouts.try_timeout import TryTimeout
from rota.worker.io.failure_reports import report_for
from rota.worker.io.leases.heartbeat import FENCE_WAIT_S

_Ends = list[tuple[ItemRun, Write | None]]
"""Jobs with their completions. A completion is None if the lease is lost."""

log = get_logger("rota.worker")


class ChunkExecutor(Executor):
    """Runs chunks beside other jobs. `on_ended` gets each job of a chunk, and then its head without a completion."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._chunks: set[Chunk] = set()

    def start(self, claimed: Iterable[ClaimedJob], *, sent_at: float, prefetched: bool = False) -> list[ClaimedJob]:
        """Starts claimed jobs and chunks."""
        claimed = list(claimed)
        duplicates = super().start([job for job in claimed if not job._chunk], sent_at=sent_at, prefetched=prefetched)
        for head in claimed:
            if head._chunk and not self._start_chunk(head, head._chunk, sent_at=sent_at, prefetched=prefetched):
                duplicates.append(head)
        return duplicates

    def _start_chunk(self, head: ClaimedJob, jobs: Sequence[ClaimedJob], *, sent_at: float, prefetched: bool) -> bool:
        """Returns False if no job could start."""
        granted = deque[JobRun]()
        self._grant(jobs, ItemRun, granted, sent_at, prefetched)
        if not granted:
            return False
        items = cast("deque[ItemRun]", granted)
        splitter = Splitter([item.job for item in items], kind=items[0].handler.kind, random=self._random)
        chunk = Chunk(head, splitter, self._stop_item, {item.job.lease.job_id: item for item in items})
        for item in items:
            item.chunk, item.call, item.call_size = chunk, None, len(items)
        self._chunks.add(chunk)
        self._idle.clear()
        task = asyncio.get_running_loop().create_task(self._run_chunk(chunk))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return True

    def give_back(self, jobs: Iterable[ClaimedJob], reason: str | None = None) -> None:
        """Gives back jobs, and for the head of a chunk all of its jobs."""
        super().give_back(with_chunks(jobs), reason)

    def request_yields(self, asked: set[JobId]) -> None:
        """Also passes the requests for the heads of chunks to their calls."""
        super().request_yields(asked)
        for chunk in self._chunks:
            chunk.yield_asked = chunk.head.id in asked
            if chunk.call is not None:
                chunk.call.ask_to_yield(chunk.yield_asked)

    def job_of(self, job_id: JobId) -> ClaimedJob | None:
        """Returns the running job that holds this job's slot."""
        run = self._running.get(job_id)
        return run.chunk.head if isinstance(run, ItemRun) else super().job_of(job_id)

    def _hosts(self) -> list[JobRun]:
        return [*super()._hosts(), *(call for chunk in list(self._chunks) if (call := chunk.call) is not None)]

    # Stopping

    def record_cancel(self, job_id: JobId) -> None:
        """Also limits the time of the call that has the job's item."""
        super().record_cancel(job_id)
        run = self._running.get(job_id)
        # The event loop may be setting the attribute.
        if isinstance(run, ItemRun) and (call := getattr(run, "call", None)) is not None:
            call.note_cancel(run, grace_s=self._cancel_grace_s)

    def _stop_item(self, item: ItemRun) -> None:
        call = item.call
        if call is None:
            self._complete(item.chunk, self._leave(item.chunk, [(item, self._on_stopped(item))]))
        elif item.loss is not None or item.given_back:
            call.loss = call.loss or item.loss
            self._stop_call(call, item)
        else:
            # The call may yet finish for the other jobs.
            call.note_cancel(item, grace_s=self._cancel_grace_s)
            asyncio.get_running_loop().call_later(call.stop_at - lease_clock(), self._stop_for_cancel, call, item)

    def _stop_for_cancel(self, call: CallRun, item: ItemRun) -> None:
        if item.call is call and call.stop_handled_at is None:
            self._stop_call(call, item)

    def _stop_call(self, call: CallRun, item: ItemRun) -> None:
        call.kill_after_s = item.kill_after_s
        call.stop()
        if call.in_thread:
            # The thread may never end, and the jobs of the other halves must not wait for it.
            self._complete(item.chunk, _with_items(item.chunk, item.chunk.splitter.release(except_current=True)))

    def _on_stopped(self, run: JobRun, *, traceback: str | None = None) -> Write | None:
        write = super()._on_stopped(run, traceback=traceback)
        uses_try = isinstance(write, Finish) and write.outcome is not Outcome.CANCELLED
        if uses_try and isinstance(run, ItemRun) and run.call_size > 1:
            return in_smaller_chunk(run.job, half_of(run.call_size))
        return write

    def _exit_write(self, run: JobRun, *, blamed: bool) -> Write:
        call_size = getattr(run, "call_size", 1)
        if call_size == 1 or (blamed and run.cancel_asked):
            return super()._exit_write(run, blamed=blamed)
        return in_smaller_chunk(run.job, half_of(call_size), wait_s=FENCE_WAIT_S)

    # The calls of a chunk

    async def _run_chunk(self, chunk: Chunk) -> None:
        track_tasks()
        task = asyncio.current_task()
        assert task is not None, "this is a task"
        try:
            self._begin(chunk)
            while chunk.splitter and not task.cancelling():
                if chunk.has_called and not await self._may_call_again(chunk):
                    self._complete(chunk, _with_items(chunk, chunk.splitter.release()))
                elif chunk.splitter:
                    # Each call has its own task, which whatever a handler leaves behind may still cancel.
                    with suppress(asyncio.CancelledError):
                        await asyncio.create_task(self._call(chunk))
        except Exception:
            log.exception("a chunk could not be run", kind=chunk.head.kind)
        finally:
            self._complete(
                chunk, [(item, transitions.give_back(item.job, wait_s=FENCE_WAIT_S)) for item in chunk.items.values()]
            )
            self._chunks.discard(chunk)
            self.on_ended(chunk.head, None)

    def _begin(self, chunk: Chunk) -> None:
        """Starts the run of each job, unless it must not start."""
        now, handler, refused = lease_clock(), self._handlers[chunk.head.kind], _Ends()
        for item in chunk.items.values():
            job, held = item.job, item.held
            if item.is_out_of_time(now):
                refused.append((item, self._on_stopped(item)))
            elif transitions.starts_too_late(left_s=held.deadline - now, lease_s=held.lease_s):
                refused.append((item, self._give_back_late(job, left_s=held.deadline - now)))
            elif job.timeout_s is not None and (failure := refuse_timeout(job, handler)) is not None:
                log.error("job cannot have a timeout", job_id=str(job.id), kind=job.kind, error=failure.error)
                refused.append((item, failure))
            elif self._tracer is not None:
                item.span = begin_span(self._tracer, job, handler.kind)
        self._complete(chunk, self._leave(chunk, refused))

    async def _may_call_again(self, chunk: Chunk) -> bool:
        """Counts a further call against the task's rate. Returns False if that has no room."""
        kind = self._handlers[chunk.head.kind].kind
        if kind.limits.rate is None:
            return True
        try:
            return await self._store.take_start(kind.name, kind.limits.rate)
        except RotaError, OSError:
            return False

    async def _call(self, chunk: Chunk) -> None:
        items = [chunk.items[job.lease.job_id] for job in chunk.splitter.next_call()]
        if not items:
            return
        call = chunk.call = CallRun(items, self._services)
        call.task, call.yield_asked = asyncio.current_task(), chunk.yield_asked
        for item in items:
            item.call, item.call_size = call, len(items)
        try:
            ends = await self._outcomes(chunk, call)
        finally:
            self._end_call(chunk, call)
        self._services.end_if_forked()
        self._complete(chunk, ends)
        # A job may have been cancelled during a call that has failed.
        stopped = [item for item in chunk.items.values() if item.stop_requested]
        self._complete(chunk, self._leave(chunk, [(item, self._on_stopped(item)) for item in stopped]))

    def _end_call(self, chunk: Chunk, call: CallRun) -> None:
        chunk.call = call.task = None
        call.leases.is_active = False
        for item in call.items:
            item.call, item.in_thread = None, False
            # The lease of a job that waits for its half is renewed.
            item.held.quiet_s, item.held.quiet_until, item.held.guarded = inf, None, call.leases.guarded
        self._admission.leave(call)
        call.reclaim_connections()
        if len(call.items) == 1 and call.timeout is not None and call.timeout.exceeded and self._recorder is not None:
            self._recorder.stats.timed_out(call.job.kind)

    async def _outcomes(self, chunk: Chunk, call: CallRun) -> _Ends:
        """Makes one call, reports its end to the splitter, and returns the jobs that it has ended."""
        handler = call.handler
        if call.job.crashes or call.job.kind in self._admission.kinds:
            refusal = await self._admission.enter(call, on_suspend=self._add_task)
            if refusal is not None and not call.must_stop():
                return self._give_back_call(chunk, call, wait_s=FENCE_WAIT_S)
        if call.must_stop():
            return self._after_stop(chunk, call)
        self._start_clocks(chunk, call)
        if sentry.SDK in sys.modules:
            call.report = report_for(call.job)
        if len(call.items) == 1:
            call.span, call.items[0].report = call.items[0].span, call.report
        if self._admission.has_moved(call) or handler.runs_in_child(call.job):
            return await self._call_in_child(chunk, call)
        payloads, rejected = self._decode(call)
        if rejected:
            return self._reject(chunk, rejected)
        chunk.has_called = True
        context = ChunkContext(call.job, payloads, call)
        try:
            returned = await self._call_handler(call, context)
            if _is_interrupted(call) and not (len(call.items) == 1 and isinstance(returned, Exception)):
                return self._after_stop(chunk, call)
            context._reads.check(entries := entries_of(returned, len(payloads)))
        except (asyncio.CancelledError, Stopped) as error:
            return self._after_stop(chunk, call, traceback=stopped_at(error))
        except GeneratorExit:
            raise
        except BaseException as error:
            if context._reads.regroup is not None and not call.must_stop():
                return self._after_report(chunk, call, context._reads.regroup)
            return self._after_error(chunk, call, error)
        done = Outcome.DONE
        pairs, cancelled = self._after_return(chunk, call, entries)
        return cancelled + [
            (item, Finish(item.job.lease, done) if entry is None else self._settle_entry(item, entry))
            for item, entry in pairs
        ]

    def _start_clocks(self, chunk: Chunk, call: CallRun) -> None:
        """Gives the call its whole timeout, and its jobs their whole time without progress."""
        kind = call.handler.kind
        quiet_s = kind.stall_s + kind.quiet_s
        if call.job.timeout_s is not None or kind.timeout_s is not None:
            call.timeout = TryTimeout(time_limit_of(call.job, kind))
            if kind.quiet_s:
                quiet_s = kind.stall_s + call.timeout.limit.timeout_s
        now = lease_clock()
        is_late = call.held.deadline - now < transitions.RENEW_SHARE * call.held.lease_s
        with self._leases.lock:
            for item in call.items:
                item.started, item.held.quiet_s, item.held.quiet_until = True, quiet_s, None
                if item.held.prefetched:
                    item.held.report_start(now=now)
        if is_late or chunk.has_called:
            call.progressed(None)

    def _decode(self, call: CallRun) -> tuple[list[Any], _Ends]:
        """Decodes afresh for each call, because a failed one may have changed its items."""
        payloads, rejected, kind = [], _Ends(), call.handler.kind
        for item in call.items:
            try:
                payloads.append(item.decode_payload(item.job))
            except PayloadError as error:
                if item.span is not None:
                    item.span.error_type = class_name(error)
                rejected.append((item, transitions.invalid_payload(item.job, error, kind=kind)))
            except Exception as error:
                rejected.append((item, self._codec_failure(item, error)))
        return payloads, rejected

    async def _call_handler(self, call: CallRun, context: ChunkContext) -> Any:
        variables = copy_context() if call.report is None else call.report.variables.copy()
        variables.run(enter_job, call.job)
        variables.run(CURRENT.set, context)
        if self._database_name is not None:
            variables.run(served.BY_JOB.set, self._database_name)
        if call.span is not None:
            call.span.make_current(variables)
        if call.timeout is not None:
            return await call.call_with_timeout(call.timeout, context, variables, self._add_task)
        if not call.handler.is_async:
            return await call.call_in_pool(context, variables, self._threads)
        returned = call.call_coroutine(context, variables)
        return await call.resume(returned, variables, self._add_task) if type(returned) is Awaiting else returned

    async def _call_in_child(self, chunk: Chunk, call: CallRun) -> _Ends:
        if call.job.crashes:
            self._memory.add(call)
        entry = self._leases.watchdog_state.add(call.job.id)
        had_called, chunk.has_called = chunk.has_called, True
        try:
            report = await run_in_child(call, self._pool)
        except (asyncio.CancelledError, ChildDied) as error:
            if call.must_stop() or call.leases.guarded:
                return self._after_stop(chunk, call)
            if call.timeout is not None and call.timeout.exceeded:
                return self._after_error(chunk, call, call.timeout.limit.error(KILLED))
            self._admission.child_died(call)
            report = died_report(error)
            if len(call.items) == 1:
                self._log_failure(call.items[0], error, text=report.error)
        except Exception as error:
            return self._after_error(chunk, call, error)
        finally:
            self._leases.watchdog_state.remove(entry)
        call.stop_seen = report.stop_seen
        if report.rejected:
            chunk.has_called = had_called
            items = [(call.items[index], one) for index, one in report.rejected.items()]
            return self._reject(chunk, [(item, self._settle_report(item, one)) for item, one in items])
        is_own_outcome = len(call.items) == 1 and report.outcome is not None
        if call.must_stop() and not is_own_outcome and (report.entries is None or _is_interrupted(call)):
            return self._after_stop(chunk, call, traceback=None if report.failure is None else report.failure.traceback)
        if self._admission.undo_move(call, report) is not None:
            return self._give_back_call(chunk, call, wait_s=None)
        if report.entries is None:
            if len(call.items) == 1:
                _note_report(call.items[0], report)
            return self._after_report(chunk, call, report)
        pairs, cancelled = self._after_return(chunk, call, report.entries)
        return cancelled + [(item, self._settle_report(item, one)) for item, one in pairs]

    # What a call means for its jobs

    def _after_return(
        self, chunk: Chunk, call: CallRun, entries: Sequence[Any]
    ) -> tuple[list[tuple[ItemRun, Any]], _Ends]:
        """Returns the jobs with their entries, and apart from them those that a cancel would have stopped alone."""
        chunk.splitter.returned()
        pairs = list(zip(call.items, entries, strict=True))
        if len(pairs) == 1 or call.in_thread:
            return pairs, []
        # The heartbeat thread sets the flag, so it is read once.
        cancelled = {item: self._on_stopped(item) for item in call.items if item.cancel_asked}
        return [pair for pair in pairs if pair[0] not in cancelled], list(cancelled.items())

    def _settle_entry(self, item: ItemRun, entry: Any) -> Write | None:
        if isinstance(entry, BaseException) and item.report is None and sentry.SDK in sys.modules:
            item.report = report_for(item.job)
        if is_error(entry):
            return self._on_error(item, entry)
        if item.report is not None and isinstance(entry, Fail | Retry):
            item.report.error = entry
        try:
            return transitions.settle(item.job, kind=item.handler.kind, returned=entry, random=self._random)
        except Exception as error:
            return self._codec_failure(item, error)

    def _codec_failure(self, item: ItemRun, error: Exception) -> Write:
        self._note_error(item, error).run(log_codec_failure, item.job)
        return transitions.settle(item.job, kind=item.handler.kind, error=error, random=self._random)

    def _settle_report(self, item: ItemRun, entry: RunEnded | str | None) -> Write:
        """Like `_settle_entry`, for an entry from a child process."""
        if not isinstance(entry, RunEnded):
            return Finish(item.job.lease, Outcome.DONE, result=entry)
        _note_report(item, entry)
        return transitions.settle_child(item.job, kind=item.handler.kind, ended=entry, random=self._random)

    def _after_error(self, chunk: Chunk, call: CallRun, error: BaseException) -> _Ends:
        report, is_alone = transitions.report_of(error), len(call.items) == 1
        if call.must_stop() and not (is_alone and report.outcome is not None):
            return self._after_stop(chunk, call, traceback=stopped_at(error))
        if is_alone:
            call.items[0].failure_variables = call.failure_variables
            self._log_error(call.items[0], error)
        return self._after_report(chunk, call, report)

    def _after_report(self, chunk: Chunk, call: CallRun, report: RunEnded) -> _Ends:
        writes = chunk.splitter.ended(report)
        if report.regroups:
            log.info(
                "chunk is regrouped: its jobs differ", kind=call.job.kind, jobs=len(call.items), read=read_of(report)
            )
        elif len(call.items) > 1 and not writes:
            error = report.error or f"rota.{report.outcome}"
            log.info("chunk is split: its call failed", kind=call.job.kind, jobs=len(call.items), error=error)
        return _with_items(chunk, writes)

    def _after_stop(self, chunk: Chunk, call: CallRun, *, traceback: str | None = None) -> _Ends:
        """Ends the jobs for which the call was stopped. The splitter repeats it for the others."""
        now = lease_clock()
        if call.loss is Loss.STALLED:
            for item in call.items:
                item.loss, item.stop_requested = item.loss or Loss.STALLED, True
        stopped = [item for item in call.items if item.is_out_of_time(now) or len(call.items) == 1]
        if not stopped:
            # A slow kill may have outlasted the cause, or else the handler's own code has cancelled it.
            return self._after_report(chunk, call, RunEnded(error="The call was cancelled"))
        for item in stopped:
            item.killed = call.killed
        return self._leave(chunk, [(item, self._on_stopped(item, traceback=traceback)) for item in stopped])

    def _give_back_call(self, chunk: Chunk, call: CallRun, *, wait_s: float | None) -> _Ends:
        return self._leave(chunk, [(item, transitions.give_back(item.job, wait_s=wait_s)) for item in call.items])

    def _reject(self, chunk: Chunk, rejected: _Ends) -> _Ends:
        """Ends the jobs whose payloads do not fit. They get no start back, because other jobs may use it."""
        for index, (item, write) in enumerate(rejected):
            if isinstance(write, Release) and write.unstart_s and len(chunk.head._chunk or ()) > 1:
                rejected[index] = item, structs.replace(write, unstart_s=0.0)
        return self._leave(chunk, rejected)

    def _leave(self, chunk: Chunk, ends: _Ends) -> _Ends:
        """Takes jobs out of all further calls."""
        if ends:
            chunk.splitter.remove([item.job.lease.job_id for item, _ in ends])
        return ends

    def _complete(self, chunk: Chunk, ends: _Ends) -> None:  # noqa: PLR0912 - inlined, as it runs for every job
        """Ends the runs of jobs, as `Executor._run` does."""
        now, kind, running = lease_clock(), self._handlers[chunk.head.kind].kind, self._running
        for item, settled in ends:
            held, lease, write = item.held, item.job.lease, settled
            del chunk.items[lease.job_id]
            if write is not None and (held.progress is not None or kind.ends_alone):
                write = transitions.completed(write, kind=kind, progress=held.progress, follow_ups=())
            if item.started:
                ended_at = held.mark_ended(now=now)
                if self._log_writer.logs:
                    self._log_writer.close(lease)
                if held.deadline == 0.0:
                    self._on_lost(lease, ended_at)
            else:
                held.unstarted = True
            if item.span is not None:
                end_span(item.span, write)
            if self._has_terminal and item.started:
                show_end(item, write, took_s=now - chunk.began)
            if item.report is not None and type(write) is Finish and write.outcome is Outcome.FAILED:
                item.report.variables = item.failure_variables or item.report.variables
                self.reports[lease] = item.report
            if self._recorder is not None:
                self._recorder.ran(kind.name, now - chunk.began)
            if write is None:
                self._leases.drop([lease])
            self.on_ended(item.job, write)
            if running.get(lease.job_id) is item:
                del running[lease.job_id]
        if not running:
            self._idle.set()


def _with_items(chunk: Chunk, writes: Iterable[Write]) -> _Ends:
    return [(chunk.items[write.lease.job_id], write) for write in writes]


def _is_interrupted(call: CallRun) -> bool:
    """Returns whether a return value is no result. A coroutine may have caught a cancellation meant for one job."""
    return call.stop_seen or (call.handler.is_async and call.stop_requested and len(call.items) > 1)


def _note_report(item: ItemRun, report: RunEnded) -> None:
    """Records what a child process has already done about a failure."""
    if item.span is not None and report.error_type is not None:
        item.span.error_type = report.error_type
    if report.sent_to_sentry and (sent := item.report or report_for(item.job)) is not None:
        item.report, sent.is_sent = sent, True
