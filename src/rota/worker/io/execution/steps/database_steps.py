"""The steps of a run whose store is PostgreSQL: in a worker's own process, and on behalf of its child processes."""

import asyncio
import concurrent.futures
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass
from queue import Empty, SimpleQueue
from random import Random
from typing import Any, Final

from msgspec import structs

from rota.io.clock import lease_clock
from rota.model.lease import HeldLease, Lease, Loss
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob
from rota.queue.steps import Dependency, Rejected, Step, StepState, StepType, StepWrite, StoredSteps, Uncommitted
from rota.steps.aftermath import Aftermath
from rota.steps.idle import Evict, Idle, Reply, Resume
from rota.steps.io.threads import AT_ONCE
from rota.steps.io.writer import OnWritten, StepWriter
from rota.worker.children.child_steps import (
    AwaitItems,
    CancelReason,
    CheckTransactions,
    EndedSteps,
    GiveUpKey,
    Joined,
    KindBackoff,
    Load,
    PauseTimeout,
    Query,
    ReplaceNotes,
    StepReply,
    StepRequest,
)
from rota.worker.io.execution.host import STOP_CHECK_S, Host
from rota.worker.io.execution.steps.hosted_steps import HostedSteps
from rota.worker.io.execution.steps.stream_writer import StreamWriter
from rota.worker.io.execution.threads import HandlerThreads
from rota.worker.io.leases.table import LockedLeaseTable

LAST_WRITES_S: Final = 2.0
"""How long the completion of a stopped run waits for the records of its finished steps."""
CHECK_S: Final = 1.0
"""The least time for the query of `ended_steps`, and the time that it leaves before the run would be asked to stop."""
PAUSE_S: Final = 0.005
REPLY_CHARS_MAX: Final = 1024 * 1024
"""A reply to a child process takes no further job of a join once it has this much text."""


@dataclass(slots=True)
class SharedSteps:
    """What the steps of all runs in a worker share.

    Attributes:
        extra_threads: For the functions of a run beyond `AT_ONCE`, which must not delay those of other runs.
        lose: Stops a run whose lease is lost.
        on_idle: Takes the request of an idle run.
        replays: Whether each job is suspended after each step that it records, for tests.
    """

    store: Store
    writer: StepWriter
    streams: StreamWriter
    threads: HandlerThreads
    extra_threads: HandlerThreads
    leases: LockedLeaseTable
    random: Random
    lose: Callable[[Lease, Loss], None]
    on_idle: Callable[[Any, Idle | Resume, Reply], None]
    replays: bool = False


class WorkerSteps(HostedSteps):
    """The `StepServices` of a run in a worker.

    Attributes:
        threads: How many plain functions of an async handler's steps are running.
        has_progressed: Set when the run reports progress.
        child_aftermath: That of a handler in a child process, once it has ended.
    """

    def __init__(
        self, run: Host, job: ClaimedJob, held: HeldLease, shared: SharedSteps, loop: asyncio.AbstractEventLoop
    ) -> None:
        super().__init__(run, job, shared.random)
        self.threads = 0
        self.replays = shared.replays and not run.handler.kind.at_most_once
        self.has_progressed = False
        self.child_aftermath: Aftermath | None = None
        self._held = held
        self._shared = shared
        self._loop = loop
        self._unwritten = 0
        self._stopping: list[concurrent.futures.Future[None]] = []

    async def load(self, *, blocking: bool) -> StoredSteps:
        """Returns the job's stored steps, and if several joins have finished, their jobs."""

        async def read() -> StoredSteps:
            steps = self._shared.store.steps
            stored = await steps.load(self.job.id, signals=False)
            if sum(step.type is StepType.JOIN and step.state is StepState.DONE for step in stored.steps) < 2:
                return stored
            return structs.replace(stored, joins=await steps.joins(self.job.id))

        return await self._read(read, blocking=blocking)

    async def ended_steps(self, *, blocking: bool) -> frozenset[str] | None:
        """Returns None if the lease would end first. A finished job then keeps its outcome, as in any long outage."""
        held, shared = self._held, self._shared
        stop_at = held.deadline - held.stall_notice_s

        async def read() -> frozenset[str] | None:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(CHECK_S, stop_at - CHECK_S - lease_clock())):
                    return await shared.writer.read(lambda: shared.store.steps.ended(self.job.id))
            return None

        return await self._read(read, blocking=blocking)

    async def joined(self, name: str, *, blocking: bool) -> list[Dependency]:
        """Returns the jobs of a join."""
        return await self._read(lambda: self._shared.store.steps.dependencies(self.job.id, name), blocking=blocking)

    async def compensation_request(self, *, handles_error: bool, blocking: bool) -> str | None:
        """Returns why the job was cancelled, if it was."""
        steps = self._shared.store.steps
        return await self._read(
            lambda: steps.compensation_request(self.job.lease, handles_error=handles_error), blocking=blocking
        )

    async def give_up_key(self, *, blocking: bool) -> None:
        """Removes the job's queued-scope key."""
        await self._read(lambda: self._shared.store.steps.give_up_key(self.job.lease), blocking=blocking)

    async def replace_notes(self, name: str | None, notes: str, *, blocking: bool) -> None:
        """Replaces the notes of a step or of the payload."""
        await self._read(lambda: self._shared.store.steps.replace_notes(self.job.lease, name, notes), blocking=blocking)

    async def check_transactions(self, rolled_back: list[str], *, blocking: bool) -> Uncommitted:
        """Marks the steps whose changes were rolled back."""
        steps = self._shared.store.steps
        return await self._read(lambda: steps.check_transactions(self.job.lease, rolled_back), blocking=blocking)

    def progressed(self) -> None:
        """Records progress, unless the lease has some that the heartbeat thread has yet to see."""
        self.has_progressed, held = True, self._held
        if not held.progressed or held.quiet_until is not None:
            self.host.progressed(None)

    def ask_worker(self, request: Idle | Resume) -> concurrent.futures.Future[Evict | None]:
        """Passes on the request of an idle run."""
        reply = concurrent.futures.Future[Evict | None]()
        reply.set_running_or_notify_cancel()
        self._loop.call_soon_threadsafe(self._shared.on_idle, self.host, request, reply.set_result)
        return reply

    async def _read[T](self, query: Callable[[], Awaitable[T]], *, blocking: bool) -> T:
        if not blocking and asyncio.get_running_loop() is self._loop:
            return await self._shared.writer.read(query)
        future = asyncio.run_coroutine_threadsafe(self._shared.writer.read(query), self._loop)
        try:
            return await self.reply(future, blocking=blocking)
        finally:
            future.cancel()

    def write(self, write: StepWrite, *, blocking: bool) -> Awaitable[Step | Rejected]:
        """Queues a write, and returns an awaitable for its outcome."""
        if blocking:
            return self._write_from_thread(write)
        if asyncio.get_running_loop() is not self._loop:
            outcome: concurrent.futures.Future[Step | Rejected] = concurrent.futures.Future()
            outcome.set_running_or_notify_cancel()
            self._loop.call_soon_threadsafe(self._add, write, outcome.set_result)
            return self.reply(outcome, blocking=blocking)
        future: asyncio.Future[Step | Rejected] = self._loop.create_future()
        self._add(write, lambda step: None if future.done() else future.set_result(step))
        return future

    async def _write_from_thread(self, write: StepWrite) -> Step | Rejected:
        """Like `reply`, with a queue, because a future's condition variable adds a tenth to the cost of a step."""
        outcome: SimpleQueue[Step | Rejected] = SimpleQueue()
        self._loop.call_soon_threadsafe(self._add, write, outcome.put)
        while True:
            try:
                return outcome.get(timeout=STOP_CHECK_S)
            except Empty:
                self.host.check_may_wait(self.job.id)

    def _add(self, write: StepWrite, on_written: OnWritten) -> None:
        def written(step: Step | Rejected) -> None:
            self._unwritten -= 1
            on_written(step)
            if type(step) is Rejected and step.reason is None:
                self._shared.lose(write.lease, Loss.TAKEN)

        self._unwritten += 1
        buffers = self._shared.streams.buffers
        if not buffers or (stream := buffers.get(write.lease)) is None:
            self._shared.writer.add(write, written)
        else:
            stream.flush(lambda refusal: written(refusal) if refusal else self._shared.writer.add(write, written))

    def call_in_thread(self, function: Callable[[], Any]) -> asyncio.Future[Any]:
        """Calls a function in the worker's pool. Like a plain handler, it must not outlive the lease."""
        if asyncio.get_running_loop() is not self._loop:
            return super().call_in_thread(function)
        self.threads += 1
        self._shared.leases.mark_in_thread(self._held)
        pool = self._shared.threads if self.threads <= AT_ONCE else self._shared.extra_threads
        future = pool.call(copy_context().run, self.with_cleanup(function))
        future.add_done_callback(self._thread_ended)
        return future

    def hold_job_until(self, ended: concurrent.futures.Future[None]) -> None:
        """Treats the thread like that of a plain handler: if it outlasts the lease, the process must exit."""
        if asyncio._get_running_loop() is self._loop:
            self._stopping.append(ended)
            self.threads += 1
            self._shared.leases.mark_in_thread(self._held)
            asyncio.wrap_future(ended).add_done_callback(self._thread_ended)

    def _thread_ended(self, _future: asyncio.Future[Any]) -> None:
        self.threads -= 1
        self._held.in_thread = self.threads > 0

    async def finish(self) -> None:
        """Waits for what a stopped handler has left behind, so that its completion comes after its last record.

        A thread that has outlasted the try's timeout is abandoned, because a timeout must affect only its own job.
        That excludes those of `hold_job_until`, whose effects the next run may undo.
        """
        run, give_up_at = self.host, None
        while True:
            has_timed_out = run.timeout is not None and run.timeout.exceeded
            if (self.threads and not has_timed_out) or not all(ended.done() for ended in self._stopping):
                give_up_at = None
            else:
                give_up_at = give_up_at or min(lease_clock() + LAST_WRITES_S, self._held.deadline - 1)
                if not self._unwritten or lease_clock() >= give_up_at:
                    return
            try:
                await asyncio.sleep(PAUSE_S)
            except asyncio.CancelledError:
                # The request to stop the job is repeated until it has ended.
                if not run.must_stop():
                    raise

    # On behalf of a child process

    def answer(self, message: StepRequest, send: Callable[[StepReply], None]) -> Coroutine[Any, Any, None] | None:
        """Starts a child's write, or returns the coroutine that answers its read."""
        number, request = message.number, message.request
        if isinstance(request, Query):
            return self._answer_read(number, request, send)
        if isinstance(request, Idle | Resume):
            self._shared.on_idle(self.host, request, lambda evict: send(StepReply(number, evict=evict)))
            return None

        def written(step: Step | Rejected) -> None:
            send(StepReply(number, step=step) if isinstance(step, Step) else StepReply(number, rejected=step))

        self._add(request, written)
        return None

    async def _answer_read(self, number: int, request: Query, send: Callable[[StepReply], None]) -> None:
        try:
            match request:
                case Load():
                    replies = [StepReply(number, stored=await self.load(blocking=False))]
                case EndedSteps():
                    replies = [StepReply(number, ended=await self.ended_steps(blocking=False))]
                case Joined(name):
                    replies = list(_in_parts(number, await self.joined(name, blocking=False)))
                case KindBackoff(tries, ancestries):
                    replies = [StepReply(number, backoff_s=await self.backoff(tries, ancestries, blocking=False))]
                case CheckTransactions(names):
                    replies = [StepReply(number, uncommitted=await self.check_transactions(names, blocking=False))]
                case AwaitItems():
                    replies = [StepReply(number, rejected=await self.host.await_items(blocking=False))]
                case CancelReason(handles_error):
                    reason = await self.compensation_request(handles_error=handles_error, blocking=False)
                    replies = [StepReply(number, cancel_reason=reason)]
                case PauseTimeout(paused):
                    self.hold_timeout(paused=paused)
                    replies = [StepReply(number)]
                case ReplaceNotes(step, notes):
                    await self.replace_notes(step, notes, blocking=False)
                    replies = [StepReply(number)]
                case GiveUpKey():
                    await self.give_up_key(blocking=False)
                    replies = [StepReply(number)]
        except Exception as error:
            replies = [StepReply(number, error=f"{type(error).__name__}: {error}")]
        for reply in replies:
            send(reply)


def _in_parts(number: int, jobs: list[Dependency]) -> Iterator[StepReply]:
    part: list[Dependency] = []
    size = 0
    for job in jobs:
        if size >= REPLY_CHARS_MAX:
            yield StepReply(number, jobs=part, more=True)
            part, size = [], 0
        part.append(job)
        size += len(job.kind) + len(job.result or "") + len(job.notes or "") + len(job.error or "") + 100
    yield StepReply(number, jobs=part)
