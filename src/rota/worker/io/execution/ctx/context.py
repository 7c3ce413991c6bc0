"""The `ctx` argument of a handler. It validates the handler's calls and forwards them to a `host.Host`."""

import threading
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, contextmanager
from typing import Any, Final, Unpack

import msgspec

from rota.errors import EnqueueError, LeaseLost, StepError
from rota.interfaces.commands import Args, Call, Completed, Options, Run, Stdin, call_of
from rota.interfaces.machines import Attempt
from rota.interfaces.opening import enter_workspace, session_request
from rota.interfaces.sessions import Session, SessionOptions, SessionRequest, Target
from rota.interfaces.suspension import CallLeft, Leave, raise_left
from rota.interfaces.workspaces import WORKSPACE_JOB_TYPE, Workspace, WorkspaceOptions
from rota.io import tracing
from rota.io.logs.records import CURRENT_JOB
from rota.model.ids import JobId
from rota.queue.arguments.metadata import sent_metadata
from rota.queue.arguments.mistakes import Mistake
from rota.queue.job import ClaimedJob, NewJob
from rota.queue.new_job import (
    JobOptions,
    build_job,
    inheriting,
    payload_of,
    size_of,
    with_payload,
)
from rota.queue.outcomes import Yielded
from rota.queue.payloads.codec import cut_text, encode
from rota.queue.payloads.payload_type import PayloadType
from rota.queue.progress import Progress
from rota.steps.io.command_owners import RunOwners
from rota.steps.io.leaving import Leaving
from rota.steps.io.queue_calls import QueueCalls
from rota.steps.io.run import StepRun
from rota.steps.io.step_try import CurrentStep, step_should_stop
from rota.worker.handlers.handler import FORMER
from rota.worker.handlers.handler_types import KindFor, PayloadFor
from rota.worker.io.execution.ctx.batch_results import BatchResults
from rota.worker.io.execution.ctx.borrowed import BorrowedConnection
from rota.worker.io.execution.ctx.emitter import Emitter
from rota.worker.io.execution.ctx.finish_with import FinishWith
from rota.worker.io.execution.ctx.step_calls import StepCalls
from rota.worker.io.execution.host import Host
from rota.worker.io.execution.logs.command_log import CommandLog
from rota.worker.io.execution.logs.job_logger import JobLogger, job_logger
from rota.worker.io.hooks.enqueueing import enqueueing
from rota.worker.io.hooks.sending import sending
lazy from rota.app import App

NOT_IN_A_CHILD: Final = (
    "ctx.exec needs the worker's exec client, and a child process has none: use ctx.run_sync in a plain function, "
    "or `await ctx.run(…)` in an async task. A plain function with timeout_s runs in a child process."
)
NO_SESSIONS_IN_A_CHILD: Final = (
    "ctx.session is not available in a child process, and neither is ctx.workspace: "
    "use an async task without isolation='process'."
)
ONLY_IN_A_THREAD: Final = "ctx.run_sync is for plain functions. In an async task, use `await ctx.run(…)`."
EMIT_AFTER_FINISH: Final = "ctx.emit is called after ctx.finish_with, which has ended the job and its stream."
PROGRESS_USAGE: Final = (
    "ctx.progress takes a fraction from 0 to 1, and optionally a text. For 3 of 10, call progress(3 / 10) or "
    "progress(3 / 10, '3 of 10'). Pass other values by name: progress(rows=3)."
)

FOLLOW_UPS_BYTES_MAX: Final = 128 * 1024 * 1024
"""The limit for all follow-up jobs of a job. They fit into one statement, for which other completions wait."""
FOLLOW_UPS_MAX: Final = 10_000
"""The most follow-up jobs of one job. They are enqueued in its completion's transaction, which should be short."""
FACTS_BYTES_MAX: Final = 64 * 1024
"""The most JSON in one progress report. Each change writes all of it again."""
FRACTION_ROUNDING: Final = 1e-6
"""A fraction that is this little outside its range gets no warning: a sum of parts is seldom exactly 1."""
RERUNS_IN_RUN_MAX: Final = 20
"""How often a step may repeat its session without using a try in one run. The gateway limits only the runs."""


class OptionalAwait:
    """Returned by `ctx.progress` and similar methods. Their work is already done, so awaiting this is optional."""

    __slots__ = ()

    def __await__(self) -> Generator[None]:
        return
        yield


_DONE = OptionalAwait()
_CREATING: Final = threading.Lock()


class Context(StepCalls):
    """The context of a running job, usually named `ctx`. `rota.current()` returns it.

    It describes the job, and lets the task report progress, log, run steps and commands, and enqueue jobs.
    The worker creates one for each try (attempt). It works in async and in plain functions, and is the first argument
    of an `@app.job` function.

    Attributes:
        job: The claimed job, with `id`, `task`, `tenant`, `priority`, `tries`, `max_tries` and more.
        payload: The decoded payload, which is also the second argument of an `@app.job` function.
    """

    __slots__ = ("_calls", "_command_log", "_in_middleware", "_owners", "_session_tries", "payload")

    _in_middleware: bool

    def __init__(self, job: ClaimedJob, payload: Any, host: Host) -> None:
        # `host` is not keyword-only: calling a class with a keyword builds a dict, and this runs for every job.
        self.job = job
        self.payload = payload
        self._host = host

    @property
    def id(self) -> JobId:
        """The job's ID."""
        return self.job.id

    @property
    def app(self) -> App:
        """The `App` that runs the job. A blueprint's task can use it without importing it."""
        handler = self._host.handler
        app: App = handler.registry.app_of(handler.kind.name)
        return app

    @property
    def state(self) -> Mapping[str, Any]:
        """What the `@app.lifespan` hooks have yielded in this process, such as `ctx.state["http"]`. It is read-only."""
        return self._host.hooks.state

    @property
    def metadata(self) -> dict[str, Any]:
        """The values that an `@app.enqueue_middleware` has stored with the job, such as a request ID."""
        return sent_metadata(self.job.trace)

    @property
    def should_stop(self) -> bool:
        """Whether the job must stop, because it has timed out, lost its lease or was cancelled, or on a shutdown.

        An async task is cancelled automatically. A task in a thread or child process should check this regularly
        and return soon after it becomes true. From then on, a plain return value is not stored as the job's result.
        """
        return self._host.should_stop() or step_should_stop()

    @property
    def should_yield(self) -> bool:
        """Whether this job should free its slot for a waiting job with a higher priority.

        The worker updates this about once a second. Return `rota.Yield()` at a convenient point: the job returns to its
        old position in the queue, and no try is counted.
        """
        return self._host.yield_asked

    def yield_if_waiting(self) -> OptionalAwait:
        """Ends the task with `rota.Yield()` if `should_yield` is true. Awaiting the return value is optional."""
        if self._host.yield_asked:
            raise Yielded
        return _DONE

    def enqueue[PayloadT](
        self,
        kind: KindFor[PayloadT],
        payload: PayloadFor[PayloadT] = None,
        *,
        child: bool = False,
        **options: Unpack[JobOptions],
    ) -> OptionalAwait:
        """Enqueues a follow-up job in the same transaction as this job's success.

        Nothing is enqueued if this job fails, returns to the queue or loses its lease. To enqueue a job immediately,
        whatever happens to this one, use `app.enqueue`.

        Args:
            kind: A task, its name, or a job from a task's `new`.
            payload: The new job's input. It must be serializable as JSON.
            child: Makes the new job a child of this one, so that `app.cancel(…, children=True)` cancels it too.
            **options: The options of `App.enqueue`, except `conn`. The new job inherits this job's tenant, but not its
                metadata. If a job in `after` does not exist, this job fails.

        Returns:
            An object that may be awaited but need not be. The new job has no ID yet.

        Raises:
            PayloadError: The payload cannot be stored.
            EnqueueError: An argument is invalid, the tenant lives in another database, or this job would have over
                10,000 follow-up jobs, or over 128 MiB of them.
            StepError: It is called inside a step.
        """
        if self._host.steps is not None:
            self._host.steps.check_outside_step("enqueue")
        job = self._new_job(kind, payload, options, child=child)
        if len(self._host.follow_ups) >= FOLLOW_UPS_MAX:
            raise EnqueueError(
                f"Job {self.job.id} is followed by {FOLLOW_UPS_MAX:,} jobs, which is the limit. "
                "Use app.enqueue_many, or let a follow-up job enqueue the rest."
            )
        if self._host.follow_ups and self._host.follow_ups_size + size_of([job]) > FOLLOW_UPS_BYTES_MAX:
            raise EnqueueError(
                f"The jobs that follow job {self.job.id} would have over 128 MiB of payloads, which is the limit. "
                "Use app.enqueue_many, or let a follow-up job enqueue the rest."
            )
        with sending(self._host.hooks.enqueue_middleware, [job], self._host.handler.registry) as current:
            self._host.add_follow_up(self._in_same_database(current.jobs[0]))
        return _DONE

    def _has_several_jobs(self) -> bool:
        """Returns whether this is a chunk task's call with more than one item."""
        return False

    def _is_in_task(self) -> bool:
        """Returns False in the worker's middleware, which runs once for each run, and in a task without a job."""
        return self.job.id.int != 0 and not getattr(self, "_in_middleware", False)

    def _queue_calls(self) -> QueueCalls:
        """Returns the calls that this run has made to the queue outside its steps."""
        with _CREATING:
            if not hasattr(self, "_calls"):
                self._calls = QueueCalls(self.job.lease)
        return self._calls

    def _start_steps(self) -> StepRun:
        run = super()._start_steps()
        run.queue_calls = getattr(self, "_calls", None)
        return run

    def _new_job(self, kind: Any, payload: Any, options: JobOptions, *, child: bool) -> NewJob:
        if child and options.get("parent") is not None:
            raise EnqueueError("A child of this job cannot have another parent: leave out parent.")
        target = self._host.handler.registry.resolve(kind, any_app=True)
        job = inheriting(build_job(target, payload, tracing.current(), **options), self.job)
        return msgspec.structs.replace(job, parent_id=self.job.id) if child else job

    @contextmanager
    def _adding_child(self, kind: Any, payload: Any, options: JobOptions) -> Iterator[NewJob]:
        for option in options.keys() - JobOptions.__optional_keys__:
            raise EnqueueError(f"There is no option {option!r}. The arguments of a task go into its new(…).")
        job = self._new_job(kind, payload, options, child=True)
        if job.priority == 0 and "priority" not in options:
            job = msgspec.structs.replace(job, priority=self.job.priority)
        with sending(self._host.hooks.enqueue_middleware, [job], self._host.handler.registry) as current:
            yield self._in_same_database(current.jobs[0])

    def _encode_own_payload(self, payload: Any) -> str:
        """Returns the JSON text of the payload of `rota.Again`, as the enqueue middleware leaves it."""
        handler = self._host.handler
        if isinstance(payload, NewJob):
            raise EnqueueError("rota.Again takes a payload, not a job. For a task, pass a dict of its arguments.")
        declared = handler.kind.payload_type
        payload_type = declared if isinstance(declared, PayloadType) else PayloadType(declared)
        received = self._host.payload_text
        text = payload_type.encode(payload) if received is None else payload_type.encode_again(payload, received)
        if middleware := self._host.hooks.enqueue_middleware:
            job = NewJob(self.job.kind, tenant=self.job.tenant, priority=self.job.priority, trace=self.job.trace)
            with enqueueing(middleware, [with_payload(job, text)], handler.registry) as current:
                if current.jobs[0].kind != job.kind:
                    raise EnqueueError("An enqueue middleware cannot change the task of a job that runs again.")
                text = payload_of(current.jobs[0])
        if (former := getattr(handler.function, FORMER, None)) is not None:
            text = former.next_payload(self.job.kind, text)
        # A payload that the handler cannot read would replace the job's state for good.
        handler.decode(text)
        return text

    def _in_same_database(self, job: NewJob) -> NewJob:
        # The job's own tenant always passes, so that its chains of jobs can finish while it moves to another database.
        if job.tenant is not None and job.tenant != self.job.tenant:
            self._host.handler.registry.check_tenant(job.tenant)
        return job

    def batch_results(self) -> BatchResults:
        """In the follow-up of a batch, reads the state and the result or error of the batch's jobs.

        In an async task, `await ctx.batch_results()` returns a list, and `async for` reads a page at a time. In a
        plain function, use `for` or `list(ctx.batch_results())`. Each page briefly takes a connection of the job pool.

        Returns:
            A `BatchResult` for each job, in the order in which the jobs were added. The errors below are raised when
            the results are read.

        Raises:
            BatchNotFound: This job is not the follow-up of a batch, or some of the batch's jobs have been deleted.
            PoolTimeout: As for `connection`.
        """
        return BatchResults(self._host, self.job.id)

    def connection(self) -> BorrowedConnection:
        """Lends a database connection from the worker's job pool: `async with ctx.connection() as conn`.

        `conn` is an asyncpg connection. In a plain function, `with ctx.connection() as conn` provides a
        `BlockingConnection`, which has the same query methods. `app.enqueue` and `ctx.finish_with` accept both.

        A statement may run for 30 seconds and wait 5 seconds for a lock, and a transaction may be idle for 60 seconds.
        The connection is reset at the end of the block. If PostgreSQL is at its connection limit, the job waits.
        See docs/guide/delivery-guarantees.md.

        Returns:
            A context manager for `async with` or `with`. The errors below are raised on entering or leaving its block.

        Raises:
            PoolTimeout: All `job_pool_size` connections stayed in use for 5 seconds.
            DatabaseError: The database is unavailable, or the block ended inside a transaction, which is rolled back.
        """
        return BorrowedConnection(self._host, self.job.id)

    def finish_with(self, conn: Any, *, result: Any = None) -> FinishWith:
        """Writes this job's success in your own transaction, so that it commits together with your data.

        `async with ctx.finish_with(conn): …` writes the success at the end of the block. `await ctx.finish_with(conn)`
        writes it immediately, and you commit. In a plain function, use `with ctx.finish_with(conn): …` or
        `ctx.finish_with(conn).write()`.

        Jobs from `ctx.enqueue` are added in the same transaction. After the commit the worker writes nothing more, and
        ignores the task's return value. Commit soon, because the lease is not renewed after the write.

        Args:
            conn: A connection of a type that `app.enqueue` accepts, to the database that has Rota's schema.
            result: The job's result.

        Returns:
            An object to use with `async with`, `with`, `await` or `.write()`. Its `result` can be set inside the block.
            The errors below are raised when it writes.

        Raises:
            LeaseLost: The lease is lost or the job was cancelled.
            PayloadError: The result cannot be stored.
            EnqueueError: The connection does not support transactions.
        """
        if self._host.steps is not None:
            self._host.steps.check_outside_step("finish_with")
        return FinishWith(conn, lease=self.job.lease, host=self._host, result=result)

    @property
    def log(self) -> JobLogger:
        """A structured logger that adds the job's ID, task and lease epoch: `ctx.log.info("stored", bytes=7)`.

        Records go to the application's logs. The first thousand records of a run at level `info` or above are also
        stored with the job, and `rota jobs show ID --logs` displays them. With steps, a replay does not repeat the
        records of earlier runs.
        """
        return job_logger(self.job, keep=self._host.store_log, get_steps=self._steps_if_any)

    def progress(self, fraction: float | None = None, text: str | None = None, **facts: Any) -> OptionalAwait:
        """Reports progress, which keeps the job's lease alive (a heartbeat).

        Call it after each piece of work; it does not wait for the database. The worker stores the latest values about
        once a second, and when the try ends. A job that reports no progress for too long is stopped as stalled: see
        docs/guide/timeouts-and-cancellation.md.

        Args:
            fraction: How much of the work is done, from 0 to 1. A number outside that range is stored as 0 or 1, with
                a warning.
            text: A short description of the current state. Long text is truncated.
            **facts: Any other JSON values to store with the job, such as a position to resume from after a crash.

        Returns:
            An object that may be awaited but need not be.

        Raises:
            LeaseLost: The job must stop.
            PayloadError: The facts cannot be stored as JSON, or exceed 64 KiB.
            TypeError: `fraction` is not a number, or `text` is not a string.
        """
        progress: dict[str, Any] | None = None
        if fraction is not None or text is not None or facts:
            # Copy the values: they are written later, and the handler may change its objects in the meantime.
            progress = msgspec.json.decode(encode(facts, what="progress", bytes_max=FACTS_BYTES_MAX)) if facts else {}
            try:
                if fraction is not None:
                    fraction = float(fraction)
                    progress["fraction"] = min(1.0, max(0.0, fraction))
                if text is not None:
                    progress["text"] = cut_text(text, bytes_max=2000)
            except AttributeError, TypeError, ValueError:
                raise TypeError(PROGRESS_USAGE) from None
            if fraction is not None and not -FRACTION_ROUNDING <= fraction <= 1 + FRACTION_ROUNDING:
                self._host.warn(self.job, Mistake.PROGRESS_RANGE, PROGRESS_USAGE, None)
            steps = self._host.steps
            progress = Progress(progress, 0) if steps is None else steps.place_progress(progress)
            self._host.last_progress = progress
        if step_should_stop() or self._host.should_stop() or not self._host.progressed(progress):
            raise LeaseLost(f"Job {self.job.id} must stop: it has lost its lease or was cancelled.")
        return _DONE

    def emit(self, value: Any) -> OptionalAwait:
        """Appends a value to the job's stream, which callers read with `app.stream`. It also reports progress.

        It does not wait for the database. The value is stored at once in the background, and always before a later
        step, suspension or completion of the job. A replay does not repeat the values that were emitted between steps.
        See docs/guide/messages.md.

        Args:
            value: Any value that can be stored as JSON, of up to 1 MiB.

        Returns:
            An object that may be awaited but need not be.

        Raises:
            LeaseLost: The job must stop.
            PayloadError: The value cannot be stored.
            StepError: The stream is full, or `finish_with` has ended the job. The job fails without a retry.
        """
        host = self._host
        if not host.runs(self.job.id):
            return _DONE
        if host.written is not None:
            raise StepError(EMIT_AFTER_FINISH)
        if host.should_stop():
            raise LeaseLost(f"Job {self.job.id} must stop: it has lost its lease or was cancelled.")
        if host.emitter is None:
            with _CREATING:
                host.emitter = host.emitter or Emitter(host.store_item, tries=self.job.tries)
        host.emitter.emit(value, host.steps, is_branch=CURRENT_JOB.get() is not None)
        return _DONE

    # Commands on exec servers

    def exec(
        self, service: str, args: Args = (), *, stdin: Stdin | None = None, **options: Unpack[Options]
    ) -> AbstractAsyncContextManager[Run]:
        """Runs a declared command on an exec server, and streams its output. For async tasks.

        The command's output and progress keep the job's lease alive, and so does the bounded wait for a slot. If the
        job is stopped, so is the command. The timeout of the job or step pauses while the call waits for a slot. The
        errors below are raised inside the `async with` block.

        If the exec server fails, the call goes to another one, or the task ends as for a suspension and runs again
        without using a try. The task gets such an error only when it is final.

        Args:
            service: The name of a service (command) that the exec server declares.
            args: The values for the service's command template, by name or as a list.
            stdin: The command's input: bytes, a `Path`, an open binary file, or an iterable of chunks.
            **options: The keys of `Options`, such as `env`, `timeout_s`, and the service's files as `inputs` and
                `outputs`.

        Returns:
            A context manager. `async with ctx.exec(…) as run` provides `run.stdout`, `run.position()`, `run.cancel()`
            and `run.receipt`.

        Raises:
            NoSlot: No slot became free within `wait_s`. If the task does not catch this, the job is requeued for a
                minute and no try is counted, unless its own commands held every slot.
            ExecFailed: The command failed.
            ExecLost: The connection to the exec server was lost, and the command is not repeated.
            ExecRefused: The call is invalid. If the task does not catch this, the job fails without a retry.
            ExecStopped: The exec server is shutting down or full, and the task has `at_most_once`.
            SettingsError: No exec server is configured, or the task runs in a child process.
        """
        return self._host.commands().exec(self._call(service, args, stdin, options, self._leave_of_caller()))

    async def run(
        self, service: str, args: Args = (), *, input: Stdin | None = None, **options: Unpack[Options]
    ) -> Completed:
        """Runs a command on an exec server and collects its output: `(await ctx.run("ocr", input=page)).output`.

        Use it when the output is small. It raises the same errors as `exec`.

        Args:
            service: The name of a service that the exec server declares.
            args: The values for the service's command template, by name or as a list.
            input: The command's input, like `stdin` of `exec`.
            **options: As for `exec`.

        Returns:
            The command's `output` and `receipt`.
        """
        leaving = self._leaving(self._step_of_caller())
        call = self._call(service, args, input, options, None if leaving is None else raise_left)
        try:
            return await self._host.run_async(call)
        except CallLeft as left:
            assert leaving is not None, "only a call that may leave raises this"
            await leaving.leave(str(left), left.after_s)

    def run_sync(
        self, service: str, args: Args = (), *, input: Stdin | None = None, **options: Unpack[Options]
    ) -> Completed:
        """The blocking form of `run`, for tasks in threads and child processes.

        It takes the same arguments and raises the same errors. In a child process, the worker makes the call on the
        task's behalf, so an input other than a `Path` is copied to the worker and is limited to 32 MiB.

        Returns:
            The command's `output` and `receipt`.

        Raises:
            LeaseLost: The job must stop.
            SettingsError: The task is async.
        """
        leaving = self._leaving(self._step_of_caller())
        call = self._call(service, args, input, options, None if leaving is None else raise_left)
        try:
            return self._host.run_call(call)
        except CallLeft as left:
            assert leaving is not None, "only a call that may leave raises this"
            leaving.leave_blocking(str(left), left.after_s)

    # Sessions on runners

    def session(
        self,
        job_type: str,
        *,
        target: Target | None = None,
        tenant: str | None = None,
        **options: Unpack[SessionOptions],
    ) -> AbstractAsyncContextManager[Session]:
        """Opens a session on a runner: `async with ctx.session("video.compile") as s`. For async tasks.

        The session belongs to this try, and ends when the try ends for any reason. A job has one open session at a
        time; a second one waits for the first to end. Waiting, ops (the steps of a session) and their progress keep the
        job's lease alive. The timeout of the job or step pauses while the call waits for a runner. The errors below are
        raised on entering the block.

        Args:
            job_type: The type of work, such as `video.compile` or `video.analyze.extract`.
            target: `CloudPool` for the shared runners, or `OrgRunner` for the tenant's own machines. The default is the
                pool, unless the app has a `compute_policy`: then the tenant's preference decides.
            tenant: The tenant that the work is for. It defaults to the job's tenant, and on the pool then to `default`.
            **options: The keys of `SessionOptions`, such as `priority`, `wait_s` and `timeout_s`.

        Returns:
            A context manager that provides the session, with methods such as `stage`.

        Raises:
            NoRunner: No runner took the session within `wait_s`. If the task does not catch this, the job is
                requeued for a minute and no try is counted.
            ComputeNotAllowed: The tenant's policy does not allow the session.
            GatewayAbsent: No gateway is configured, or its internal API is disabled.
            GatewayAway: The gateway is unavailable.
            SessionLost: The session ended before it could be used.
            SettingsError: The task runs in a child process, or a setting is invalid.
        """
        request = self._session_request(job_type, target, tenant, options)
        return self._host.sessions().session(request)

    def workspace(
        self,
        *,
        project: str | None = None,
        template: str = "canvas",
        template_version: str | None = None,
        target: Target | None = None,
        tenant: str | None = None,
        **options: Unpack[WorkspaceOptions],
    ) -> AbstractAsyncContextManager[Workspace]:
        """Opens the job's workspace, a project in a container on a runner: `async with ctx.workspace() as ws`.

        Changes by the task and its commands are journaled until the job ends. They are restored if the runner is
        lost, and in later blocks. A later run finds the task's own changes, and those of the commands of finished
        steps. A workspace counts as the job's one open session, and entering the block raises the errors of `session`.
        For async tasks.

        Args:
            project: The project that stores the journal. It defaults to that of `prefix`, or else to the tenant.
            template: The name of the project template in the runtime image.
            template_version: The version that the template must have. By default, any version is accepted.
            target: As for `session`.
            tenant: As for `session`.
            **options: The keys of `WorkspaceOptions`, such as `wait_s`, `timeout_s` and `on_progress`.

        Returns:
            A context manager that provides the workspace, with methods such as `write`, `exec` and `render`.
        """
        request = self._session_request(WORKSPACE_JOB_TYPE, target, tenant, options)
        if not hasattr(self, "_owners"):
            self._owners = RunOwners(self.job.lease.epoch, lambda: self._host.steps, self._start_steps)
        return enter_workspace(
            self._host.sessions(),
            request,
            project=project,
            template=template,
            template_version=template_version,
            keep_journal=True,
            owners=self._owners,
        )

    def _session_request(
        self, job_type: str, target: Target | None, tenant: str | None, options: Mapping[str, Any]
    ) -> SessionRequest:
        host, job = self._host, self.job
        # All steps of a job share its workspace.
        step = None if host.steps is None or job_type == WORKSPACE_JOB_TYPE else host.steps.current
        defaults: dict[str, Any] = {"priority": job.priority, "work": "job" if step is None else step.key}
        if not hasattr(self, "_command_log"):  # Not in `__init__`, which runs for every job.
            self._command_log = CommandLog(host.store_log)
        defaults["step_name"] = lambda: host.steps.current.name if host.steps and host.steps.current else None
        defaults["_last_try"] = self._attempt().is_last
        repeats = 0 if step is None else self._repeats_in_run(step)
        leaving = self._leaving(step) if repeats < RERUNS_IN_RUN_MAX and self._may_rerun() else None
        defaults["_leave"] = None if leaving is None else leaving.leave
        if step is None:
            defaults["_inner_step"] = self._running_step
        # A repeated step numbers its sessions afresh, as it would in a new run, so that they are the same work.
        iteration = f"{job.lease.epoch}.{repeats}" if repeats else str(job.lease.epoch)
        defaults["log_output"] = self._command_log.add
        defaults["log_wait"] = lambda reason: self.log.warning("session waits for a runner", reason=reason)
        defaults["log_short_sound"] = lambda reason: host.warn(job, Mistake.SHORT_SOUND, reason, None)
        return session_request(
            job_type,
            target,
            job.tenant if tenant is None else tenant,
            execution_id=str(job.id),
            iteration=iteration,
            moved=lambda: _ignore(host.progressed(None)),
            **{**defaults, **options, **host.session_fields()},
        )

    def _call(self, service: str, args: Args, stdin: Stdin | None, options: Options, leave: Leave | None) -> Call:
        host = self._host
        merged: Options = {"priority": self.job.priority, **options}
        if merged.get("tenant") is None:
            merged["tenant"] = self.job.tenant
        step = None if host.steps is None else host.steps.current

        def is_overdue() -> bool:
            return host.is_overdue() or (step is not None and step._is_overdue())

        return call_of(
            service,
            args,
            stdin,
            name=str(self.job.id),
            moved=lambda: _ignore(host.progressed(None)),
            _attempt=self._attempt(),
            _leave=leave,
            _is_overdue=is_overdue,
            **merged,
        )

    def _step_of_caller(self) -> CurrentStep | None:
        return None if self._host.steps is None else self._host.steps.current

    def _running_step(self) -> Callable[[], bool] | None:
        """See `SessionRequest._inner_step`. A task may outlive the step that has started it."""
        step = self._step_of_caller()
        return None if step is None or step._has_ended() else step._has_ended

    def _leave_of_caller(self) -> Leave | None:
        leaving = self._leaving(self._step_of_caller())
        return None if leaving is None else leaving.leave

    def _leaving(self, step: CurrentStep | None) -> Leaving | None:
        """Returns how a call leaves its step or job, or None if that cannot run again."""
        host = self._host
        if not self._is_in_task() or host.handler.kind.at_most_once or host.written is not None:
            return None
        return Leaving(self._start_steps, step)

    def _repeats_in_run(self, step: CurrentStep) -> int:
        """Returns how many earlier tries of a step have opened a session in this run of the job."""
        if not hasattr(self, "_session_tries"):
            self._session_tries: dict[str, tuple[CurrentStep, int]] = {}
        latest, repeats = self._session_tries.get(step.key, (step, 0))
        if latest is not step:
            repeats += 1
        self._session_tries[step.key] = step, repeats
        return repeats

    def _may_rerun(self) -> bool:
        """Returns whether the job, and the running step if there is one, may run again after a failure."""
        step = None if self._host.steps is None else self._host.steps.current
        return self.job.max_tries > 1 and (step is None or step._max_tries != 1)

    def _attempt(self) -> Attempt:
        job, step = self.job, None if self._host.steps is None else self._host.steps.current
        tries, max_tries = (
            (job.tries, job.max_tries) if step is None else (step.tries, step._max_tries or job.max_tries)
        )
        is_retry, may_repeat = max(tries, job.tries) > 1, not self._host.handler.kind.at_most_once
        return Attempt(
            job.lease.epoch,
            is_retry=is_retry,
            is_last=tries >= max_tries,
            may_repeat=may_repeat,
            may_retry=may_repeat and min(max_tries, job.max_tries) > 1,
            owner=self._owner(),
        )

    def _owner(self) -> tuple[str, ...]:
        """Identifies this run, and the run of the caller's step if there is one."""
        run = str(self.job.id), str(self.job.lease.epoch)
        step = None if self._host.steps is None else self._host.steps.current
        return run if step is None else (*run, step.name, str(step._serial))


def _ignore(_kept: bool) -> None:
    """Discards the result of `progressed`. A job that has lost its lease is stopped by other means."""
