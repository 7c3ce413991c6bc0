"""A simulated worker process whose handlers have steps.

The handlers are real coroutines with a real `Context`. All of `rota.steps` is production code here, including the
writer that batches the records, and so are `TryTimeout` and `IdleRuns`. The event loop and the database connection
are simulated.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import Any

from rota.errors import DatabaseAway, JobTimeout
from rota.model.ids import JobId
from rota.model.lease import Lease, Loss
from rota.queue.job import ClaimedJob
from rota.queue.steps import Rejected, Step, StepWrite
from rota.steps.idle import Idle, Resume
from rota.steps.io.writer import StepWriter
from rota.steps.replay import Action, action_for
from rota.testing.steps import without_real_time
from rota.worker.completions import transitions
from rota.worker.completions.time_limit import time_limit_of
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.steps.database_steps import CHECK_S
from rota.worker.io.execution.steps.handler_tasks import track_tasks, using_loop
from rota.worker.io.execution.steps.hosted_steps import HostedSteps
from rota.worker.io.execution.steps.idle_runs import QUERY_S, IdleRuns
from rota.worker.io.execution.timeouts.try_timeout import TryTimeout
from tests.simulation.event_loop import SimulatedLoop
from tests.simulation.server import Run, Server
from tests.simulation.step_wait_checks import WaitChecks


class StepServer(Server):
    """A worker process that runs the program's handlers on an event loop of its own."""

    def __init__(self, *args: Any, waits: WaitChecks, **options: Any) -> None:
        super().__init__(*args, **options)
        self.waits = waits
        self.loop = SimulatedLoop(self._on_loop, self.clock)
        self.writer = StepWriter(self._write_steps, held_rows=None, random=self._random)
        self._tasks: dict[Run, asyncio.Task[None]] = {}
        store = SimpleNamespace(steps=SimpleNamespace(watch=self._watch_steps))
        self.idle_runs = IdleRuns(store, self, self._random, suspects=(), lacks_connections=lambda: False)
        self.idle_runs.slots, self.idle_runs.to_planner = self._slots, self.handle
        self._hosts: dict[Run, _Host] = {}
        self.loop.create_task(self._watch())

    @property
    def takes_jobs(self) -> bool:
        """Whether the worker has not begun to stop."""
        return self._slots.open

    def running(self) -> dict[str, list[Lease]]:
        """Returns the runs of each kind that has any."""
        leases: dict[str, list[Lease]] = {}
        for run in self._runs.values():
            leases.setdefault(run.job.kind, []).append(run.job.lease)
        return leases

    def progressed(self, lease: Lease, _progress: Any) -> None:
        """Lets the heartbeat renew a lease."""
        self._checks.progressed(lease)
        self._leases.progressed(lease)

    def shut_down(self) -> None:
        """Stops the handlers that are left at the end of a history."""
        for run in self._tasks:
            run.over = True
        self.loop.shut_down()

    async def call(self, name: str, *args: Any, **options: Any) -> Any:
        """Sends a statement over the network, and waits for its result."""
        future = self.loop.create_future()

        def answered(result: Any) -> None:
            if not future.done():
                future.set_result(result)

        self.world.call(name, *args, answer=answered, **options)
        if isinstance(result := await future, DatabaseAway):
            raise result
        return result

    def _write_steps(self, writes: Sequence[StepWrite]) -> Awaitable[list[Step | Rejected]]:
        return self.call("steps.write", [without_real_time(write) for write in writes])

    async def _watch(self) -> None:
        while True:
            with suppress(DatabaseAway):
                await self.idle_runs.watch(SimpleNamespace(reset=lambda: None))
            await asyncio.sleep(QUERY_S)

    async def _watch_steps(self, waits: Mapping[Lease, Sequence[str]], *, cancellations: bool) -> list[JobId]:
        """Stands in for watch_steps.sql, in a worker that gets no notifications."""
        await self.call("clock")
        now, continues_at = self.world.clock(), self.world.database.steps._continues_at
        steps = [(lease.job_id, name) for lease, names in waits.items() for name in names]
        return list(dict.fromkeys(job_id for job_id, name in steps if continues_at(job_id, name, now) <= now))

    def _begin(self, run: Run) -> None:
        if self._must_stop(run):
            self._stopped(run)
            return
        run.started = True
        self._checks.acted(run.job.lease)
        host = self._hosts[run] = _Host(self, run, self._program.handlers[run.job.kind])
        self._tasks[run] = self.loop.create_task(self._handle(run, host))

    async def _handle(self, run: Run, host: Host) -> None:
        handler = host.handler
        payload = handler.decode(run.job.payload)
        context = Context(run.job, payload, host=host)
        CURRENT.set(context)
        returned = error = None
        try:
            start = partial(host.with_steps, partial(handler.call, context, payload))
            with using_loop():
                track_tasks()
                returned = await (start() if run.job.timeout_s is None else self._with_timeout(run, host, start))
        except BaseException as raised:
            error = raised
        self._tasks.pop(run)
        self._on_loop(0, partial(self._handled, run, returned, error))

    async def _with_timeout(self, run: Run, host: Host, start: Callable[[], Awaitable[Any]]) -> Any:
        host.timeout = TryTimeout(time_limit_of(run.job, host.handler.kind), clock=self.clock)
        try:
            return await host.timeout.wait(start)
        except JobTimeout:
            if not host.must_stop():
                self.waits.timed_out(run.job.lease)
            raise

    def _handled(self, run: Run, returned: Any, error: BaseException | None) -> None:
        if run.over:
            return
        if error is not None and self._must_stop(run):
            self._stopped(run)
            return
        kind = self._kinds[run.job.kind]
        self._ended(run, transitions.settle(run.job, kind=kind, returned=returned, error=error, random=self._random))

    def _stopped(self, run: Run) -> None:
        if run in self._tasks:
            self._tasks[run].cancel()
        super()._stopped(run)

    def _lose(self, lease: Lease, loss: Loss) -> None:
        if loss is Loss.STALLED and any(run.job.lease == lease for run in self._hosts):
            self.waits.stalled(lease)
        super()._lose(lease, loss)

    def _ended(self, run: Run, write: Any) -> None:
        if (host := self._hosts.pop(run, None)) is not None:
            host.task = None
            self.idle_runs.ended(host)
        super()._ended(run, write)


class _Host(Host):
    """The host of one run. It offers steps and nothing else."""

    job_pool = commands = sessions = run_call = store_log = child = worker_steps = None
    in_thread = False

    def __init__(self, server: StepServer, run: Run, handler: Handler) -> None:
        self.reset()
        self.handler, self.job, self.held = handler, run.job, run.held
        self._server = server
        self._run = run

    def must_stop(self) -> bool:
        return self._run.over or self._server._must_stop(self._run)

    def progressed(self, progress: Any) -> bool:
        if self.must_stop():
            return False
        if self.worker_steps is not None:
            self.worker_steps.has_progressed = True
        self._server.progressed(self.job.lease, progress)
        return True

    def step_services(self, job: ClaimedJob) -> "_Services":
        self.worker_steps = _Services(self, job, self._server)
        return self.worker_steps


class _Services(HostedSteps):
    """Does what `WorkerSteps` does in a worker."""

    has_progressed = False

    def __init__(self, host: Host, job: ClaimedJob, server: StepServer) -> None:
        super().__init__(host, job, server._random)
        self._server = server

    async def load(self, *, blocking: bool) -> Any:
        stored = await self._server.writer.read(partial(self._server.call, "steps.load", self.job.id, signals=False))
        self._server.waits.answered(self.job.lease, [one for one in stored.steps if action_for(one) is Action.SUSPEND])
        return stored

    async def ended_steps(self, *, blocking: bool) -> Any:
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_S):
                return await self._server.writer.read(partial(self._server.call, "steps.ended", self.job.id))
        return None

    def joined(self, name: str, *, blocking: bool) -> Any:
        return self._server.writer.read(partial(self._server.call, "steps.dependencies", self.job.id, name))

    def write(self, write: StepWrite, *, blocking: bool) -> Any:
        future = self._server.loop.create_future()

        def written(step: Step | Rejected) -> None:
            if not future.done():
                future.set_result(step)
            if isinstance(step, Step):
                self._server.waits.answered(write.lease, [step])
            elif step == Rejected():
                self._server._lose(write.lease, Loss.TAKEN)

        self._server.waits.asked(write.lease, write.name)
        self._server.writer.add(write, written)
        return future

    def ask_worker(self, request: Idle | Resume) -> Future[Any]:
        reply: Future[Any] = Future()
        reply.set_running_or_notify_cancel()
        self._server.loop.call_soon(self._server.idle_runs.request, self.host, request, reply.set_result)
        return reply

    def report_failure(self, *args: Any, **options: Any) -> None:
        """Logs nothing."""
