"""Loads each resource once for all jobs of a process, and tears the resources down.

A resource belongs to no job: it has its own context variables, and a task or a thread that outlives a cancelled job.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import Future, wait
from contextlib import suppress
from contextvars import Context as Variables
from typing import Any, Final

from rota.errors import RotaError
from rota.io.logs.log import get_logger
from rota.io.logs.records import traceback_of
from rota.io.without_loop import without_loop
from rota.worker.completions.transitions import describe_error
from rota.worker.handlers.providers import Provider
from rota.worker.io.execution.host import Host
from rota.worker.io.hooks.state import ResourceScope
from rota.worker.io.resources.provider_call import Ended, ProviderCall, ProviderThread, running_future

LOAD_S_MAX: Final = 1800.0
"""A load this long counts as hung: its jobs' timeouts and leases apply again, and the next job starts another."""
PROGRESS_S: Final = 0.1
"""How often progress is reported for the jobs that wait for a load. It is a tenth of the shortest lease."""

log = get_logger("rota.worker")


class Load:
    """One resource, from the start of its provider to the end of its teardown.

    Attributes:
        provider: The provider.
        needs_loop: Whether it is async, or depends on a resource that is.
        ready: Completes when `value` is available.
        closed: Gets the exception of the teardown, or None.
    """

    def __init__(self, provider: Provider, needed: Mapping[str, Load], variables: Variables) -> None:
        self.provider = provider
        self.needs_loop: bool = provider.is_async or any(load.needs_loop for load in needed.values())
        self.ready: Future[None] = running_future()
        self.closed: Future[BaseException | None] = running_future()
        self._call = ProviderCall(provider, {name: load.value() for name, load in needed.items()})
        self._variables = variables
        self._began = time.monotonic()
        self._ended: Ended = None, None
        self._waiters: list[Host] = []
        self._thread: ProviderThread | None = None
        self._task: asyncio.Task[None] | None = None
        self._is_closing = False

    @property
    def is_usable(self) -> bool:
        """Whether another job may take or wait for the value."""
        if not self.ready.done():
            return time.monotonic() - self._began < LOAD_S_MAX
        return self._ended[1] is None and not self._is_closing

    def value(self) -> Any:
        """Returns the value once it is ready, or raises the provider's exception."""
        value, error = self._ended
        if error is not None:
            raise BaseException.with_traceback(error, self._traceback)
        return value

    def start(self, *, inline: bool) -> None:
        """Calls the provider in a task or a thread, or with `inline` a plain one in the caller's thread."""
        if self.provider.is_async:
            # The task factory would take a task that is created with the job's variables for one of the job's.
            self._task = self._variables.run(asyncio.create_task, self._serve(), name="rota-resource")
        elif inline:
            self._enter_plain()
        else:
            self._thread = ProviderThread()
            self._thread.call(self._enter_plain)

    def close(self) -> None:
        """Starts the teardown. If the provider is still loading, an async one is cancelled."""
        if self._is_closing:
            return
        self._is_closing = True
        if self._task is not None:
            self._task.cancel()
        elif self._thread is not None:
            self._thread.call(self._exit_plain)
            self._thread.close()
        elif self.ready.done():
            self._exit_plain()

    def add_waiter(self, host: Host) -> None:
        """Keeps a job's timeout and lease from running out until `remove_waiter`."""
        host.hold_for_resource(True)
        self._waiters.append(host)

    def remove_waiter(self, host: Host) -> None:
        """Lets a job's time count again. Idempotent."""
        with suppress(ValueError):
            self._waiters.remove(host)
            host.hold_for_resource(False)

    def watch(self) -> None:
        """Reports progress for the waiting jobs during the load, from a thread, because the load may block theirs."""
        threading.Thread(target=self._report_progress, name="rota-loading", daemon=True).start()

    def _report_progress(self) -> None:
        while not wait([self.ready], PROGRESS_S).done:
            is_hung = not self.is_usable
            for host in list(self._waiters):
                if is_hung:
                    self.remove_waiter(host)
                elif host.holder is not None:  # The clock of a test's lease does not run.
                    host.progressed(None)
            if is_hung:
                return

    def _loaded(self, ended: Ended) -> None:
        value, error = ended
        if isinstance(error, asyncio.CancelledError):
            # A waiting job would take it for its own cancellation.
            error = RotaError(f"The resource {self.provider.name} was cancelled while it was loading.")
        self._traceback = None if error is None else traceback_of(error)
        self._ended = value, error
        self.ready.set_result(None)

    def _enter_plain(self) -> None:
        self._loaded(self._variables.run(without_loop, self._call.enter()))
        if self._ended[1] is not None:
            self.close()

    def _exit_plain(self) -> None:
        self._torn_down(self._variables.run(without_loop, self._call.exit(None)))

    async def _serve(self) -> None:
        """Runs both halves in one task, as a task group around the `yield` requires."""
        self._loaded(await self._call.enter())
        task = asyncio.current_task()
        assert task is not None, "a coroutine runs in a task"
        if self._ended[1] is None and not self._is_closing:
            # Besides `close`, the end of the loop cancels this, and so does a failure in the provider's task group.
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            task.uncancel()
        self._is_closing = True
        self._torn_down(await self._call.exit(None))

    def _torn_down(self, error: BaseException | None) -> None:
        if error is not None:
            log.error("a resource failed", resource=self.provider.name, error=describe_error(error), exc_info=error)
        self.closed.set_result(error)


async def load_of(
    scope: ResourceScope, provider: Provider, needed: Mapping[str, Load], host: Host, *, blocking: bool
) -> Load:
    """Returns a resource's finished load, which this call may start. Raises the provider's exception.

    Args:
        scope: The resources of the process.
        provider: The resource's provider.
        needed: The loads of its parameters.
        host: The run that waits.
        blocking: Whether the caller is a plain task.
    """
    key = provider.key, *needed.values()
    with scope.lock:
        load = scope.loads.get(key)
        if is_new := load is None or not load.is_usable:
            load = scope.loads[key] = Load(provider, needed, scope.variables.copy())
            scope.started[:] = [*(one for one in scope.started if not one.closed.done()), load]
    assert isinstance(load, Load), "it was found or added"
    if not load.ready.done():
        load.add_waiter(host)
        try:
            if is_new:
                load.watch()
                load.start(inline=blocking and scope.loads_inline)
            if blocking:
                host.wait_for(load.ready, job=f"of task {host.handler.kind.name!r}")
            else:
                await asyncio.wrap_future(load.ready)
        finally:
            load.remove_waiter(host)
    load.value()
    return load


async def close(scope: ResourceScope, *, timeout_s: float) -> list[BaseException]:
    """Tears down the resources, the newest first. Returns the exceptions, which are logged."""
    errors: list[BaseException] = []
    while scope.started:
        load = scope.started.pop()
        load.close()
        await asyncio.wait([asyncio.wrap_future(load.closed)], timeout=_wait_s(load, timeout_s))
        errors += _errors_of(load, timeout_s)
    scope.loads.clear()
    return errors


def close_blocking(
    scope: ResourceScope, *, timeout_s: float, run: Callable[[Coroutine[Any, Any, Any]], Any] | None = None
) -> list[BaseException]:
    """Like `close`, without a running event loop. `run` runs a coroutine on the loop of the async resources."""
    errors: list[BaseException] = []
    while scope.started:
        load = scope.started.pop()
        if load.provider.is_async:
            assert run is not None, "only a scope with a loop has async resources"
            errors += run(close(ResourceScope(started=[load]), timeout_s=timeout_s))
        else:
            load.close()
            wait([load.closed], _wait_s(load, timeout_s))
            errors += _errors_of(load, timeout_s)
    scope.loads.clear()
    return errors


def _wait_s(load: Load, timeout_s: float) -> float:
    """A thread that is still loading cannot be interrupted, and must not delay a shutdown."""
    return timeout_s if load.ready.done() or load.provider.is_async else 0.0


def _errors_of(load: Load, timeout_s: float) -> list[BaseException]:
    if load.closed.done():
        return [] if (error := load.closed.result()) is None else [error]
    if not load.ready.done():
        return []
    message = f"The teardown of {load.provider.name} took over {timeout_s:g} s. Raise lifespan_timeout_s if it must."
    log.error("a resource failed", resource=load.provider.name, error=message)
    return [RotaError(message)]
