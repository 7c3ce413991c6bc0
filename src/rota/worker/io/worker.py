"""The `Worker`: builds the parts of a worker process, runs them, and shuts them down in order.

Three loops claim jobs (`claiming`), poll the database once a second (`poll_loop`) and delete old jobs (`pruner`). The
executor runs the claimed jobs (`execution.executor`), and their completions go through `pending_completions` to the
`completer`, which writes them. One connection listens for notifications, and a thread renews leases
(`leases.heartbeat`).

This module makes no decisions. `rota.worker.claiming` decides what to claim, `rota.worker.completions.transitions` what
happens to a job after its run, `rota.worker.lifecycle` the state of the worker, and `rota.model.lease` when a lease
ends. See docs/ARCHITECTURE.md.
"""

import asyncio
import contextlib
import os
import socket
import sys
import threading
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextvars import Context as Variables
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any, Final, Literal
from uuid import UUID

from rota.errors import DatabaseAway, RotaError, SettingsError
from rota.interfaces.commands import Call, Commands, ExecCapacity
from rota.interfaces.sessions import Sessions
from rota.io import sentry, tracing
from rota.io.backoff import Backoff
from rota.io.cancellation import cancel_and_wait
from rota.io.clock import lease_clock
from rota.io.health.database import DatabaseHealth
from rota.io.health.housekeeping import HousekeepingFailures
from rota.io.health.state import DRAINING, STARTING
from rota.io.host import cpu_count
from rota.io.logs.log import get_logger
from rota.io.postgres import migrate, served
from rota.io.postgres.database import Database, Target
from rota.io.postgres.listener import Listener
from rota.io.process import exit_hooks, gc_tuning
from rota.io.process.cleanup import buffered_files, flush
from rota.io.process.system.system_check import log_missing_features
from rota.model.ids import Holder, JobId, new_holder
from rota.model.lease import Lease
from rota.queue.conditions import ALL_QUEUES, Served
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.declarations.queues import ALL_ROLES
from rota.queue.fleet.capacity_report import FEWER_CONNECTIONS, ServerFacts, kinds_of
from rota.queue.fleet.declared_kinds import DeclaredKind, stored_limits
from rota.queue.fleet.origins import Origins
from rota.queue.fleet.servers import Server
from rota.queue.history.tries import TryEnd
from rota.queue.io.hiding_fields import start_hiding_fields
from rota.queue.io.store import Store
from rota.queue.job import Finish
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.queue.periodic import Declared
from rota.retention.io.stored import StoredPeriods
from rota.retention.periods import Wish
from rota.settings import WEBHOOK_KIND
from rota.settings.fields import ForkMode
from rota.version import __version__
from rota.worker import lifecycle, shutdown
from rota.worker.children.import_paths import CHILD_MAIN
from rota.worker.claiming.budget import budget_of, threads_max
from rota.worker.claiming.by_queue import ByQueue, suits_refills
from rota.worker.claiming.by_task import ByTask
from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import IntakeChanged, KindChanged, Notified
from rota.worker.claiming.io.claimer import Claimer
from rota.worker.claiming.io.driver import ClaimLoop
from rota.worker.claiming.io.muting_loop import MutingLoop
from rota.worker.claiming.offers import read_notification
from rota.worker.claiming.planner import Planner
from rota.worker.handlers.handler import PREFORK, Handler
from rota.worker.io.built_in import BuiltIn, KeepS
from rota.worker.io.burst_loop import BurstLoop
from rota.worker.io.burst_retention import BurstRetention, Round
from rota.worker.io.children.process_pool import ChildOptions
from rota.worker.io.completer import Completer
from rota.worker.io.consumer import Consumer, ConsumerExecutor, WorkerHandle
from rota.worker.io.exec_health import ExecHealth
from rota.worker.io.execution.ctx.exec_position import ExecPositions
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.executor import Executor
from rota.worker.io.execution.logs.log_writer import LogWriter
from rota.worker.io.execution.memory_sampler import MemorySampler
from rota.worker.io.execution.steps.handler_tasks import using_loop
from rota.worker.io.execution.threads import DefaultExecutor
from rota.worker.io.failure_handlers import FailureHandlers
from rota.worker.io.hooks.in_worker import WorkerHooks
from rota.worker.io.hooks.registry import NO_HOOKS, Hooks
from rota.worker.io.journals import Journals
from rota.worker.io.leases.heartbeat import FENCE_EXIT, FENCE_WAIT_S, FINAL_WRITES_SHARE, FinalWrites, HeartbeatThread
from rota.worker.io.leases.lock_file import LockFile
from rota.worker.io.leases.overlap import OverlapReporter
from rota.worker.io.leases.predecessors import release_predecessors
from rota.worker.io.leases.retirement import Retirement
from rota.worker.io.leases.table import LockedLeaseTable
from rota.worker.io.overrides import LimitOverrides
from rota.worker.io.pending_completions import PendingCompletions
from rota.worker.io.poll_loop import PollLoop
from rota.worker.io.pruner import WORKER_PERIODS, Pruner, wishes_of
from rota.worker.io.recycler import counting_runs, resident_bytes
from rota.worker.io.registration import Registration
from rota.worker.io.tasks import BackgroundTasks, supervised
from rota.worker.io.wait_reporter import WaitReporter
from rota.worker.lifecycle import Lifecycle
from rota.worker.recycling import LONG_JOB_S, RecycleLimits
lazy from rota.worker.io.execution.chunks.chunk_executor import ChunkExecutor

BUSY_CONNECTIONS: Final = 2
"""Pool connections that a busy worker uses continuously: one claims while the other writes completions."""
OTHER_CONNECTIONS: Final = 2
"""A worker's connections outside its pool: one renews leases and one listens."""
WARM_S: Final = 2.0
"""How long a starting worker waits for those connections to open."""
POLL_LATE_S: Final = 2.0
"""The event loop may be blocked if no poll has started for this long plus twice the poll interval."""
CLAIM_WAIT_S: Final = 5.0
"""How long a stopping worker waits for a claim in flight. If no reply comes, the claimed jobs' leases expire."""
DISOWN_WAIT_S: Final = 1.0
"""How long it then tries to withdraw the starts that a failed claim may have recorded."""
CANCEL_WAIT_S: Final = 5.0
"""How long a stopping worker waits for handlers to clean up."""
FLUSH_S: Final = 10.0
"""How long a stopping worker tries to write its completions while the database is unavailable."""
SHUTDOWN_WRITES_S: Final = 2.0
"""How long a stopped worker may spend writing job logs and deleting its row from `rota.servers`."""
EXIT_MARGIN_S: Final = 0.2
"""Extra time for the process to exit after its final writes, before the watchdog kills it."""
LISTEN_ADVICE: Final = (
    "To start new jobs at once, set listen_dsn (ROTA_LISTEN_DSN) to a direct address of the database."
)


log = get_logger("rota.worker")


@dataclass(frozen=True, slots=True)
class WorkerOptions:
    """The options of a worker. Most are documented in `rota.settings.Settings`."""

    poll_s: float = 1.0
    stop_grace_s: float = shutdown.DEFAULT_GRACE_S
    periods_s: Mapping[str, float | None] = field(default_factory=lambda: dict.fromkeys(WORKER_PERIODS))
    """The retention settings in seconds, or None for those that are not set."""
    all_kinds: tuple[KindSettings, ...] = ()
    """All of the application's kinds, for their retention."""
    hides_fields: bool = False
    """Whether `console_hidden_fields` is set. Django's admin has no start at which it could store that."""
    job_pool_size: int = 6
    cancel_grace_s: float = 10.0
    ends_process: bool = False
    """Whether the process exits right after `run`, which also ends any handler threads that did not stop."""
    metering: StatsRecorder | None = None
    """Records metrics. Without it, nothing is recorded."""
    role: str = ALL_ROLES
    settings: Mapping[str, str] = field(default_factory=dict)
    uncompared_settings: tuple[str, ...] = ()
    passes: Mapping[str, Declared] = field(default_factory=dict)
    """All of the application's passes (periodic tasks), including those that only other workers run."""
    hooks: Hooks = NO_HOOKS
    lifespan_timeout_s: float = 300.0
    recycle: RecycleLimits = field(default_factory=RecycleLimits)
    """When `run` returns so that the process can be replaced. It applies only with `ends_process`."""
    recycle_children: RecycleLimits = field(default_factory=RecycleLimits)
    prefetch: bool = True
    declared: Mapping[str, DeclaredKind] = field(default_factory=dict)
    """All of the application's kinds, including those that only other workers run, for `rota.demand`."""
    origins: Origins | None = None
    concurrency: int | None = None
    fork: ForkMode = True
    served: Served = ALL_QUEUES
    process_pool: bool = False
    consumer: Consumer | None = None
    """Runs the jobs in place of their handlers."""
    exec_machines: Callable[[], tuple[str, ...]] = tuple
    """Returns the names of the exec servers that this process is connected to."""


class Worker:
    """Claims and runs jobs in this process.

    `rota worker` runs workers for you. To run one inside your own program, create it with `App.worker()`, await
    `run()`, and call `stop()` for a graceful shutdown. `stop()` may be called before `run()`, and more than once.

    Attributes:
        holder: The name under which this worker holds leases.
        ready: An `asyncio.Event` that is set once the worker has queried the database for work.
    """

    def __init__(  # noqa: PLR0915 - it only builds and connects the parts
        self,
        handlers: Mapping[str, Handler],
        *,
        target: Target,
        options: WorkerOptions | None = None,
        random: Random | None = None,
        commands: Callable[[], Commands] | None = None,
        sessions: Callable[[], Sessions] | None = None,
        built_in: BuiltIn | None = None,
        journals: Journals | None = None,
    ) -> None:
        """Only `App.worker` calls this.

        Args:
            handlers: The tasks to run, by name.
            target: The database to connect to.
            options: Intervals, timeouts and the pool size.
            random: The source of jitter.
            commands: Returns the exec client behind `ctx.exec`. Without it, tasks cannot use exec servers.
            sessions: Returns the client behind `ctx.session`. Without it, tasks cannot use runners.
            built_in: The webhook deliveries. Without it, the worker runs none.
            journals: Deletes the journals of workspaces when their jobs have ended.
        """
        host = socket.gethostname()
        self.holder: Holder = new_holder(host=host, pid=os.getpid())
        self._options = options = options or WorkerOptions()
        self._hooks = WorkerHooks(
            options.hooks, timeout_s=options.lifespan_timeout_s, ends_process=options.ends_process
        )
        # The parts of the worker share this dict, so they all see the built-in kind once it is added.
        self._handlers = handlers = {name: self._hooks.wrap(handler) for name, handler in handlers.items()}
        self._built_in = built_in
        self._journals = journals
        self._random = random or Random()  # noqa: S311 - jitter
        self._target = target
        self._consumer = consumer = options.consumer
        self._database = consumer.database if consumer else Database(target, size=options.job_pool_size)
        self._store = Store(self._database, holder=self.holder, served=options.served)
        self._leases = LockedLeaseTable()
        self._lock_file = LockFile(target, self.holder)
        self._claimer = Claimer(
            self._store,
            holder=self.holder,
            holds_expired=self._leases.has_expired,
            built_in=built_in,
            queues=options.served.queues,
            default_queues={name: handler.kind.queue for name, handler in handlers.items()},
        )
        self._slots = Slots(
            {name: handler.kind for name, handler in handlers.items()},
            cpus=cpu_count(),
            paused=None,
            budget=budget_of(handlers, options.concurrency, children=cpu_count() if options.process_pool else None),
        )
        server = Server(
            self.holder,
            host,
            os.getpid(),
            __version__,
            self._options.role,
            kinds={name: handler.kind.limit for name, handler in handlers.items() if handler.kind.limit},
            passes=self._options.passes,
            settings=self._options.settings,
            uncompared_settings=self._options.uncompared_settings,
            limits=stored_limits(handler.kind for handler in handlers.values()),
        )
        self._registration = Registration(
            self._store, server, random=self._random, declared=options.declared, origins=options.origins
        )
        self._failure_handlers = FailureHandlers(
            self._store, [handler.kind for handler in handlers.values()], holder=self.holder
        )
        self._log_writer = LogWriter(self._store, random=self._random)
        self._stops = OverlapReporter(self._store, holder=self.holder, overlapped=self._count_overlap)
        self._recorder = self._options.metering
        exec_health = ExecHealth(self._database, through=self._through_pool, in_background=self._in_background)
        unclaimed = partial(self._through_pool, self._unclaimed)
        self._executor: Executor = _executor_type(handlers, consumer)(
            handlers,
            leases=self._leases,
            log_writer=self._log_writer,
            random=self._random,
            store=self._store,
            cancel_grace_s=self._options.cancel_grace_s,
            job_pool_size=self._options.job_pool_size,
            recorder=self._recorder,
            commands=None if commands is None else lambda: ExecPositions(commands(), unclaimed, exec_health),
            sessions=None if sessions is None else lambda: self._job_sessions(sessions()),
            lost=lambda lease, at: self._stops.add(lease, stopped_at=at),
            memory=MemorySampler(self._lock_file.record_memory),
            hooks=self._hooks.active,
            moves_suspects=options.ends_process,
            children=ChildOptions(self._hooks.for_children, options.recycle_children, options.fork),
        )
        self._completer = Completer(
            self._store,
            random=self._random,
            # Two connections are kept for claims, polls and batched completions.
            singles_writers=max(1, self._options.job_pool_size - 2),
        )
        self._disconnected = False
        self._exec_capacity: Callable[[], ExecCapacity] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._state = Lifecycle.RUNNING
        # These two only wake the tasks that wait for a shutdown. `_begin_stop` sets them.
        self._stopping = asyncio.Event()
        self._force = asyncio.Event()
        self.ready = asyncio.Event()
        self._on_readiness_change: Callable[[], None] = lambda: None
        self._health = DatabaseHealth(lambda: self._on_readiness_change())  # noqa: PLW0108 - it is replaced later
        self._background = BackgroundTasks()
        self._retirement = Retirement(
            self._leases, begin=lambda: self._call_on_loop(lambda: self._background.start(self._retire()))
        )
        self._ask_for_replacement: Callable[[bool], None] | None = None
        """Set if the process has a supervisor. The argument is whether the worker is recycled."""
        self._burst_error: Exception | None = None
        self._stopped_at: float | None = None
        self._policy = self._claim_policy()
        planner = Planner(self._slots, policy=self._policy, listens=target.listens, prefetch=options.prefetch)
        self._claim_loop = ClaimLoop(
            planner,
            claimer=self._claimer,
            executor=self._executor,
            completer=self._completer,
            leases=self._leases,
            stopping=self._stopping,
            background=self._background,
            recorder=self._recorder,
        )
        overrides = LimitOverrides(
            handlers, executor=self._executor, registration=self._registration, claim_loop=self._claim_loop
        )
        self._muting_loop = MutingLoop(self._claim_loop)
        self._poll_loop = PollLoop(
            handlers,
            executor=self._executor,
            registration=self._registration,
            claim_loop=self._claim_loop,
            overrides=overrides,
            facts=self._facts,
            poll_s=self._options.poll_s,
            cancel_grace_s=self._options.cancel_grace_s,
            stopping=self._stopping,
            ready=self.ready,
            health=self._health,
            random=self._random,
            recorder=self._recorder,
        )
        self._pending = PendingCompletions(
            handlers,
            claim_loop=self._claim_loop,
            completer=self._completer,
            exec_health=exec_health,
            leases=self._leases,
            overlaps=self._stops,
            recorder=self._recorder,
            reports=self._executor.reports,
        )
        # A completion goes from the executor through the pending completions to the completer, whose confirmation
        # comes back. These are connected last because they form a cycle with the claim loop.
        self._executor.on_ended = self._pending.add
        if options.recycle and options.ends_process:
            self._executor.on_ended = counting_runs(self._executor.on_ended, options.recycle, reached=self._recycle)
        elif options.recycle:
            log.warning("a worker inside an application's process is not recycled")
        self._claim_loop.conditions.on_expired = self._registration.jobs_expired
        self._completer.on_written = self._pending.confirm
        self._ends: Counter[TryEnd] = self._pending.counts
        if consumer and isinstance(self._executor, ConsumerExecutor) and isinstance(self._policy, ByQueue):
            self._registration.started = lambda _: consumer.started()
            consumer.worker = WorkerHandle(
                self._slots,
                self._policy,
                self._claim_loop,
                self._completer,
                self._change_readiness,
                self._executor,
                self._pending,
                overrides,
                self._registration,
            )

    def _job_sessions(self, sessions: Sessions) -> Sessions:
        return sessions if self._journals is None else self._journals.sessions(sessions, self._database)

    def _replay_steps(self) -> None:
        """For tests: makes each task start again from its first line after every step. Call it before `run`."""
        self._executor.replay_steps()

    def stop(self, *, now: bool = False) -> None:
        """Starts a graceful shutdown, and returns immediately. Call it from the event loop's thread.

        The worker stops claiming and waits up to `stop_grace_s` for its running jobs. Jobs that are still running then
        are stopped and requeued without counting a try.

        Args:
            now: Skips the wait. A second call has the same effect.
        """
        self._begin_stop("force" if now else "stop")
        self._on_readiness_change()

    @property
    def recycled(self) -> bool:
        """Whether the worker has reached `max_jobs_per_worker` or `max_memory_per_worker_mib`, and has not been
        asked to stop. `run` then returns when all running jobs have ended.
        """
        return self._state in lifecycle.RECYCLING | lifecycle.RESTARTING

    @property
    def unready(self) -> str | None:
        """Why the worker is not ready, such as `starting`, `database unavailable` or `draining`, or None if it is.

        It is meant for a readiness route: it makes no query, holds no secret, and may be read from any thread.
        """
        if self._state not in lifecycle.READY:
            return DRAINING
        return self._health.cause or (None if self.ready.is_set() else STARTING)

    def _begin_stop(self, event: Literal["idle", "stop", "force"]) -> None:
        self._state = self._state.after(event)
        if self._state is Lifecycle.STOPPING_NOW:
            self._force.set()
        self._stopped_at = self._stopped_at or lease_clock()
        self._stopping.set()
        self._claim_loop.handle(IntakeChanged(open=False))

    def _recycle(self, reason: str) -> None:
        """Stops claiming, and shuts down when all running jobs have ended, however long they take."""
        if (state := self._state.after("limit")) in lifecycle.RECYCLING:
            log.info("worker is recycled", holder=self.holder, reason=reason, jobs=len(self._executor))
            self._state = state
            self._claim_loop.handle(IntakeChanged(open=False))
            self._background.start(self._stop_when_idle())
            self._background.start(self._outlast_long_jobs())

    async def _outlast_long_jobs(self) -> None:
        """Keeps the queue moving while a recycled worker waits for its jobs, or else makes the worker unready."""
        await asyncio.sleep(LONG_JOB_S)
        long_jobs = self._held_leases()
        while self._state in lifecycle.RECYCLING:
            plan = self._options.recycle.with_long_jobs(
                supervised=self._ask_for_replacement is not None,
                exclusive=any(count and self._slots.kinds[name].limit == 1 for name, count in self.running.items()),
                memory_bytes=partial(resident_bytes, os.getpid()),
            )
            if plan == "replace":
                self._stop_claiming()
            # Later jobs do not postpone it, or a busy worker would never be recycled.
            elif plan == "postpone" and self._state in lifecycle.READY and long_jobs & self._held_leases():
                self._claim_loop.handle(IntakeChanged(open=True))
            elif self._slots.open:
                self._claim_loop.handle(IntakeChanged(open=False))
            elif self._state in lifecycle.READY:
                self._change_readiness("drain")
            await asyncio.sleep(LONG_JOB_S)

    def _held_leases(self) -> set[Lease]:
        with self._leases.lock:
            return set(self._leases.table)

    async def _stop_when_idle(self) -> None:
        # A claim that was in flight may start more jobs.
        while len(self._executor):
            await self._executor.wait_idle()
        self._begin_stop("idle")

    def _set_burst(self, is_burst: bool) -> None:
        """Sets whether the worker stops when nothing that it could run is due or running. Call it before `run`."""
        self._registration.is_burst = self._claimer.is_burst = is_burst

    async def _end_burst(self, pruner: Pruner, webhook_keep_s: KeepS) -> None:
        def is_busy() -> bool:
            return bool(len(self._executor)) or not self._slots.open

        rounds: list[Round] = [pruner.prune]
        if self._built_in is not None:
            rounds.append(partial(self._built_in.prune, self._database, webhook_keep_s))
        retention = BurstRetention(rounds)
        self._background.start(retention.run())
        loop = BurstLoop(
            self._store,
            self._slots,
            built_in=self._built_in,
            retention=retention,
            is_busy=is_busy,
            ready=self._poll_loop.registered,
        )
        try:
            await loop.run()
        except Exception as error:
            self._burst_error = error
        if not self._stopping.is_set():
            self.stop()

    async def _retire(self) -> None:
        """Drains the worker because of a stuck thread. If that ends, a worker without a supervisor resumes."""
        replaced = self._ask_for_replacement is not None
        await self._retirement.run(replaced=replaced, stop_claiming=self._stop_claiming, before_exit=self._before_exit)
        if replaced and self._state not in lifecycle.READY:
            await self._stop_when_idle()
        else:
            self._change_readiness("resume")

    def _stop_claiming(self) -> None:
        if self._ask_for_replacement is None:
            self._change_readiness("drain")
        else:
            self._ask_for_replacement(self.recycled)
            self._change_readiness("replace")

    def _change_readiness(self, event: Literal["drain", "replace", "resume"]) -> None:
        self._state = self._state.after(event)
        self._registration.set_draining(event != "resume")
        self._claim_loop.handle(IntakeChanged(open=self._state is Lifecycle.RUNNING))
        self._on_readiness_change()

    async def _before_exit(self) -> None:
        await self._write_last_records()
        flush.flush()
        tracing.export_metrics()
        buffered_files.find(frozen=True)
        buffered_files.flush()

    async def run(self, *, wait_for_database: bool = False) -> None:
        """Runs jobs until `stop` is called, and returns when the shutdown is complete.

        Cancelling the asyncio task that awaits this method has the effect of `stop(now=True)`.

        Args:
            wait_for_database: At startup, waits until the database is available and migrated, instead of raising.

        Raises:
            DatabaseError: The worker could not connect to the database at startup.
            SettingsError: The settings are invalid, a lifespan hook failed to start, or a worker of another program
                has a task of the same name.
        """
        if CHILD_MAIN in sys.modules and CURRENT.get() is None:
            raise SettingsError(
                "The script starts a worker when a child process imports it. "
                'Move that code under `if __name__ == "__main__":`.'
            )
        self._loop = asyncio.get_running_loop()
        if self._options.ends_process:
            self._loop.set_default_executor(DefaultExecutor())

        async def has_database() -> bool:
            return not wait_for_database or await self._health.wait(self._check_database, self._stopping)

        # The lifespan hooks inherit this, so that their calls go to this worker's database.
        serving = served.BY_JOB.set(self._target.name)
        try:
            # The hooks may need the database, and it may go away while they run.
            if await has_database() and await self._hooks.start(self._stopping) and await has_database():
                await self._connect_and_work()
        finally:
            try:
                await self._database.stop()
            finally:
                await self._hooks.stop()
                served.BY_JOB.reset(serving)
        if self._burst_error is not None:
            raise self._burst_error

    async def _check_database(self) -> None:
        await self._database.start()
        # This takes a second connection, as the heartbeat thread will.
        await migrate.require_current(self._target)

    async def _connect_and_work(self) -> None:
        self._poll_loop.polled_at = lease_clock()
        await self._database.start()
        heartbeat = self._make_heartbeat()
        try:
            # Start this first, so that the watchdog process starts up while we wait for the database and does not
            # compete with the first jobs.
            heartbeat.start()
            # The renewal connection opens before the pool grows, in case the database has few connections left.
            await heartbeat.connected()
            await release_predecessors(self._database, movable=self._executor.movable_kinds)
            periods = StoredPeriods(self._database, self._wished_periods, is_worker=True)
            await self._warm(periods)
            if self._options.ends_process:
                # In a dedicated process, garbage collections can skip the objects created at import time.
                gc_tuning.settle()
            register = partial(self._registration.start, self._database, self._facts())
            if not await self._health.wait(register, self._stopping):
                return
            waits = WaitReporter(
                lease_of=self._executor.lease_of, report=partial(self._store.report_waits, self.holder)
            )
            with (
                self._claim_loop.waiting_handlers.listening(owns_process=self._options.ends_process),
                waits.listening(),
                using_loop(),
            ):
                await self._work(waits, periods)
        finally:
            try:
                await self._sign_off(heartbeat)
            finally:
                self._disconnected = True
                await self._database.stop()
                await self._executor.close()
                log.info("worker stopped", holder=self.holder)

    def _make_heartbeat(self) -> HeartbeatThread:
        return HeartbeatThread(
            self._leases,
            target=self._target,
            holder=self.holder,
            lock_file=self._lock_file,
            through_pool=partial(self._through_pool, self._store.renew),
            stop=lambda lease, loss: self._call_on_loop(self._executor.lose, lease, loss),
            cancelled=self._on_cancelled,
            loop_late=lambda: lease_clock() - self._poll_loop.polled_at > POLL_LATE_S + 2 * self._options.poll_s,
            stuck=lambda lease, since: self._executor.is_stuck(lease, since=since),
            must_exit=self._retirement.must_exit,
            final_writes=self._final_writes,
            on_final_writes=self._on_final_writes,
            owns_process=self._options.ends_process,
            random=self._random,
        )

    async def _work(self, waits: WaitReporter, periods: StoredPeriods) -> None:
        completer_task = asyncio.create_task(self._completer.run())
        failures = HousekeepingFailures()
        pruner = Pruner(self._store, periods, random=self._random, failures=failures)
        webhook_keep_s = partial(periods.keep_s, "webhook_keep_days")
        close_batches = failures.watching("closing batches", self._poll_loop.close_batches)
        schedules = failures.watching("enqueueing scheduled runs", self._poll_loop.schedules.run)
        claim_task = asyncio.create_task(self._supervised("claim", self._claim_loop.run))
        loops = [
            claim_task,
            asyncio.create_task(self._supervised("look", self._poll)),
            asyncio.create_task(self._supervised("conditions", self._claim_loop.conditions.run)),
            asyncio.create_task(self._supervised("waits", waits.run)),
            asyncio.create_task(self._supervised("idle runs", self._executor.idle_runs.watch)),
            asyncio.create_task(self._supervised("look-ahead", self._executor.runner_waits.search)),
            asyncio.create_task(self._supervised("on_failure", self._failure_handlers.run)),
            asyncio.create_task(self._supervised("periods", lambda backoff: periods.confirm(backoff.reset))),
            asyncio.create_task(self._supervised("prune", failures.watching("retention", pruner.run))),
            asyncio.create_task(self._supervised("batches", close_batches)),
            asyncio.create_task(self._supervised("pauses", self._poll_loop.set_aside_paused)),
            asyncio.create_task(self._supervised("schedules", schedules)),
            asyncio.create_task(failures.report(partial(self._store.report_housekeeping, self.holder))),
            asyncio.create_task(self._log_writer.run()),
            asyncio.create_task(self._stops.run()),
            asyncio.create_task(self._report_first_poll()),
        ]
        if self._options.hides_fields:
            loops.append(asyncio.create_task(start_hiding_fields(self._database)))
        if self._target.listens:
            listener = Listener(
                self._target,
                on_payload=self._on_notification,
                connected=self._claim_loop.notify_due,
                random=self._random,
            )
            loops.append(asyncio.create_task(listener.run()))
            loops.append(asyncio.create_task(self._supervised("muting", self._muting_loop.run)))
            loops.append(asyncio.create_task(self._supervised("relays", self._claim_loop.relays.run)))
        else:
            log.warning("the worker gets no notifications behind its pooler", advice=LISTEN_ADVICE)
        if (built_in := self._built_in) is not None:
            loops.append(asyncio.create_task(self._supervised("webhooks", lambda _: self._add_built_in(built_in))))
            maintain = failures.watching(
                "webhook retention", partial(built_in.maintain, self._database, webhook_keep_s)
            )
            loops.append(asyncio.create_task(self._supervised("prune webhooks", maintain)))
        if self._journals is not None:
            delete_journals = partial(self._journals.run, self._database, self.holder, failures=failures)
            watched = failures.watching("deleting journals", delete_journals)
            loops.append(asyncio.create_task(self._supervised("journals", watched)))
        if self._recorder is not None:
            loops.append(asyncio.create_task(self._recorder.run(MonitorQueries(self._database).clock_ahead_s)))
        if self._registration.is_burst:
            loops.append(asyncio.create_task(self._end_burst(pruner, webhook_keep_s)))
        log_missing_features()
        self._background.start(self._check_connections())
        log.info("worker started", holder=self.holder, kinds=len(self._handlers), database=self._target.shown)
        try:
            await self._stopping.wait()
            if not self._consumer:
                self._background.start(self._claimer.mark_shutdown(self._policy.celery_tasks))
            self._background.start(
                self._registration.refresh(self._slots.running, facts=self._facts(), draining=True, now=True)
            )
            await self._drain(claim_task)
        except asyncio.CancelledError:
            self.stop(now=True)
            await self._drain(claim_task)
            raise
        finally:
            await cancel_and_wait({*loops, completer_task, *self._background.tasks})
            if self._built_in is not None:
                await self._built_in.stop()
            if self._journals is not None:
                await self._journals.stop(self._database, self.holder)

    async def _report_first_poll(self) -> None:
        """The first poll makes the worker ready. It changes no health, because the registration has succeeded."""
        await self.ready.wait()
        self._on_readiness_change()

    def _wished_periods(self) -> list[Wish]:
        served = {name: kind for name, kind in self._slots.kinds.items() if kind.limit and name != WEBHOOK_KIND}
        return wishes_of(
            self._options.periods_s,
            served=list(served.values()),
            others=[kind for kind in self._options.all_kinds if kind.name not in served],
            is_burst=self._registration.is_burst,
        )

    async def _add_built_in(self, built_in: BuiltIn) -> None:
        """Waits for the first webhook delivery, and then makes the deliveries one of this worker's kinds."""
        await self._poll_loop.found_webhooks.wait()
        wake = partial(self._claim_loop.notify_due, [WEBHOOK_KIND])
        handler = self._handlers[WEBHOOK_KIND] = await built_in.start(self._database, holder=self.holder, wake=wake)
        self._registration.add_kind(WEBHOOK_KIND, built_in.limit)
        self._claim_loop.handle(KindChanged(handler.kind))

    async def _poll(self, backoff: Backoff) -> None:
        # Nothing is claimed before the first poll.
        await self._failure_handlers.declare()
        await self._poll_loop.run(backoff)

    async def _sign_off(self, heartbeat: HeartbeatThread) -> None:
        if len(self._executor) and not self._options.ends_process:
            # `run` was cancelled while handler threads are still running. The heartbeat thread stays, so that they
            # cannot outlive their leases.
            log.warning("the worker was cut off while jobs run; its heart stays with them", jobs=len(self._executor))
            self._retirement.end()
        else:
            await heartbeat.stop()
        await self._write_last_records()

    async def _write_last_records(self) -> None:
        with contextlib.suppress(RotaError, OSError):
            async with asyncio.timeout(self._phase_s(SHUTDOWN_WRITES_S, by_s=shutdown.WRITTEN_S)):
                await self._log_writer.write()
                await self._stops.send()
                await self._muting_loop.end()
                await self._registration.leave()

    async def _warm(self, periods: StoredPeriods) -> None:
        try:
            async with asyncio.timeout(WARM_S):
                await self._store.warm(self.holder, connections=BUSY_CONNECTIONS)
                await periods.sync(at_start=True)
        except Exception as error:
            # The loops will hit the same error, log it and retry.
            log.info("the worker starts with cold connections", error=str(error) or type(error).__name__)

    @property
    def running(self) -> Mapping[str, int]:
        """The number of jobs that are running in this worker, by task."""
        return self._slots.running

    def _allow(self, kind: str, allowance: Callable[[], int]) -> None:
        """Adds a dynamic concurrency limit for a task, on top of its `limit`.

        Args:
            kind: The name of the task.
            allowance: Returns how many jobs of the task may run in this worker. It is called before each claim, so its
                value may change at any time. Call `_look_again` when it grows.
        """
        self._slots.allowances[kind] = allowance

    def _report_capacity(self, standing: Callable[[], ExecCapacity]) -> None:
        """Sets the source of the exec-server capacity that this worker reports. `App.worker()` calls this.

        Args:
            standing: Returns the current capacity. It is called about once a second, and the value is stored in the
                worker's row of `rota.servers`, where operators can see it.
        """
        self._exec_capacity = standing

    def _claim_policy(self) -> ByTask | ByQueue:
        enabled = {name: handler for name, handler in self._handlers.items() if handler.kind.limit}
        celery_tasks = frozenset(name for name, handler in enabled.items() if hasattr(handler.function, PREFORK))
        if self._consumer or (celery_tasks and self._slots.budget.kinds):
            uses_refills = suits_refills(self._options.served.queues, kinds=len(celery_tasks))
            return ByQueue(self._slots, celery_tasks, uses_refills=uses_refills, listens=self._target.listens)
        return ByTask(self._slots)

    def _facts(self) -> ServerFacts:
        cpu_bound_kinds = {
            name: handler.kind.urgent_priority for name, handler in self._handlers.items() if handler.kind.cpu_bound
        }
        concurrency = self._consumer.concurrency if self._consumer else self._slots.budget.size
        return ServerFacts(
            self._slots.cpus if cpu_bound_kinds else 0,
            self._slots.cpus_reserved,
            cpu_bound_kinds,
            None if self._exec_capacity is None else self._exec_capacity(),
            concurrency,
            tuple(sorted(self._slots.budget.kinds)),
            self._slots.lent_places,
            guest_kinds=self._store.served.guests or (),
            connections=self._connections_max(),
            exec_machines=self._options.exec_machines(),
        )

    def _connections_max(self) -> int:
        if self._target.pooler != "none":
            return 0
        jobs = threads_max(self._handlers, self._slots.kinds, self._slots.budget, cpus=self._slots.cpus)
        return (
            jobs + (self._consumer.threads if self._consumer else 0) + self._options.job_pool_size + OTHER_CONNECTIONS
        )

    async def _check_connections(self) -> None:
        allowed = await MonitorQueries(self._database).connections_allowed()
        if (needed := self._connections_max()) > allowed:
            log.warning(
                "the worker can need more connections than the database allows",
                needed=needed,
                allowed=allowed,
                advice=FEWER_CONNECTIONS,
            )

    async def _unclaimed(self, call: Call) -> int:
        """Returns how many unclaimed jobs are ahead of an exec call made by one of this worker's jobs."""
        kinds = [] if self._exec_capacity is None else kinds_of(call.service, self._exec_capacity())
        if not kinds or call.name is None:
            return 0
        try:
            return sum((await self._store.unclaimed(JobId(UUID(call.name)), kinds=kinds)).values())
        except RotaError, OSError:
            # The position in the exec server's queue alone is better than no position.
            return 0

    async def _through_pool[T](self, query: Callable[..., Coroutine[Any, Any, T]], *args: object) -> T:
        """Runs a query on the event loop that owns the pool, for a caller that may have a loop of its own."""
        if self._loop is None or not self._loop.is_running() or self._disconnected:
            raise DatabaseAway("The worker has stopped.")
        if asyncio.get_running_loop() is self._loop:
            return await query(*args)
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(query(*args), self._loop))

    def _in_background(self, work: Callable[[], Awaitable[None]]) -> None:
        """Starts a best-effort task on the worker's event loop, from any thread and without a job's variables."""
        Variables().run(self._call_on_loop, lambda: self._background.start(work()))

    def _look_again(self) -> None:
        """Makes the worker check for due jobs immediately. Call it from the event loop's thread."""
        self._claim_loop.notify_due()

    def _supervised(self, name: str, loop: Callable[[Backoff], Awaitable[None]]) -> Coroutine[None, None, None]:
        return supervised(name, loop, stopping=self._stopping, random=self._random)

    def _on_notification(self, message: str) -> None:
        if message == f"!{self.holder}":
            self._background.start(self._poll_loop.poll())
        elif announced := read_notification(message, holder=self.holder, kinds=self._handlers):
            kind, part = announced
            # A job that names its queue, as all of Celery's do, sends a notification even if its kind is muted.
            if kind not in (self._store.served.guests or ()) and kind not in self._policy.celery_tasks:
                self._muting_loop.notified(kind)
            self._claim_loop.handle(Notified([kind], part))
        elif message.startswith("?"):
            self._executor.idle_runs.notified(message[1:])
        elif self._consumer:
            self._consumer.notified(message)

    def _count_overlap(self, overlap_s: float) -> None:
        if self._recorder is not None:
            self._recorder.stats.overlap_s += overlap_s

    # Callbacks for the heartbeat thread, and shutdown

    def _call_on_loop(self, call: Callable[..., None], *args: object) -> None:
        with contextlib.suppress(RuntimeError):  # The loop has closed.
            if self._loop is not None:
                self._loop.call_soon_threadsafe(call, *args)

    def _on_cancelled(self, job_id: JobId) -> None:
        self._executor.record_cancel(job_id)
        self._call_on_loop(self._executor.cancel, job_id)

    def _final_writes(self, stuck: Lease) -> FinalWrites:
        self._slots.open = False  # No event can reach the planner from this thread.
        return self._pending.add_to_final_writes(self._executor.final_writes(stuck))

    def _on_final_writes(self, failed: list[Finish]) -> threading.Thread | None:
        kinds = [self._executor.kind_of(one.lease.job_id) or self._pending.kind_of(one.lease.job_id) for one in failed]
        if self._recorder is not None:
            self._recorder.failed_last(kinds)
        if not failed or sentry.SDK not in sys.modules:
            return None

        def report() -> None:
            for finish, kind in zip(failed, kinds, strict=True):
                self._pending.report_failure(finish, kind)
            sentry.flush(flush.AT_EXIT_S)

        # The stuck job may hold a lock that the SDK needs.
        reporting = threading.Thread(target=report, name="rota-reports", daemon=True)
        reporting.start()
        return reporting

    def _phase_s(self, longest_s: float, *, by_s: float) -> float:
        elapsed_s = 0.0 if self._stopped_at is None else lease_clock() - self._stopped_at
        return shutdown.wait_s(longest_s, by_s=by_s, grace_s=self._options.stop_grace_s, elapsed_s=elapsed_s)

    async def _drain(self, claim_task: asyncio.Task[None]) -> None:
        """Shuts down in three phases: stop claiming, wait for running jobs, then give back the rest without a try."""
        # A claim in flight may return jobs that must be given back. On a dead connection it may never return.
        await asyncio.wait({claim_task}, timeout=CLAIM_WAIT_S)
        with contextlib.suppress(RotaError, OSError):
            await asyncio.wait_for(self._claimer.disown(), DISOWN_WAIT_S)
        if len(self._executor):
            log.info(
                "worker stops: waiting for its jobs", jobs=len(self._executor), at_most_s=self._options.stop_grace_s
            )
        force = asyncio.create_task(self._force.wait())
        idle = asyncio.create_task(self._executor.wait_idle())
        grace_s = self._phase_s(self._options.stop_grace_s, by_s=0.0)
        await asyncio.wait({force, idle}, timeout=grace_s, return_when=asyncio.FIRST_COMPLETED)
        force.cancel()
        self._executor.give_back_all()
        cleanup_ends = lease_clock() + CANCEL_WAIT_S
        await asyncio.wait({idle}, timeout=self._phase_s(CANCEL_WAIT_S, by_s=shutdown.HANDLER_STOP_S))
        if self._executor.is_cleaning_up():
            await asyncio.wait({idle}, timeout=max(0.0, cleanup_ends - lease_clock()))
        if not self._options.ends_process:
            # The process lives on, so it keeps its leases until the threads end. The heartbeat thread enforces them.
            await idle
        idle.cancel()
        self._pending.flush()
        await self._completer.flush(timeout_s=self._phase_s(FLUSH_S, by_s=shutdown.WRITTEN_S))
        if len(self._executor):
            # These threads did not stop. Their jobs may start elsewhere after FENCE_WAIT_S, so the process must exit
            # before then, however long the rest of the shutdown takes.
            exit_timer = threading.Timer(FENCE_WAIT_S * FINAL_WRITES_SHARE, os._exit, (FENCE_EXIT,))
            exit_timer.daemon = True
            exit_timer.start()
            exit_hooks.finish_within(exit_timer.interval)
            self._leases.exit_by(lease_clock() + FENCE_WAIT_S * FINAL_WRITES_SHARE + EXIT_MARGIN_S)
            self._completer.add(self._executor.exit_writes())
            await self._completer.flush(timeout_s=FENCE_WAIT_S)


def _executor_type(handlers: Mapping[str, Handler], consumer: Consumer | None) -> Callable[..., Executor]:
    if consumer:
        return partial(ConsumerExecutor, consumer)
    return ChunkExecutor if any(handler.kind.chunking for handler in handlers.values()) else Executor
