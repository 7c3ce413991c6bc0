"""The methods of `ctx` for durable steps. They forward their arguments to the `StepRun` of the host."""

# Jedi cannot parse a star in an annotation, and would complete none of these methods.
# ruff: noqa: UP044

import threading
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextlib import AbstractContextManager, suppress
from datetime import datetime
from functools import partial
from typing import Any, Final, Literal, TypeForm, Unpack, cast, overload
from uuid import UUID

from rota.errors import JobCancelled, JobFailed, LeaseLost, StepError
from rota.formats.durations import Duration
from rota.queue.job import ClaimedJob, Enqueued, NewJob
from rota.queue.new_job import JobOptions
from rota.steps.arguments import not_a_function
from rota.steps.io.first import check_branches, race
from rota.steps.io.run import StepRun
from rota.steps.io.step_try import CurrentStep, StepCall, run_on_new_loop
from rota.worker.handlers.handler_types import KindFor, PayloadFor
from rota.worker.io.execution.ctx.step_options import StepOptions, unknown_option
from rota.worker.io.execution.host import Host
from rota.worker.io.hooks.calls import run_without_loop
lazy from rota.worker.handlers.markers import Dependency
lazy from rota.worker.io.execution.uninjected import uninjected_parameter

Jobs = Iterable[Enqueued[Any] | UUID | str]

_CREATING: Final = threading.Lock()


class StepCalls:
    """The base class of `Context` that holds the calls for steps."""

    __slots__ = ("_host", "job")

    job: ClaimedJob
    _host: Host

    @overload
    def step[*Ts, T](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Awaitable[T]],
        /,
        *args: Unpack[Ts],
        type: None = None,
        **options: Unpack[StepOptions],
    ) -> Coroutine[Any, Any, T]: ...
    @overload
    def step[*Ts, T](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], T],
        /,
        *args: Unpack[Ts],
        type: None = None,
        **options: Unpack[StepOptions],
    ) -> Coroutine[Any, Any, T]: ...
    @overload
    def step[*Ts, T](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Any],
        /,
        *args: Unpack[Ts],
        type: TypeForm[T],
        **options: Unpack[StepOptions],
    ) -> Coroutine[Any, Any, T]: ...
    @overload
    def step[*Ts](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Any],
        /,
        *args: Unpack[Ts],
        type: Any,
        **options: Unpack[StepOptions],
    ) -> Coroutine[Any, Any, Any]: ...
    def step[*Ts](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Any],
        /,
        *args: Unpack[Ts],
        type: Any = None,
        **options: Unpack[StepOptions],
    ) -> Any:
        """Calls a function once and stores its result: `paid = await ctx.step("charge", charge, card)`.

        When the task runs again, after a crash, a retry or a wait, the step returns the stored result and does not
        call the function. Every run gets the result as decoded from JSON, by the function's return annotation. The
        function can still run twice, if the process dies before the result is stored: pass `ctx.current_step.key` to
        other services as an idempotency key. Each step counts as progress, which keeps the job's lease alive.

        If the function raises, the job is suspended for the backoff, and the step is tried again. That counts as a try
        of the step and not of the job. `rota.Fail` and `rota.Retry` in the function apply to the step, and
        `rota.Snooze` suspends the job as a sleep does, unless `raises` names it.

        In a plain function, this call and `sleep`, `wait`, `spawn` and `join` block, and take no `await`. See
        docs/guide/steps.md.

        Args:
            name: Identifies the step within its job, in 1 to 200 characters. A run may use each name once.
            function: A coroutine function or a plain function. For an async task, a plain one runs in a thread,
                where it must report progress and check `should_stop` if it runs for long.
            *args: Its arguments. For keyword arguments, use `functools.partial`.
            type: The type of the result, instead of the return annotation. Without either, nothing is converted.
            **options: The keys of `StepOptions`, such as `max_tries`, `timeout_s` and `conn`.

        Returns:
            The function's result, which may have up to 1 MiB of JSON.

        Raises:
            StepFailed: The step's last try has failed. If the task does not catch this, the job fails.
            StepError: The name is in use, an argument is invalid, or the result cannot be stored or does not fit its
                type. The job fails without a retry.
            LeaseLost: The job must stop.
        """
        if not callable(function):
            raise not_a_function(name, function)
        if Dependency.is_used and (parameter := uninjected_parameter(function, args)) is not None:
            raise StepError(
                f"Step {name!r} has rota.Depends on parameter {parameter!r}, which only a task gets. Declare the "
                "dependency on the task, and pass its value to the step."
            )
        for option in options:
            if option not in StepOptions.__optional_keys__:
                raise unknown_option(name, option)
        run = self._host.steps or self._start_steps()
        call = StepCall(run.claim(name), function, args, type=type, **options)
        if not self._host.awaits_steps():
            return run_without_loop(run.step(call, blocking=True))
        work = run.branches.unstarted[call.name] = run.step(call, blocking=False)
        return work

    def sleep(self, name: str, duration: Duration | datetime) -> Coroutine[Any, Any, None]:
        """Suspends the job for a time: `await ctx.sleep("cool-off", 3600)`.

        A suspended job holds no slot, counts no try and survives restarts. The run ends with `rota.Suspended`, so
        `finally` blocks run and `with` blocks end. Later, the task runs again from its first line, and its finished
        steps return their stored results.

        In `asyncio.gather` or a `TaskGroup`, the job is suspended once its code has nothing else to do, and is
        resumed when the first of its waiting calls can continue.

        Args:
            name: The step's name.
            duration: Seconds, a `timedelta`, or a `datetime` with a time zone. The first run fixes the end.

        Raises:
            StepError: The name is in use, or the duration is invalid.
        """
        return self._call_step(name, lambda run, name, blocking: run.sleep(name, duration, blocking=blocking))

    @overload
    def wait[T](
        self, name: str, *, timeout_s: None = None, type: TypeForm[T], default: Any = None
    ) -> Coroutine[Any, Any, T]: ...
    @overload
    def wait[T](self, name: str, *, timeout_s: Duration | None, type: TypeForm[T]) -> Coroutine[Any, Any, T | None]: ...
    @overload
    def wait[T, DefaultT](
        self, name: str, *, timeout_s: Duration | None, type: TypeForm[T], default: DefaultT
    ) -> Coroutine[Any, Any, T | DefaultT]: ...
    @overload
    def wait(
        self, name: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None
    ) -> Coroutine[Any, Any, Any]: ...
    def wait(self, name: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None) -> Any:
        """Suspends the job until it gets a signal from `app.signal`: `ok = await ctx.wait("approval")`.

        A signal that was sent earlier is returned at once. The job is suspended as by `sleep`.

        Args:
            name: The name of the signal, which is also the step's name.
            timeout_s: How long to wait, counted from the first run that gets here. None waits forever.
            type: The type of the signal's value. By default, it arrives as it was sent. A signal that does not fit is
                rejected, and the call keeps waiting for another.
            default: What to return after the timeout.

        Returns:
            The signal's value, or `default`. Every later run gets the same.

        Raises:
            StepError: The name is in use, an argument is invalid, or a value that an earlier run has received does not
                fit `type`.
        """
        return self._call_step(
            name, lambda run, name, blocking: run.wait(name, timeout_s, type, default, blocking=blocking)
        )

    @overload
    def receive[T](
        self, name: str, topic: str, *, timeout_s: None = None, type: TypeForm[T], default: Any = None
    ) -> Coroutine[Any, Any, T]: ...
    @overload
    def receive[T](
        self, name: str, topic: str, *, timeout_s: Duration | None, type: TypeForm[T]
    ) -> Coroutine[Any, Any, T | None]: ...
    @overload
    def receive[T, DefaultT](
        self, name: str, topic: str, *, timeout_s: Duration | None, type: TypeForm[T], default: DefaultT
    ) -> Coroutine[Any, Any, T | DefaultT]: ...
    @overload
    def receive(
        self, name: str, topic: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None
    ) -> Coroutine[Any, Any, Any]: ...
    def receive(
        self, name: str, topic: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None
    ) -> Any:
        """Returns the oldest unread message from `app.send`: `text = await ctx.receive(f"turn-{n}", "chat")`.

        If there is none, the job is suspended as by `sleep`. Each message is received once. See docs/guide/messages.md.

        Args:
            name: The step's name.
            topic: The name under which the messages are sent.
            timeout_s: How long to wait, counted from the first run that gets here. None waits forever.
            type: The type of the message's value. By default, it arrives as sent. A message that does not fit is
                rejected, and the call keeps waiting.
            default: What to return after the timeout.

        Returns:
            The message's value, or `default`. Every later run gets the same.

        Raises:
            StepError: The name is in use, an argument is invalid, or a value that an earlier run has received does not
                fit `type`.
        """
        return self._call_step(
            name, lambda run, name, blocking: run.receive(name, topic, timeout_s, type, default, blocking=blocking)
        )

    @overload
    def spawn[T](
        self, name: str, kind: NewJob[T], payload: None = None, **options: Unpack[JobOptions]
    ) -> Coroutine[Any, Any, Enqueued[T]]: ...
    @overload
    def spawn[PayloadT](
        self, name: str, kind: KindFor[PayloadT], payload: PayloadFor[PayloadT] = None, **options: Unpack[JobOptions]
    ) -> Coroutine[Any, Any, Enqueued]: ...
    def spawn[PayloadT](
        self, name: str, kind: KindFor[PayloadT], payload: PayloadFor[PayloadT] = None, **options: Unpack[JobOptions]
    ) -> Coroutine[Any, Any, Enqueued]:
        """Enqueues a child job once: `child = await ctx.spawn("part-1", render, part)`.

        The child may start at once. A later run gets the same child, and `app.cancel(…, children=True)` cancels it with
        this job.

        Args:
            name: The step's name.
            kind: A task, its name, or a job from a task's `new`.
            payload: The child's input.
            **options: The options of `enqueue`, except `parent`. The priority and the tenant default to this job's.

        Returns:
            The child, to pass to `join`. With `dedupe`, it may be an existing job, and `created` is then false.

        Raises:
            StepError: The name is in use, or the child cannot be enqueued.
        """
        adding = self._adding_child(kind, payload, options)
        return self._call_step(name, lambda run, name, blocking: run.spawn(name, kind, adding, blocking=blocking))

    @overload
    def join[T](
        self,
        name: str,
        jobs: Iterable[Enqueued[T]],
        *,
        check: Literal[True] | None = None,
        timeout_s: Duration | None = None,
        type: None = None,
    ) -> Coroutine[Any, Any, list[T]]: ...
    @overload
    def join[T](
        self,
        name: str,
        jobs: Iterable[Enqueued[T]],
        *,
        check: bool | None,
        timeout_s: Duration | None = None,
        type: None = None,
    ) -> Coroutine[Any, Any, list[T | JobFailed | JobCancelled]]: ...
    @overload
    def join[T](
        self,
        name: str,
        jobs: Jobs,
        *,
        check: Literal[True] | None = None,
        timeout_s: Duration | None = None,
        type: TypeForm[T],
    ) -> Coroutine[Any, Any, list[T]]: ...
    @overload
    def join[T](
        self, name: str, jobs: Jobs, *, check: bool | None, timeout_s: Duration | None = None, type: TypeForm[T]
    ) -> Coroutine[Any, Any, list[T | JobFailed | JobCancelled]]: ...
    @overload
    def join(
        self, name: str, jobs: Jobs, *, check: bool | None = None, timeout_s: Duration | None = None, type: Any = None
    ) -> Coroutine[Any, Any, list[Any]]: ...
    def join(
        self, name: str, jobs: Jobs, *, check: bool | None = None, timeout_s: Duration | None = None, type: Any = None
    ) -> Coroutine[Any, Any, list[Any]]:
        """Suspends the job until other jobs have ended: `films = await ctx.join("parts", children)`.

        The job is suspended as by `sleep`, so it holds no slot that its children need.

        Args:
            name: The step's name.
            jobs: Results of `spawn` or of an enqueue, or the ids of any jobs. Every run must pass the same.
            check: Whether to raise if a job did not succeed. A new join does so by default, and a replay does what
                the first run did. With False, a `JobFailed` or `JobCancelled` takes the place of that job's result.
            timeout_s: How long to wait, counted from the first run that gets here. The jobs keep running afterwards.
            type: The type of each result. The default is the return type of an `@app.task`, or of an `@app.job` that
                was passed to `spawn`, if the result fits it. Other results arrive as they were returned.

        Returns:
            The results, in the order of `jobs`. Every later run gets the same list.

        Raises:
            JobEnded: All jobs have ended, and this is the error of the first that failed, expired or was cancelled. If
                the task does not catch it, the job fails without a retry.
            TimeoutError: The jobs did not end within `timeout_s`. Every later run gets the same.
            StepError: The name is in use, a job does not exist, or a result does not fit `type`.
        """

        def start(run: StepRun, name: str, blocking: bool) -> Coroutine[Any, Any, list[Any]]:
            if timeout_s is None:
                return run.join(name, jobs, type, check=check, blocking=blocking)
            return run.join_within(name, jobs, type, timeout_s, check=check, blocking=blocking)

        return self._call_step(name, start)

    def first(self, /, **branches: Awaitable[Any] | Callable[[], Any]) -> Coroutine[Any, Any, tuple[str, Any]]:
        """Races step calls: `winner, value = await ctx.first(paid=ctx.wait("paid"), late=ctx.sleep("due", 60))`.

        Every run gets the same winner. The other calls are abandoned: a running step is cancelled, and none of them
        runs again. Child jobs keep running. A wait that has lost refuses its signal, as after its timeout.

        Args:
            **branches: Step calls without `await`, or coroutines that make several. In a plain function, pass functions
                that return a call, such as `lambda: ctx.wait("paid")`.

        Returns:
            The keyword of the branch that ended first, and its result. If that branch raised, so does this call.

        Raises:
            StepError: There is no branch, or one is neither a call nor a function that returns one.
        """
        check_branches(branches)
        work = race(branches, self._name_of)
        return work if self._host.awaits_steps() else cast(Any, run_on_new_loop(work))

    def _name_of(self, work: object) -> str | None:
        """Returns the name of a step call that has not been awaited yet."""
        calls = {} if self._host.steps is None else self._host.steps.branches.unstarted.copy()
        return next((name for name, call in calls.items() if call is work), None)

    def patched(self, name: str) -> Coroutine[Any, Any, bool]:
        """Marks a change of the code: `if await ctx.patched("fraud-check"): …`.

        Args:
            name: The marker's name. Unlike that of a step, it may be repeated, as in a loop.

        Returns:
            False for a job that had recorded a call beyond this point before the marker was added, and True for any
            other. Every later call and run gets the same, until `rota.Again`.

        Raises:
            StepError: Another type of call uses the name.
        """
        run = self._host.steps or self._start_steps()
        marker, name = run.claim_marker(name)
        return self._start_call(run, name, lambda run, name, blocking: run.patched(marker, name, blocking=blocking))

    @property
    def current_step(self) -> CurrentStep:
        """Inside a step's function, that step: its `name`, its idempotency `key` and the number of its `tries`.

        Anywhere else, reading it raises `StepError`.
        """
        current = None if self._host.steps is None else self._host.steps.current
        if current is None:
            raise StepError("ctx.current_step was read outside a step: read it in the function that ctx.step calls.")
        return current

    # The same calls, with the static types that they have in a plain handler

    @overload
    def step_sync[*Ts, T](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Awaitable[T]],
        /,
        *args: Unpack[Ts],
        type: None = None,
        **options: Unpack[StepOptions],
    ) -> T: ...
    @overload
    def step_sync[*Ts, T](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], T],
        /,
        *args: Unpack[Ts],
        type: None = None,
        **options: Unpack[StepOptions],
    ) -> T: ...
    @overload
    def step_sync[*Ts, T](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Any],
        /,
        *args: Unpack[Ts],
        type: TypeForm[T],
        **options: Unpack[StepOptions],
    ) -> T: ...
    @overload
    def step_sync[*Ts](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Any],
        /,
        *args: Unpack[Ts],
        type: Any,
        **options: Unpack[StepOptions],
    ) -> Any: ...
    def step_sync[*Ts](
        self,
        name: str,
        function: Callable[[Unpack[Ts]], Any],
        /,
        *args: Unpack[Ts],
        type: Any = None,
        **options: Unpack[StepOptions],
    ) -> Any:
        """`step` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(name, "step")
        return self.step(name, function, *args, type=type, **options)

    def sleep_sync(self, name: str, duration: Duration | datetime) -> None:
        """`sleep` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(name, "sleep")
        _ = self.sleep(name, duration)

    @overload
    def wait_sync[T](self, name: str, *, timeout_s: None = None, type: TypeForm[T], default: Any = None) -> T: ...
    @overload
    def wait_sync[T](self, name: str, *, timeout_s: Duration | None, type: TypeForm[T]) -> T | None: ...
    @overload
    def wait_sync[T, DefaultT](
        self, name: str, *, timeout_s: Duration | None, type: TypeForm[T], default: DefaultT
    ) -> T | DefaultT: ...
    @overload
    def wait_sync(
        self, name: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None
    ) -> Any: ...
    def wait_sync(self, name: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None) -> Any:
        """`wait` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(name, "wait")
        return self.wait(name, timeout_s=timeout_s, type=type, default=default)

    @overload
    def receive_sync[T](
        self, name: str, topic: str, *, timeout_s: None = None, type: TypeForm[T], default: Any = None
    ) -> T: ...
    @overload
    def receive_sync[T](self, name: str, topic: str, *, timeout_s: Duration | None, type: TypeForm[T]) -> T | None: ...
    @overload
    def receive_sync[T, DefaultT](
        self, name: str, topic: str, *, timeout_s: Duration | None, type: TypeForm[T], default: DefaultT
    ) -> T | DefaultT: ...
    @overload
    def receive_sync(
        self, name: str, topic: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None
    ) -> Any: ...
    def receive_sync(
        self, name: str, topic: str, *, timeout_s: Duration | None = None, type: Any = None, default: Any = None
    ) -> Any:
        """`receive` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(name, "receive")
        return self.receive(name, topic, timeout_s=timeout_s, type=type, default=default)

    @overload
    def spawn_sync[T](
        self, name: str, kind: NewJob[T], payload: None = None, **options: Unpack[JobOptions]
    ) -> Enqueued[T]: ...
    @overload
    def spawn_sync[PayloadT](
        self, name: str, kind: KindFor[PayloadT], payload: PayloadFor[PayloadT] = None, **options: Unpack[JobOptions]
    ) -> Enqueued: ...
    def spawn_sync[PayloadT](
        self, name: str, kind: KindFor[PayloadT], payload: PayloadFor[PayloadT] = None, **options: Unpack[JobOptions]
    ) -> Enqueued:
        """`spawn` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(name, "spawn")
        return cast(Enqueued, self.spawn(name, kind, payload, **options))

    @overload
    def join_sync[T](
        self,
        name: str,
        jobs: Iterable[Enqueued[T]],
        *,
        check: Literal[True] | None = None,
        timeout_s: Duration | None = None,
        type: None = None,
    ) -> list[T]: ...
    @overload
    def join_sync[T](
        self,
        name: str,
        jobs: Iterable[Enqueued[T]],
        *,
        check: bool | None,
        timeout_s: Duration | None = None,
        type: None = None,
    ) -> list[T | JobFailed | JobCancelled]: ...
    @overload
    def join_sync[T](
        self,
        name: str,
        jobs: Jobs,
        *,
        check: Literal[True] | None = None,
        timeout_s: Duration | None = None,
        type: TypeForm[T],
    ) -> list[T]: ...
    @overload
    def join_sync[T](
        self, name: str, jobs: Jobs, *, check: bool | None, timeout_s: Duration | None = None, type: TypeForm[T]
    ) -> list[T | JobFailed | JobCancelled]: ...
    @overload
    def join_sync(
        self, name: str, jobs: Jobs, *, check: bool | None = None, timeout_s: Duration | None = None, type: Any = None
    ) -> list[Any]: ...
    def join_sync(
        self, name: str, jobs: Jobs, *, check: bool | None = None, timeout_s: Duration | None = None, type: Any = None
    ) -> list[Any]:
        """`join` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(name, "join")
        return cast(list[Any], self.join(name, jobs, check=check, timeout_s=timeout_s, type=type))

    def first_sync(self, /, **branches: Callable[[], Any]) -> tuple[str, Any]:
        """`first` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(next(iter(branches), ""), "first")
        return cast(tuple[str, Any], self.first(**branches))

    def patched_sync(self, name: str) -> bool:
        """`patched` for a plain function, with the return type that a type checker needs there."""
        self._check_may_block(name, "patched")
        return cast(bool, self.patched(name))

    def _check_may_block(self, name: str, call: str) -> None:
        if self._host.awaits_steps():
            raise StepError(f"ctx.{call}_sync would block the event loop at step {name!r}. Use `await ctx.{call}(…)`.")

    def _call_step[T](
        self, name: str, start: Callable[[StepRun, str, bool], Coroutine[Any, Any, T]]
    ) -> Coroutine[Any, Any, T]:
        """Returns the coroutine of a call, or in a plain handler its result."""
        run = self._host.steps or self._start_steps()
        return self._start_call(run, run.claim(name), start)

    def _start_call[T](
        self, run: StepRun, name: str, start: Callable[[StepRun, str, bool], Coroutine[Any, Any, T]]
    ) -> Coroutine[Any, Any, T]:
        if not self._host.awaits_steps():
            return cast("Coroutine[Any, Any, T]", run_without_loop(start(run, name, True)))
        work = run.branches.unstarted[name] = start(run, name, False)
        return work

    def _steps_if_any(self) -> StepRun | None:
        """Returns the steps of this run, even before its first call if it is a replay."""
        run = self._host.steps
        if run is None and self.job._has_steps:
            with suppress(LeaseLost):
                run = self._start_steps()
        # A thread may outlive its run, and a child process has one host for all runs.
        return run if run is not None and run.services.job.lease == self.job.lease else None

    def _start_steps(self) -> StepRun:
        host = self._host
        with _CREATING:
            if host.steps is None:
                host.steps = StepRun(host.step_services(self.job), partial(host.warn, self.job), host.payload_text)
                if host.emitter is not None:
                    host.emitter.steps_begin()
            return host.steps

    @abstractmethod
    def _adding_child(self, kind: Any, payload: Any, options: JobOptions) -> AbstractContextManager[NewJob]:
        """Builds a child when it is entered, and runs the enqueue middleware around its block."""
