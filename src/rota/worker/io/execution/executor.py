"""Runs a worker's claimed jobs, stops them when asked, and reports their completions.

Claimed jobs wait in a backlog. One asyncio task takes them in order and calls their handlers. Another task is created
only when a handler first suspends, so a thousand jobs that never suspend share one task.

All methods run on the event loop's thread, except those marked as called from the heartbeat thread.
"""

import asyncio
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextvars import Context as Variables
from contextvars import copy_context
from math import inf
from random import Random
from typing import Final

from msgspec import structs

from rota.errors import PayloadError, RotaError
from rota.interfaces.commands import Commands
from rota.interfaces.sessions import Sessions
from rota.io import sentry, tracing
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.logs.log import state as log_state
from rota.io.logs.records import enter_job
from rota.io.loop_local import LoopLocal
from rota.io.postgres import served
from rota.io.postgres.job_pool import JobPool
from rota.model.ids import BatchId, JobId
from rota.model.lease import Lease, Loss
from rota.queue.failures import Failure
from rota.queue.history.tries import TryEnd
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, Finish, Outcome, Release, State
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.queue.outcomes import Fail, HandlerOutcome, Retry, Yield, Yielded
from rota.queue.payloads.codec import cut_text
from rota.steps.io.writer import StepWriter
from rota.steps.suspension import Suspended
from rota.worker import eviction
from rota.worker.children.child_messages import JobDatabase, RunEnded
from rota.worker.completions import transitions
from rota.worker.completions.progress import with_first_try_wait
from rota.worker.completions.raised import postponement, raised_outcome
from rota.worker.completions.time_limit import KILLED, refuse_timeout, time_limit_of
from rota.worker.completions.tracebacks import class_name, format_traceback, handler_frames
from rota.worker.completions.transitions import RENEW_SHARE, Write
from rota.worker.handlers.handler import FAILS_ON_CRASH, Handler
from rota.worker.io.children.child_run import run_in_child
from rota.worker.io.children.process_pool import ChildDied, ChildOptions, ProcessPool, kill_all
from rota.worker.io.execution.admission import Admission
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.execution.current import CURRENT, start_connection_wait
from rota.worker.io.execution.host import Written
from rota.worker.io.execution.job_run import KILL_GRACE_S, Awaiting, JobRun, Stopped, WorkerServices
from rota.worker.io.execution.logs.job_logger import log_codec_failure, log_failure, log_final_outcome
from rota.worker.io.execution.logs.log_writer import LogWriter
from rota.worker.io.execution.logs.run_lines import show_end
from rota.worker.io.execution.logs.run_spans import begin_span, end_span
from rota.worker.io.execution.memory_sampler import MemorySampler
from rota.worker.io.execution.runner_waits import RunnerWaits
from rota.worker.io.execution.steps.database_steps import SharedSteps
from rota.worker.io.execution.steps.handler_tasks import track_tasks
from rota.worker.io.execution.steps.idle_runs import IdleRuns
from rota.worker.io.execution.steps.stream_writer import StreamWriter
from rota.worker.io.execution.threads import HandlerThreads
from rota.worker.io.execution.timeouts.blocked_loop import release_signal
from rota.worker.io.execution.timeouts.try_timeout import TryTimeout
from rota.worker.io.failure_reports import FailureReport, report_for
from rota.worker.io.hooks.state import NO_ACTIVE_HOOKS, ActiveHooks
from rota.worker.io.leases.heartbeat import FENCE_WAIT_S, FinalWrites
from rota.worker.io.leases.table import LockedLeaseTable

TIME_SLICE_S: Final = 0.005
"""How long jobs that never suspend may occupy the event loop before other tasks get to run."""
ROUNDS_BETWEEN_SLICES: Final = 3
"""Event-loop iterations between two time slices. It takes this many to get from a database reply, or the end of a run,
to the next statement. With one iteration, the database would be idle for three slices.
"""
LOOP_BLOCKED_S: Final = 0.2
"""When a lease is about to expire, an event loop that has not responded for this long counts as blocked."""
THREADS_MAX: Final = 1000
"""The most threads in each pool for the plain steps of coroutines. They are created on demand."""
_DONE: Final = Outcome.DONE
"""Looking up an enum member takes as long as creating a `Finish`."""

LOSS_EVENTS: Final = {
    Loss.STALLED: "job stalled: the worker stopped a job that made no progress",
    Loss.UNWRITTEN: "job heartbeat not written for the lease time; stopped here",
    Loss.TAKEN: "job lost its lease to another server; stopped here",
    Loss.CANCELLED: "job did not end by itself when it was cancelled; stopped here",
}

log = get_logger("rota.worker")


class Executor:
    """The running jobs of one worker.

    Args:
        handlers: The handlers, by kind.
        leases: The worker's lease table.
        log_writer: Stores what handlers log.
        random: The source of retry jitter.
        store: Used to check whether a handler's own transaction (`ctx.finish_with`) has committed.
        cancel_grace_s: How long a cancelled job may take to stop.
        job_pool_size: How many connections handlers may hold through `ctx.connection`.
        lost: Called with the lease and the end time of each run that ended after its lease was lost.
        memory: Samples the child processes of jobs that have lost a lease.
        recorder: Records metrics, if given.
        commands: Returns the exec client for handlers, if the worker has one.
        sessions: Returns the client that opens sessions on runners, if the worker has one.
        hooks: The lifespan state and the enqueue middleware, for handlers in this process.
        moves_suspects: Whether jobs that may have crashed a worker may be moved to child processes.
        children: The hooks and the recycling limits of child processes.

    Attributes:
        idle_runs: The runs that wait at steps without being suspended.
        runner_waits: The runs that wait for a runner.
        movable_kinds: The kinds whose suspects move to child processes.
        reports: What Sentry gets for each failed run, until its completion is confirmed.
        on_ended: Receives the job and the completion of each run that ends. The completion is None if there is
            nothing to write, as when the lease is lost. Set it before calling `start`.
    """

    on_ended: Callable[[ClaimedJob, Write | None], None]

    def __init__(
        self,
        handlers: Mapping[str, Handler],
        *,
        leases: LockedLeaseTable,
        log_writer: LogWriter,
        random: Random,
        store: Store,
        cancel_grace_s: float,
        job_pool_size: int,
        lost: Callable[[Lease, float], None],
        memory: MemorySampler,
        recorder: StatsRecorder | None = None,
        commands: Callable[[], Commands] | None = None,
        sessions: Callable[[], Sessions] | None = None,
        hooks: ActiveHooks = NO_ACTIVE_HOOKS,
        moves_suspects: bool = False,
        children: ChildOptions | None = None,
    ) -> None:
        self._handlers = handlers
        self._leases = leases
        self._random = random
        self._log_writer = log_writer
        self._on_lost = lost
        self._memory = memory
        self._recorder = recorder
        self._has_terminal = log_state.terminal is not None
        self._tracer: tracing.Tracer | None = None
        self.reports: dict[Lease, FailureReport] = {}
        target = store.database.target
        job_pools = LoopLocal(lambda: JobPool(target, size=job_pool_size, start_wait=start_connection_wait))
        writer = StepWriter(store.steps.write, held_rows=store.held_rows, random=random)
        self._streams = StreamWriter(store.streams.append, lose=self.lose, random=random)
        self._admission = Admission(handlers, store, moves=moves_suspects)
        self.movable_kinds = self._admission.movable
        self.idle_runs = IdleRuns(
            store, leases, random, suspects=self._admission.placements, lacks_connections=self._lacks_connections
        )
        self.runner_waits = RunnerWaits(store, self.give_back)
        step_threads, extra_threads = HandlerThreads(THREADS_MAX), HandlerThreads(THREADS_MAX)
        self._steps = SharedSteps(
            store, writer, self._streams, step_threads, extra_threads, leases, random, self.lose, self.idle_runs.request
        )
        self._services = WorkerServices(
            leases,
            log_writer,
            target.schema,
            store.holder,
            job_pools,
            commands,
            sessions,
            hooks,
            self._steps,
            self.runner_waits.session_fields,
        )
        self._store = store
        self._database_name = target.name
        self._cancel_grace_s = cancel_grace_s
        self._running: dict[JobId, JobRun] = {}
        self._asked_to_yield: set[JobId] = set()
        self._backlog: deque[JobRun] = deque()
        """Claimed jobs whose handlers have not been called yet."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._spare_tasks = 0
        """How many tasks return to the backlog in the next iteration of the event loop."""
        self._idle = asyncio.Event()
        self._idle.set()
        threads = sum(h.kind.limit for h in handlers.values() if not h.is_async and not h.in_child)
        self._pool = ProcessPool(
            handlers=handlers.values(),
            database=JobDatabase(target.dsn, target.pooler, job_pool_size, target.name),
            options=children,
        )
        self._threads = HandlerThreads(threads + eviction.THREADS_MAX)

    def allow_threads(self, count: int) -> None:
        """Allows this many more handler threads, because the limit of a kind was raised."""
        self._threads.grow(count)

    def __len__(self) -> int:
        return len(self._running)

    def start(self, claimed: Iterable[ClaimedJob], *, sent_at: float, prefetched: bool = False) -> list[ClaimedJob]:
        """Starts claimed jobs in order.

        Args:
            claimed: The result of a claim.
            sent_at: The lease clock just before the claim was sent.
            prefetched: Whether the jobs were claimed before they had a slot.

        Returns:
            The jobs that were skipped because this worker already has a run under the same lease.
        """
        duplicates = self._grant(claimed, JobRun, self._backlog, sent_at, prefetched)
        if self._backlog:
            self._idle.clear()
            self._add_task()
        return duplicates

    def _grant(
        self,
        claimed: Iterable[ClaimedJob],
        run_type: type[JobRun],
        backlog: deque[JobRun],
        sent_at: float,
        prefetched: bool,
    ) -> list[ClaimedJob]:
        """Records the leases, and appends a run for each job that may start. Returns the duplicates."""
        table, handlers, runs = self._leases.table, self._handlers, self._running
        first_s, seen, duplicates, late = inf, None, [], []
        if self._tracer is None and tracing.API in sys.modules:
            self._tracer = tracing.tracer()  # The application may set up tracing at any time.
        with self._leases.lock:
            waited_s = lease_clock() - sent_at
            for job in claimed:
                if job.kind != seen:
                    seen, handler = job.kind, handlers[job.kind]
                    lease_s, heartbeat_s = handler.kind.lease_s, handler.kind.heartbeat_s
                    terms = table.terms(lease_s=lease_s, heartbeat_s=heartbeat_s, sent_at=sent_at)
                    if not (too_late := transitions.starts_too_late(left_s=lease_s - waited_s, lease_s=lease_s)):
                        first_s = min(first_s, table.first_check_s(lease_s, heartbeat_s))
                lease = job.lease
                known = runs.get(lease.job_id)
                if known is not None and known.held.in_thread and known.job.lease.epoch < lease.epoch:
                    # The database ended the previous lease early, and its thread has yet to be stopped.
                    self.on_ended(job, transitions.give_back(job, wait_s=FENCE_WAIT_S))
                    continue
                held = table.grant(lease, terms)
                if held is None:
                    duplicates.append(job)
                elif known is not None and known.job.lease == lease:
                    # That run has lost this lease and is about to stop.
                    table.drop(lease)
                    duplicates.append(job)
                elif too_late:
                    # Hide this deadline from the watchdog. It may have passed, which would get the worker killed.
                    held.unstarted = True
                    late.append(job)
                else:
                    held.prefetched = prefetched
                    run = runs[lease.job_id] = run_type(job, handler, held, self._services)
                    backlog.append(run)
            self._leases.granted(check_by=sent_at + first_s)
        for job in late:
            self.on_ended(job, self._give_back_late(job, left_s=handlers[job.kind].kind.lease_s - waited_s))
        return duplicates

    async def wait_idle(self) -> None:
        """Waits until no job is running."""
        await self._idle.wait()

    def give_back(self, jobs: Iterable[ClaimedJob], reason: str | None = None) -> None:
        """Stops these jobs. Those that do not complete anyway are requeued without counting a try."""
        for job in jobs:
            run = self._running.get(job.id)
            if run is not None:
                run.given_back, run.give_back_reason = True, reason
                run.stop()

    def give_back_all(self) -> None:
        """Like `give_back`, for all running jobs. A cancelled one loses the rest of its grace period."""
        for run in self._running.values():
            run.kill_after_s = min(run.kill_after_s, KILL_GRACE_S)
        self.give_back(self.running_jobs())

    def is_cleaning_up(self) -> bool:
        """Returns whether a handler that has noticed the request to stop is still running."""
        return any(run.stop_seen or not run.in_thread for run in self._hosts())

    def exit_writes(self) -> list[Write]:
        """Returns the completions of the jobs that are still running at the end of a shutdown."""
        return [self._exit_write(run, blamed=run.held.stuck_at < inf) for run in self._running.values()]

    def running_jobs(self) -> list[ClaimedJob]:
        """Returns the running jobs. After `give_back_all`, these are the ones whose threads did not stop."""
        return [run.job for run in self._running.values()]

    def _hosts(self) -> list[JobRun]:
        """Returns the runs that may have a handler. Any thread may call it."""
        return list(self._running.values())

    def _lacks_connections(self) -> bool:
        return any(not one.is_held for run in self._hosts() for one in list(run.borrowed or ()))

    def lose(self, lease: Lease, loss: Loss) -> None:
        """Stops a job whose lease is lost or about to expire. Idempotent."""
        run = self._running.get(lease.job_id)
        if run is None or run.job.lease != lease:
            return
        if run.loss is None:
            run.loss, run.stop_requested = loss, True
            log.warning(LOSS_EVENTS[loss], job_id=str(lease.job_id), kind=run.job.kind, epoch=lease.epoch)
            if self._recorder is not None and loss is not Loss.STALLED:
                self._recorder.stats.lost(loss)
        run.stop()

    def cancel(self, job_id: JobId) -> None:
        """Asks a cancelled job to stop, once; it then has the grace period to end. Idempotent."""
        self.record_cancel(job_id)
        run = self._running.get(job_id)
        if run is not None and run.stop_handled_at is None:
            run.stop()

    def request_yields(self, asked: set[JobId]) -> None:
        """Asks these jobs to yield to more urgent ones, and withdraws the requests to all others."""
        for job_id in (asked | self._asked_to_yield) & self._running.keys():
            self._running[job_id].ask_to_yield(job_id in asked)
        self._asked_to_yield = asked

    def replay_steps(self) -> None:
        """For tests: suspends each job after every step that it records, so that its handler starts again."""
        self._steps.replays = True

    async def close(self) -> None:
        """Closes the child processes, the job pool and the thread pool. Busy threads end only with the process."""
        await self._pool.close()
        await self._services.job_pools.stop()
        self._threads.close()
        self._steps.threads.close()
        self._steps.extra_threads.close()
        await self._steps.writer.close()
        await self._streams.close()
        await release_signal()

    # Called from the heartbeat thread

    def record_cancel(self, job_id: JobId) -> None:
        """Starts the grace period of a cancelled job, even while the event loop is blocked. Idempotent.

        A job in a thread gets the same grace period, although only exiting the process can force it to stop.
        """
        run = self._running.get(job_id)
        if run is None or run.cancel_asked:
            return
        run.kill_after_s = self._cancel_grace_s
        run.cancel_asked = run.stop_requested = True
        self._leases.cancelled(job_id, ends_at=lease_clock() + self._cancel_grace_s + KILL_GRACE_S)

    def is_stuck(self, lease: Lease, *, since: float) -> bool:
        """Returns whether only exiting the process can stop a job that was first asked to stop at `since`."""
        run = self._running.get(lease.job_id)
        if run is None or run.job.lease != lease:
            return False
        if run.in_thread or (run.worker_steps is not None and run.worker_steps.threads):
            return True
        # A process that resumes after a suspension finds its leases expired. Its event loop needs a moment to handle
        # the request to stop.
        seen = since if run.stop_handled_at is None else run.stop_handled_at
        return lease_clock() - seen > LOOP_BLOCKED_S

    def final_writes(self, stuck: Lease) -> FinalWrites:
        """Freezes all jobs, and returns what to write before the process exits because of the stuck one.

        No job takes another step after this call. That includes jobs in child processes, which would otherwise keep
        running after they were given back.
        """
        # List the runs first: a run that finds its lease abandoned ends without a completion.
        runs = list(self._running.values())
        self._leases.abandon()
        children = [child for run in self._hosts() if (child := run.child) is not None]
        for child in children:
            child.suspend()
        # Killing a process tree takes a while, and what a child started would otherwise outlive this process.
        killing = threading.Thread(target=kill_all, args=(children,), name="rota-kill", daemon=True)
        killing.start()
        final = FinalWrites([], [], killing)
        named = self._running.get(stuck.job_id)
        stepping = self._leases.watchdog_state.stepping
        if loop_blocked := named is not None and not named.held.in_thread and stepping is not None:
            # Blame the job that is blocking the event loop, not the one whose lease happens to expire first.
            stuck = next((one.job.lease for one in runs if one.job.id.bytes == stepping), stuck)
        for run in runs:
            # A thread may only be waiting for a blocked loop.
            stalled = run.held.stuck_at < inf and not loop_blocked
            write = self._exit_write(run, blamed=stalled or run.job.lease == stuck)
            if isinstance(write, Finish):
                final.finishes.append(write)
            else:
                final.releases.append(write)
        return final

    def _exit_write(self, run: JobRun, *, blamed: bool) -> Write:
        """Returns the completion of a run that ends with the process."""
        job = run.job
        if not blamed and job._start_recorded and not run.started:
            # It cannot begin any more: `run_in_child` checks the lease after `started` is set.
            return transitions.give_back_unstarted(job, kind=run.handler.kind)
        if not blamed:
            return transitions.give_back(job, wait_s=FENCE_WAIT_S)
        if self._recorder is not None:
            self._recorder.fenced(job.kind)
        if run.cancel_asked:
            return Finish(job.lease, Outcome.CANCELLED, how=TryEnd.FENCED)
        kind = run.handler.kind
        write = transitions.fenced_try(job, kind=kind, random=self._random, gone_in_s=FENCE_WAIT_S)
        if run.worker_steps is None:
            return write
        return with_first_try_wait(write, job, kind=kind, random=self._random, gone_in_s=FENCE_WAIT_S)

    def lease_of(self, job_id: JobId) -> Lease | None:
        """Returns the lease of a running job, or None if it is not running here."""
        run = self._running.get(job_id)
        return None if run is None else run.job.lease

    def kind_of(self, job_id: JobId) -> str | None:
        """Returns the kind of a running job, or None if it is not running here."""
        run = self._running.get(job_id)
        return None if run is None else run.job.kind

    def job_of(self, job_id: JobId) -> ClaimedJob | None:
        """Returns a running job, or None if it is not running here."""
        run = self._running.get(job_id)
        return None if run is None else run.job

    # Running jobs

    def _add_task(self) -> None:
        """Creates another task to work through the backlog, unless that is empty or a task is about to."""
        if self._backlog and not self._spare_tasks:
            task = asyncio.get_running_loop().create_task(self._run_backlog())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _run_backlog(self) -> None:
        track_tasks()
        task, backlog, began = asyncio.current_task(), self._backlog, lease_clock()
        assert task is not None, "this is a task"
        slice_ends = began + TIME_SLICE_S
        while backlog:
            run = backlog.popleft()
            run.task = task
            ended = await self._run(run, began)
            if self._recorder is not None:
                self._recorder.ran(run.job.kind, ended - began)
            began = ended
            if run.timeout is not None and run.timeout.exceeded:
                # A task group that the handler left open could still cancel this task.
                self._add_task()
                return
            while task.cancelling():
                # The cancellation was meant for that job. The task continues with the next one.
                task.uncancel()
            if backlog and ended <= slice_ends:
                continue
            if backlog:
                for _ in range(ROUNDS_BETWEEN_SLICES):
                    await asyncio.sleep(0)
            elif run.held.prefetched and not run.used_task:
                await self._wait_for_refill()
            began = lease_clock()
            slice_ends = began + TIME_SLICE_S

    async def _wait_for_refill(self) -> None:
        """Keeps this task for the prefetched jobs that get the freed slots. A new task costs more than a short job."""
        self._spare_tasks += 1
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            asyncio.get_running_loop().call_soon(self._add_task)
            raise
        finally:
            self._spare_tasks -= 1

    async def _run(self, run: JobRun, began: float) -> float:  # noqa: PLR0912, PLR0915 - inlined, as it runs for every job
        """Runs one job and reports its completion. Returns the lease clock at the end of the run."""
        write: Write | None = None
        held, lease, kind = run.held, run.job.lease, run.handler.kind
        try:
            try:
                write = await self._outcome(run, began)
            except Exception as error:
                # The application's own types may raise while a payload is decoded or a result is encoded. That must not
                # affect the other jobs in the backlog.
                job = run.job
                self._note_error(run, error).run(log_codec_failure, job)
                write = transitions.settle(job, kind=kind, error=error, random=self._random)
            self._services.end_if_forked()
            if run.worker_steps is not None:
                await run.worker_steps.finish()
            if self._streams.buffers and lease in self._streams.buffers:
                write = await self._streams.finish(write, held, must_stop=run.must_stop)
            if run.written is not None:
                write = await self._after_finish_with(run, run.written, write)
            if write is not None:
                # A renewal does not store progress while a step before it is lost.
                progress = held.progress if run.worker_steps is None else held.latest_progress
                if progress is not None or run.follow_ups or kind.is_periodic or kind.ends_alone:
                    write = transitions.completed(write, kind=kind, progress=progress, follow_ups=run.follow_ups)
                if run.worker_steps is not None:
                    write = self._after_steps(run, write)
        finally:
            run.task = None
            if run.worker_steps is not None:
                self.idle_runs.ended(run)
            if self._admission.placements:
                self._admission.leave(run)
            if run.timeout is not None and run.timeout.exceeded and self._recorder is not None:
                self._recorder.stats.timed_out(run.job.kind)
            if run.borrowed:
                run.reclaim_connections()
            if self._running.get(lease.job_id) is run:
                # Otherwise the lease was lost, and this worker claimed the job again before the handler ended.
                del self._running[lease.job_id]
            # The run ends now, no matter when its completion is written.
            now = lease_clock()
            if run.started:
                ended_at = held.mark_ended(now=now)
                if self._log_writer.logs:
                    self._log_writer.close(lease)
                if held.deadline == 0.0:
                    self._on_lost(lease, ended_at)
            else:
                held.unstarted = True
            if run.span is not None or self._has_terminal:
                # A handler that has committed its own success leaves nothing to write.
                is_written = write is None and run.written is not None and run.loss is None
                outcome = Finish(lease, _DONE) if is_written else write
                if run.span is not None:
                    end_span(run.span, outcome)
                if self._has_terminal and run.started:
                    show_end(run, outcome, took_s=now - began)
            if run.report is not None and type(write) is Finish and write.outcome is Outcome.FAILED:
                run.report.variables = run.failure_variables or run.report.variables
                self.reports[lease] = run.report
            if write is None:
                self._leases.drop([lease])
            self.on_ended(run.job, write)
            if not self._running:
                self._idle.set()
        return now

    def _after_steps(self, run: JobRun, write: Write) -> Write:
        if self.idle_runs.in_test and isinstance(write, Release) and write.waits_for and write.wait_s:
            # A test that skips time would wait for each replay.
            return structs.replace(write, wait_s=None)
        assert run.worker_steps is not None, "the run has steps"
        aftermath = run.worker_steps.child_aftermath if run.steps is None else run.steps.aftermath
        if aftermath is not None:
            write = transitions.with_aftermath(write, aftermath)
        return with_first_try_wait(write, run.job, kind=run.handler.kind, random=self._random)

    def _give_back_late(self, job: ClaimedJob, *, left_s: float) -> Write:
        log.warning(
            "job given back unbegun: little of its lease was left", job_id=str(job.id), kind=job.kind, left_s=left_s
        )
        return transitions.give_back_unstarted(job, kind=self._handlers[job.kind].kind)

    async def _outcome(self, run: JobRun, now: float) -> Write | None:  # noqa: PLR0912, PLR0915 - inlined, like `_run`
        job, handler, held, moved = run.job, run.handler, run.held, False
        if (job.crashes or job.kind in self._admission.kinds) and not run.stop_requested:
            if (refusal := await self._admission.enter(run, on_suspend=self._add_task)) is not None:
                return self._on_stopped(run) if run.must_stop() else refusal
            job, moved, now = run.job, self._admission.has_moved(run), lease_clock()
        left_s = held.deadline - now
        if left_s <= 0.0 or run.stop_requested:
            return self._on_stopped(run)
        if left_s < RENEW_SHARE * held.lease_s:
            if transitions.starts_too_late(left_s=left_s, lease_s=held.lease_s):
                return self._give_back_late(job, left_s=left_s)
            run.progressed(None)
        if held.prefetched:
            held.report_start(now=now)
        run.started = True
        if handler.kind.quiet_s or handler.kind.stall_s:
            held.quiet_s = handler.kind.stall_s + handler.kind.quiet_s
        run.span = None if self._tracer is None else begin_span(self._tracer, job, handler.kind)
        if sentry.SDK in sys.modules:
            run.report = report_for(job)
        if job.timeout_s is not None or handler.kind.timeout_s is not None:
            if (refused := refuse_timeout(job, handler)) is not None:
                log.error("job cannot have a timeout", job_id=str(job.id), kind=job.kind, error=refused.error)
                return refused
            run.timeout = TryTimeout(time_limit_of(job, handler.kind))
            if handler.kind.quiet_s:  # A task's lease is renewed without progress until its timeout.
                held.quiet_s = handler.kind.stall_s + run.timeout.limit.timeout_s
            if moved or handler.runs_in_child(job):
                return await self._child_outcome(run)
        elif moved or handler.in_child:
            return await self._child_outcome(run)
        try:
            is_plain = job._payload_notes is None and not handler.runs_code
            context = Context(job, handler.decode(job.payload) if is_plain else run.decode_payload(job), run)
        except PayloadError as error:
            if run.span is not None:
                run.span.error_type = class_name(error)
            return transitions.invalid_payload(job, error, kind=handler.kind)
        variables = copy_context() if run.report is None else run.report.variables.copy()
        variables.run(enter_job, job)
        variables.run(CURRENT.set, context)
        if self._database_name is not None:
            variables.run(served.BY_JOB.set, self._database_name)
        if run.span is not None:
            run.span.make_current(variables)
        try:
            if run.timeout is not None:
                returned = await run.call_with_timeout(run.timeout, context, variables, self._add_task)
            elif not handler.is_async:
                self._add_task()
                returned = await run.call_in_pool(context, variables, self._threads)
            elif type(returned := run.call_coroutine(context, variables)) is Awaiting:
                returned = await run.resume(returned, variables, self._add_task)
        except (asyncio.CancelledError, Stopped) as error:
            return self._on_stopped(run, traceback=stopped_at(error))
        except Yielded:
            returned = Yield()
        except GeneratorExit:
            # The event loop is closing, and this coroutine with it.
            raise
        except BaseException as error:
            return self._on_error(run, error)
        if run.stop_seen and not isinstance(returned, HandlerOutcome):
            return self._on_stopped(run)
        if returned is None:
            return Finish(job.lease, _DONE)
        if run.report is not None and isinstance(returned, (Fail, Retry)):
            run.report.error = returned
        return transitions.settle(job, kind=handler.kind, returned=returned, random=self._random)

    def _on_error(self, run: JobRun, error: BaseException) -> Write | None:
        if not isinstance(error, Suspended) and raised_outcome(error) is None and run.must_stop():
            return self._on_stopped(run, traceback=stopped_at(error))
        self._log_error(run, error)
        return transitions.settle(run.job, kind=run.handler.kind, error=error, random=self._random)

    def _log_error(self, run: JobRun, error: BaseException) -> None:
        job = run.job
        if isinstance(error, Suspended) or raised_outcome(error) is not None:
            if isinstance(raised_outcome(error), Fail | Retry):
                self._note_error(run, error, is_outcome=True).run(log_final_outcome, job, error)
        elif (postponed := postponement(error)) is not None:
            log.info("job goes back: it cannot run now", job_id=str(job.id), kind=job.kind, reason=postponed.reason)
        else:
            self._log_failure(run, error)

    def _log_failure(self, run: JobRun, error: BaseException, *, text: str | None = None) -> None:
        self._note_error(run, error).run(log_failure, run.job, error, text=text)

    def _note_error(self, run: JobRun, error: BaseException, *, is_outcome: bool = False) -> Variables:
        """Records the exception that ended a try. Returns the variables in which to log it, with its span and scope."""
        variables = run.failure_variables or (copy_context() if run.report is None else run.report.variables)
        if run.report is not None:
            run.report.error = error
        if run.span is not None:
            run.span.make_current(variables)
            if not is_outcome:
                run.span.error_type = class_name(error)
        return variables

    async def _after_finish_with(self, run: JobRun, written: Written, write: Write | None) -> Write | None:
        """Returns what is left to write after `ctx.finish_with`: nothing, if the handler's transaction committed."""
        lease = run.job.lease
        try:
            if not written.known_committed:
                (row,) = await self._store.show(lease.job_id)
                is_held = row.state is State.LEASED and row.lease_epoch == lease.epoch
                if is_held and not await self._store.apply_success(lease):
                    kind = run.handler.kind
                    return transitions.not_committed(run.job, kind=kind, write=write, random=self._random)
            if written.batch_id is not None:
                await self._store.close_batches([written.batch_id])
        except (RotaError, OSError, ValueError, asyncio.CancelledError) as error:
            # If the transaction did not commit, the lease expires and the job is retried.
            log.warning("the end of a job could not be looked at", job_id=str(lease.job_id), error=str(error))
        return None

    async def _child_outcome(self, run: JobRun) -> Write | None:
        job, kind = run.job, run.handler.kind
        self._add_task()
        if job.crashes:
            self._memory.add(run)
        entry = self._leases.watchdog_state.add(job.id)
        try:
            report = await run_in_child(run, self._pool, replays_steps=self._steps.replays and not kind.at_most_once)
        except (asyncio.CancelledError, ChildDied) as error:
            if run.must_stop():
                return self._on_stopped(run)
            if run.timeout is not None and run.timeout.exceeded:
                return self._on_error(run, run.timeout.limit.error(KILLED))
            self._admission.child_died(run)
            report = died_report(error, final=job.kind in getattr(run.handler.function, FAILS_ON_CRASH, ()))
            self._log_failure(run, error, text=report.error)
        finally:
            self._leases.watchdog_state.remove(entry)
        run.follow_ups = report.follow_ups
        if run.worker_steps is not None:
            run.worker_steps.child_aftermath = report.aftermath
        if run.report is not None:
            run.report.is_sent = report.reported or report.sent_to_sentry
        if report.written:
            run.written = Written(None if report.batch_id is None else BatchId(report.batch_id), report.known_committed)
        if run.must_stop() and (report.error is not None or report.stop_seen):
            return self._on_stopped(run, traceback=None if report.failure is None else report.failure.traceback)
        if run.span is not None and report.error_type is not None:
            run.span.error_type = report.error_type
        if (requeued := self._admission.undo_move(run, report)) is not None:
            return requeued
        return transitions.settle_child(job, kind=kind, ended=report, random=self._random)

    def _on_stopped(self, run: JobRun, *, traceback: str | None = None) -> Write | None:
        if self._leases.table.abandoned:
            # The heartbeat thread is giving the job back, and must be the only writer.
            return None
        if self._recorder is not None and run.loss is Loss.STALLED:
            self._recorder.stats.stalled(run.job.kind, how="killed" if run.killed else "stopped")
        return transitions.stopped(
            run.job,
            kind=run.handler.kind,
            why=transitions.Stop(
                loss=run.loss,
                cancel_asked=run.cancel_asked,
                given_back=run.given_back,
                give_back_reason=run.give_back_reason,
                over=lease_clock() >= run.held.deadline - run.held.stop_margin_s,
                started=run.started,
                killed=run.killed,
                traceback=traceback,
            ),
            random=self._random,
        )


def died_report(error: BaseException, *, final: bool = False) -> RunEnded:
    """Returns the final message of a child process that could not send one."""
    text = str(error) or "The job was cancelled by its worker"
    # The number of the signal or the exit status is part of the cause.
    return RunEnded(error=text, failure=Failure("ChildDied", cut_text(text)), final=final)


def stopped_at(error: BaseException) -> str | None:
    """Returns the traceback of the exception that stopped a handler, if it passed through the handler's code."""
    return None if handler_frames(error) is None else format_traceback(error)
