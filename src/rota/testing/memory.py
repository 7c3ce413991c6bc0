"""An in-memory queue for testing applications. It collects enqueued jobs, and runs them when the test asks.

It is built on `rota.queue.memory.store`, the model that Rota's own SQL is tested against, and on a clock that the test
controls. Jobs run one at a time in the test's thread, under the same rules as in a worker. Nothing runs in the
background, and no database, exec server or other process is involved.
"""

import asyncio
import json
import warnings
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cached_property
from random import Random
from typing import Any, Final, Unpack
from uuid import UUID

from rota.app import App
from rota.app.declarations import KindOrHandler
from rota.errors import EnqueueError, PayloadError
from rota.formats.durations import Duration, to_seconds
from rota.io.loop_local import LoopLocal
from rota.io.postgres.database import Target
from rota.io.postgres.job_pool import JobPool
from rota.model.ids import JobId
from rota.model.lease import Lease, Renewal
from rota.queue.arguments.validation import checked_option
from rota.queue.declarations.registry import kind_of
from rota.queue.failures import from_message
from rota.queue.history.tries import Try
from rota.queue.job import ClaimedJob, Enqueued, Finish, JobRow, NewJob, Release, RetryOutcome, State, with_chunks
from rota.queue.memory.store import MemoryStore
from rota.queue.new_job import job_id_of, with_tenant
from rota.queue.payloads.codec import encode
from rota.testing.added import Added, Wanted, check_enqueued, check_not_enqueued
from rota.testing.answers import Answers, Asked, NoAnswer, Output
from rota.testing.backend import MemoryBackend
from rota.testing.clock import START, FakeClock, PresentClock
from rota.testing.hooks import MemoryHooks, outside_loop
from rota.testing.ran import Call, MemoryHost, Ran, describe_run, handler_for, run_handler, state_of
from rota.testing.steps import NoDatabase
from rota.testing.turns import JobPicker, rows_of
from rota.webhooks.records import Event
from rota.worker.completions import transitions
from rota.worker.handlers.handler import FRAMEWORK_TASK, Handler
from rota.worker.handlers.markers import dependencies_of
from rota.worker.io.hooks.calls import run_without_loop
from rota.worker.io.hooks.state import ResourceScope
lazy from rota.testing.chunks import ChunkRun
lazy from rota.worker.handlers import providers
lazy from rota.worker.io.resources import loads

RUNS_MAX: Final = 1000
"""The default limit on runs in one `drain`. More suggests a job that requeues itself forever without a delay."""


class Memory:
    """An in-memory queue. Create one with `in_memory` or the `rota_queue` fixture.

    Attributes:
        clock: The queue's `FakeClock`.
        ran: A `Ran` for every run so far, in order.
        events: The webhook events that were emitted, in order, each with `type`, `data` and `tenant`. None is sent.
        sync: Provides `drain` and `run_one` for tests that do not use asyncio.
        answers: The `Answers` that stand in for exec servers.
        state: Set it to a mapping to use that as `ctx.state`, instead of running the app's lifespan hooks.
        replay_steps: Whether `drain` replays tasks after each step. See `in_memory`.
    """

    def __init__(
        self, app: App, *, clock: FakeClock, runs_at_once: bool, dsn: str | None = None, replay_steps: bool = False
    ) -> None:
        self.clock = clock
        self.ran: list[Ran] = []
        self.events: list[Event] = []
        self.sync = SyncMemory(self)
        self.answers = Answers()
        self.state: Mapping[str, Any] | None = None
        self.replay_steps = replay_steps
        self._app = app
        self._runs_at_once = runs_at_once
        self._random = Random(0)  # noqa: S311 - jitter, the same each time
        self._warned: set[Any] = set()
        self._store = MemoryStore(clock=clock, random=self._random)
        self._store.rows.on_run_after = self._on_run_after
        self._picker = JobPicker(self._store, app._handlers, app._settings_with_aliases().roles)
        app._check_declarations()
        self._draining = False
        self._resources = ResourceScope(loads_inline=True)
        self._job_pools = None if dsn is None else LoopLocal(lambda: _job_pool(app, dsn))
        self.desk = MemoryBackend(
            self._store, added=self._on_added, added_sync=self._on_added_sync, decode=app._registry.decode_result
        )

    # Running jobs

    async def drain(
        self,
        *,
        kinds: Collection[KindOrHandler] | None = None,
        queues: Collection[str] | None = None,
        for_s: Duration | None = None,
        runs_max: int = RUNS_MAX,
        reraise: bool = False,
    ) -> list[Ran]:
        """Runs due jobs one at a time, in queue order, until none is due. This includes the jobs that they enqueue.

        A job that waits for a signal or for a later time is not due, and stays in the queue.

        Args:
            kinds: Runs only these tasks, which may be given by name.
            queues: Runs only the jobs of these queues, like `rota worker --queue`.
            for_s: Simulates this many seconds. The clock jumps to each next due time (retries, sleeps, timeouts of
                waits, schedules), and finally to the end of the period.
            runs_max: Fails the test after this many runs, to catch a job that requeues itself forever. A chunk counts
                as one.
            reraise: Raises a task's exception here, after the job's state has been updated.

        Returns:
            The runs, in order.

        Raises:
            AssertionError: There were more than `runs_max` runs, or an exec call had no answer.
            RuntimeError: A task called `drain` while the queue was being drained.
        """
        return await self._drain(_awaited, kinds, for_s, runs_max, queues=queues, reraise=reraise)

    async def run_one(
        self,
        handler: KindOrHandler,
        payload: Any = None,
        *,
        tenant: str | None = None,
        priority: int | None = None,
        tries: int = 1,
        progress: dict[str, Any] | None = None,
        yield_asked: bool = False,
        stop_asked: bool = False,
        reraise: bool = False,
    ) -> Ran:
        """Runs a task once, bypassing the queue. Neither the job nor its follow-up jobs are stored.

        A task with steps runs until it has to wait. Its steps and children are not stored either.

        Args:
            handler: The task, or its name.
            payload: The job's input, as for `app.enqueue`.
            tenant: The job's tenant, instead of one that the task declares.
            priority: The job's priority, instead of the task's.
            tries: The number of this try (attempt), starting at 1.
            progress: The progress that an earlier try stored.
            yield_asked: The value of `ctx.should_yield`, as if a more urgent job were waiting.
            stop_asked: The value of `ctx.should_stop`, as if the job had been cancelled.
            reraise: Raises the task's exception here.

        Returns:
            The outcome of the run.

        Raises:
            EnqueueError: The app has no such task.
            PayloadError: The payload cannot be stored.
        """
        return await self._run_one(
            _awaited,
            handler,
            payload,
            tenant=tenant,
            priority=priority,
            tries=tries,
            progress=progress,
            yield_asked=yield_asked,
            stop_asked=stop_asked,
            reraise=reraise,
        )

    def retry(
        self,
        job: JobId | Enqueued,
        *,
        from_step: str | None = None,
        restart: bool = False,
        keep_steps: bool = False,
        keep_signals: bool = False,
    ) -> None:
        """Queues a job again, like `rota jobs retry`. A job with steps continues where it stopped.

        Args:
            job: The job's ID, or the value that `enqueue` returned.
            from_step: Runs this step and all later ones again.
            restart: Runs all steps again.
            keep_steps: Continues even if steps have run after the failure.
            keep_signals: With `from_step` or `restart`, keeps the signals that the job has received.

        Raises:
            AssertionError: The job is done or running, another job has its key, or steps have run after its failure
                and no option says what becomes of them.
            JobNotFound: The queue has no such job.
            StepError: The job has no step `from_step`.
        """
        retried = self._store.retry(
            job_id_of(job), from_step=from_step, restart=restart, keep_steps=keep_steps, keep_signals=keep_signals
        )
        if retried.outcome is RetryOutcome.NEEDS_CHOICE and (restart or from_step is not None):
            raise AssertionError(f"The loser of a race in job {retried.id} would win it at once: pass keep_signals.")
        if retried.outcome is RetryOutcome.NEEDS_CHOICE:
            raise AssertionError(
                f"Job {retried.id} ran steps after its failure: pass restart, from_step or keep_steps."
            )
        if retried.outcome is not RetryOutcome.QUEUED:
            reason = f"job {retried.holder} has its key" if retried.holder else f"it is {retried.outcome}"
            raise AssertionError(f"Job {retried.id} cannot be retried: {reason}.")

    def override(self, provider: Callable[..., Any], replacement: Any) -> None:
        """Replaces a provider of `rota.Depends` for as long as this queue is in use, also in direct calls of tasks.

        Args:
            provider: The provider, which may be a resource.
            replacement: A function or a class, which is called instead of the provider. Any other object, such as a
                mock, is the value itself.

        Raises:
            SettingsError: The replacement is a function that cannot be a provider.
        """
        self._resources.overrides.update(providers.override(provider, replacement))

    # Inspecting jobs

    @property
    def jobs(self) -> list[JobRow]:
        """All jobs in any state, in the order in which they were enqueued."""
        return rows_of(self._store)

    def job(self, job_id: JobId) -> JobRow:
        """Returns the current row of one job.

        Raises:
            AssertionError: The queue has no such job.
        """
        for row in self._store.show(job_id):
            return row
        raise AssertionError(f"There is no job {job_id} in this queue.")

    def tries(self, job_id: JobId) -> list[Try]:
        """Returns the stored tries of a job, oldest first. A job that succeeded at its first try has none.

        A failed try has an `error`, an `error_class`, a `fingerprint` and, if the task raised, a `traceback`.
        """
        return self._store.tries([job_id])

    def assert_enqueued(
        self, kind: KindOrHandler, *, count: int | None = None, **wanted: Unpack[Wanted]
    ) -> list[Added]:
        """Asserts that matching jobs were enqueued, whether or not they have run.

        Args:
            kind: A task, or its name.
            count: The exact number of matching jobs. By default, at least one must match.
            **wanted: The values to match: `payload`, `tenant`, `priority`, `dedupe_key`, `state`, `delay_s`, `queue`
                and `order_key`.

        Returns:
            The matching jobs, in the order in which they were enqueued.

        Raises:
            AssertionError: The jobs do not match. The message lists what was enqueued.
        """
        return check_enqueued(self._added(wanted), kind, count=count, wanted=wanted, registry=self._app._registry)

    def assert_not_enqueued(self, kind: KindOrHandler, **wanted: Unpack[Wanted]) -> None:
        """Asserts that no matching job was enqueued.

        Args:
            kind: A task, or its name.
            **wanted: The values to match, as for `assert_enqueued`.

        Raises:
            AssertionError: Some jobs match. The message lists them.
        """
        check_not_enqueued(self._added(wanted), kind, wanted=wanted, registry=self._app._registry)

    def _added(self, wanted: Wanted) -> list[Added]:
        queue = wanted.get("queue")
        by_role = {kind: queue for kind, declared in self._picker.declared.items() if queue in declared.roles}
        return [
            Added(
                row.id,
                row.kind,
                row.tenant,
                row.priority,
                row.state,
                json.loads(row.payload or "{}"),
                row.dedupe_key,
                row.run_after,
                row.created_at,
                row.queue or by_role.get(row.kind),
                row.order_key,
            )
            for row in self.jobs
        ]

    # Exec calls

    def answer(self, service: str, *, output: Output = b"", **how: Any) -> None:
        """Sets what calls of an exec service return. The arguments are those of `Answers.answer`."""
        self.answers.answer(service, output=output, **how)

    @property
    def asked(self) -> list[Asked]:
        """The exec calls that tasks have made so far, in order."""
        return self.answers.asked

    # Passes

    def _add_passes(self) -> None:
        """Registers the schedules in the app's code as a worker does, and enqueues the first run of each."""
        if isinstance(self.clock, PresentClock):
            self.clock.prefer_fixed_start()
        self._picker.passes = self._app._passes
        self._picker.sync_passes(now=self.clock())

    # Internals

    @cached_property
    def _injects(self) -> bool:
        """Whether an async task has dependencies, which may include resources that need the same loop in each run."""
        handlers = [handler for handler in self._app._handlers.values() if handler.is_async]
        functions = [getattr(one.kind.payload_type, "function", one.function) for one in handlers]
        functions += [getattr(one, FRAMEWORK_TASK).func for one in functions if hasattr(one, FRAMEWORK_TASK)]
        return any(map(dependencies_of, functions))

    @asynccontextmanager
    async def _hooks(self, call: Call) -> AsyncIterator[tuple[MemoryHooks, Call]]:
        """Runs the lifespan hooks around a block, and provides the way to run async handlers on their loop."""
        hooks = MemoryHooks(
            self._app._hooks,
            state=self.state,
            timeout_s=self._app.settings.lifespan_timeout_s,
            blocking=call is not _awaited,
            resources=self._resources,
            injects=self._injects,
        )
        async with hooks.running():
            yield hooks, hooks.run_on_own_loop if hooks.has_own_loop else call

    async def _drain(
        self,
        call: Call,
        kinds: Collection[KindOrHandler] | None = None,
        for_s: Duration | None = None,
        runs_max: int = RUNS_MAX,
        *,
        queues: Collection[str] | None = None,
        reraise: bool = False,
    ) -> list[Ran]:
        if self._draining:
            raise RuntimeError("This queue is being drained. Jobs that a task enqueues run after it returns.")
        names = None if kinds is None else [kind_of(kind, self._app._registry) for kind in kinds]
        if queues is not None:
            queues = [checked_option("queue", name) for name in ([queues] if isinstance(queues, str) else queues)]
        until = None if for_s is None else self.clock() + timedelta(seconds=to_seconds(for_s))
        done: list[Ran] = []
        claims = 0
        self._draining = True
        try:
            async with self._hooks(call) as (hooks, on_loop):
                while True:
                    job = self._picker.next(names, queues, now=self.clock())
                    if job is not None:
                        self._check_runs(job, claims, runs_max)
                        claims += 1
                        if job._chunk:
                            done += await self._run_chunk(job._chunk, hooks, on_loop, reraise=reraise)
                        else:
                            done.append(await self._run(job, hooks, on_loop, reraise=reraise))
                        continue
                    if until is None:
                        return done
                    at = self._picker.next_at(names, now=self.clock())
                    if at is None or at > until:
                        self.clock.advance_to(until)
                        return done
                    self.clock.advance_to(at)
        finally:
            self._draining = False

    def _check_runs(self, job: ClaimedJob, claims: int, runs_max: int) -> None:
        if claims >= runs_max:
            self._store.release([Release(one.lease) for one in with_chunks([job])])
            raise AssertionError(
                f"{runs_max:,} jobs ran, and one of task {job.kind!r} is still due. A task may be requeueing its "
                "job forever without a delay. If this many runs are expected, raise runs_max."
            )

    async def _run(self, job: ClaimedJob, hooks: MemoryHooks, call: Call, *, reraise: bool) -> Ran:
        handler, lease = handler_for(job, self._app._handlers[job.kind]), job.lease
        if handler.kind.at_most_once:
            self._store.record_start(lease, once=True)
            job = transitions.as_started(job, kind=handler.kind)
        host = self._stored_host(job, hooks)
        host.replay_steps = self.replay_steps and not handler.kind.at_most_once
        write, returned, error = await run_handler(job, host, call=call, random=self._random)
        if write is not None and host.steps is not None:
            write = transitions.with_progress(write, host.last_progress)
        try:
            state = self._write(write)
        except (EnqueueError, PayloadError) as invalid:
            reason, error = f"The jobs that follow cannot be added: {invalid}", invalid
            write = transitions.failed(lease, reason, from_message(transitions.INVALID_RESULT, reason))
            state = self._write(write)
        ran = describe_run(job, host, write, returned=returned, error=error, state=state)
        self.ran.append(ran)
        _raise(error, reraise=reraise)
        return ran

    async def _run_chunk(
        self, jobs: Sequence[ClaimedJob], hooks: MemoryHooks, call: Call, *, reraise: bool
    ) -> list[Ran]:
        kind = self._app._handlers[jobs[0].kind].kind

        def may_call_again() -> bool:
            return kind.limits.rate is None or self._store.take_start(kind.name, kind.limits.rate)

        chunk = ChunkRun(
            kind, lambda job: self._stored_host(job, hooks), self._write, may_call_again, call, self._random
        )
        runs = await chunk.run(jobs)
        self.ran += runs
        for ran in runs:
            _raise(ran.error, reraise=reraise)
        return runs

    def _stored_host(self, job: ClaimedJob, hooks: MemoryHooks) -> MemoryHost:
        """Returns the host of a job in this queue. A call of a chunk task must stop once all its jobs are cancelled."""
        handler, leases = handler_for(job, self._app._handlers[job.kind]), [one.lease for one in with_chunks([job])]

        def cancel_asked() -> bool:
            rows = map(self._store.rows.leased, leases)
            return all(row is not None and row.cancel_asked_at is not None for row in rows)

        def moved(progress: Any) -> bool:
            return bool(self._store.renew([Renewal(lease, handler.kind.lease_s, progress) for lease in leases]))

        if handler.kind.timeout_s is not None or handler.kind.quiet_s:
            moved(None)
        return self._host(handler, hooks, self._store, cancel_asked=cancel_asked, moved=moved)

    async def _run_one(
        self,
        call: Call,
        kind: KindOrHandler,
        payload: Any,
        *,
        tenant: str | None = None,
        priority: int | None = None,
        tries: int = 1,
        progress: dict[str, Any] | None = None,
        yield_asked: bool = False,
        stop_asked: bool = False,
        reraise: bool = False,
    ) -> Ran:
        handler = self._handler(kind_of(kind, self._app._registry))
        options: dict[str, Any] = {"tenant": tenant, "priority": priority}
        given = {name: value for name, value in options.items() if value is not None}
        new = with_tenant(self._app.new(kind, payload, **given), None)
        now = self.clock()
        job = ClaimedJob(
            Lease(JobId(UUID(int=len(self.ran) + 1)), tries),
            new.kind,
            new.tenant,
            new.payload,
            new.priority or 0,
            tries,
            new.max_tries or handler.kind.max_tries,
            now.timestamp(),
            now.timestamp(),
            None,
            None if progress is None else encode(progress),
            new.trace,
            _payload_notes=new._payload_notes,
        )
        job = transitions.as_started(job, kind=handler.kind)
        async with self._hooks(call) as (hooks, on_loop):
            host = self._host(
                handler_for(job, handler),
                hooks,
                self._store_with(job),
                cancel_asked=lambda: stop_asked,
                moved=lambda _progress: True,
            )
            host.yield_asked = yield_asked
            if handler.kind.chunking is not None:
                (ran,) = await ChunkRun(
                    handler.kind, lambda _: host, state_of, lambda: True, on_loop, self._random
                ).run([job])
            else:
                write, returned, error = await run_handler(job, host, call=on_loop, random=self._random)
                ran = describe_run(job, host, write, returned=returned, error=error, state=state_of(write))
        self.ran.append(ran)
        _raise(ran.error, reraise=reraise)
        return ran

    def _store_with(self, job: ClaimedJob) -> MemoryStore:
        """Returns a separate store in which this job is running, for its steps."""
        store = MemoryStore(clock=self.clock, random=Random(0))  # noqa: S311 - the ids of children
        row = store.rows.open.pop(store.enqueue(NewJob(job.kind)).id)
        store.rows.open[job.id] = replace(row, id=job.id, state=State.LEASED, lease_epoch=job.lease.epoch)
        return store

    def _handler(self, kind: str) -> Handler:
        handler = self._app._handlers.get(kind)
        if handler is None:
            known = ", ".join(sorted(self._app._handlers)) or "none"
            raise EnqueueError(f"This app has no task {kind!r}. Its tasks: {known}.")
        return handler

    def _host(
        self,
        handler: Handler,
        hooks: MemoryHooks,
        store: MemoryStore,
        *,
        cancel_asked: Callable[[], bool],
        moved: Callable[[Any], bool],
    ) -> MemoryHost:
        handler, awaits_middleware = hooks.wrap(handler)
        host = MemoryHost(
            handler,
            self.clock,
            self.answers,
            cancel_asked,
            moved,
            lambda: self._app._sessions,
            self._job_pools,
            self.desk.batch_reader,
            store.steps,
            self._random,
            active_hooks=hooks.active,
            awaits_middleware=awaits_middleware,
        )
        host.warned = self._warned
        return host

    def _write(self, write: Finish | Release) -> State:
        if isinstance(write, Finish):
            return self._store.finish([write])[write.lease.job_id]
        return self._store.release([write])[write.lease.job_id]

    def _on_run_after(self, run_after: datetime) -> None:
        if datetime.now(UTC) < run_after < START <= self.clock():
            warnings.warn(
                f"A job has run_after={run_after:%F %T %Z}, but this queue's clock is at {self.clock():%F}, so it is "
                "due at once. Use delay_s, or pass clock=FakeClock(datetime.now(UTC)).",
                stacklevel=2,
            )
        elif isinstance(self.clock, PresentClock):
            self.clock.advance_to(datetime.now(UTC))  # The test has computed `run_after` from that time.

    async def _on_added(self) -> None:
        if self._runs_at_once and not self._draining:
            await self._drain(_awaited)

    def _on_added_sync(self) -> None:
        if self._runs_at_once and not self._draining:
            self.sync.drain()


class SyncMemory:
    """`queue.sync`: `drain` and `run_one` for tests that do not use asyncio.

    Synchronous handlers run in the test's thread, outside any event loop. Each run of an async handler gets its own
    loop, unless the app has async hooks or dependencies: then they all share one loop for the call.
    """

    def __init__(self, memory: Memory) -> None:
        self._memory = memory

    def drain(
        self,
        *,
        kinds: Collection[KindOrHandler] | None = None,
        queues: Collection[str] | None = None,
        for_s: Duration | None = None,
        runs_max: int = RUNS_MAX,
        reraise: bool = False,
    ) -> list[Ran]:
        """Runs the due jobs. See `Memory.drain`."""
        return run_without_loop(
            self._memory._drain(_run_on_new_loop, kinds, for_s, runs_max, queues=queues, reraise=reraise)
        )

    def run_one(self, handler: KindOrHandler, payload: Any = None, **options: Any) -> Ran:
        """Runs a task once, bypassing the queue. See `Memory.run_one`."""
        return run_without_loop(self._memory._run_one(_run_on_new_loop, handler, payload, **options))


@contextmanager
def in_memory(
    app: App,
    *,
    clock: FakeClock | None = None,
    schedules: bool = False,
    runs_at_once: bool = False,
    dsn: str | None = None,
    replay_steps: bool = False,
) -> Iterator[Memory]:
    """Replaces the app's database with an in-memory queue for the duration of a `with` block.

    Everything that the app enqueues, cancels, moves or pauses goes to this queue, including calls through `app.sync`
    and calls with `conn`. A connection's transaction is ignored: a job exists as soon as it is enqueued.

    Args:
        app: The application under test.
        clock: The queue's clock. By default, it starts at the present, or with `schedules` at noon UTC on
            1 January 2030.
        schedules: Registers the schedules in the app's code, so that `drain(for_s=…)` runs them.
        runs_at_once: Runs each due job before `enqueue` returns, like Celery's eager mode.
        dsn: The test database that `ctx.connection()` connects to. It needs only your own tables.
        replay_steps: Ends a run after each step that it records, and runs the task again from its first line. This
            reveals code between steps that must not run twice.

    Yields:
        The queue.

    Raises:
        SettingsError: A task or a setting is invalid.
    """
    queue = Memory(app, clock=clock or PresentClock(), runs_at_once=runs_at_once, dsn=dsn, replay_steps=replay_steps)
    if schedules:
        queue._add_passes()
    desk, servers = app._use_queue(queue.desk), app.use_exec_servers(queue.answers)
    events = app.webhooks._record_events(queue.events)
    resources = queue._resources
    ResourceScope.of_tests.append(resources)
    try:
        yield queue
    finally:
        timeout_s = app.settings.lifespan_timeout_s
        errors = loads.close_blocking(resources, timeout_s=timeout_s) if resources.started else []
        ResourceScope.of_tests.remove(resources)
        app.webhooks._record_events(events)
        app._use_queue(desk)
        app.use_exec_servers(servers)
    if errors:
        raise errors[0]


def _job_pool(app: App, dsn: str) -> JobPool:
    # No connection stays open, so that the test can drop its database.
    return JobPool(Target(dsn, pooler=app.settings.pooler), size=app.settings.job_pool_size, reuse=False)


async def _awaited(coroutine: Coroutine[Any, Any, Any]) -> Any:
    return await coroutine


async def _run_on_new_loop(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs a coroutine to completion on a new event loop, without ever suspending the caller."""
    return outside_loop(lambda: asyncio.run(_awaited(coroutine)))


def _raise(error: BaseException | None, *, reraise: bool) -> None:
    """Re-raises a handler's exception if asked to. A mistake in the test is always raised."""
    if error is not None and (reraise or isinstance(error, NoAnswer | NoDatabase)):
        raise error
