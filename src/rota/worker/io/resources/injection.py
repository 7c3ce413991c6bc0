"""Calls a task's function with its `rota.Depends` parameters, and tears their providers down before the run ends."""

import asyncio
from collections.abc import Callable, Hashable, Mapping
from concurrent.futures import Future
from contextvars import Token, copy_context
from functools import partial
from typing import Any

from rota.io.without_loop import without_loop
from rota.queue.outcomes import HandlerOutcome
from rota.reflection.introspection import signature_of
from rota.worker.chunks.entries import entries_of
from rota.worker.handlers import markers
from rota.worker.handlers.commit_rule import encoded_result, error_for_providers, result_after_teardown
from rota.worker.handlers.handler import AROUND
from rota.worker.handlers.provider_arguments import ProviderArguments, taken_by
from rota.worker.handlers.providers import (
    Overrides,
    Provider,
    check_plain,
    needs_of_task,
    resources_among,
    with_indirect,
    with_overrides,
)
from rota.worker.io.execution.ctx.chunk_context import ChunkContext
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.execution.current import current
from rota.worker.io.execution.wrappers import shape_of
from rota.worker.io.hooks.calls import set_changed
from rota.worker.io.hooks.state import ResourceScope
from rota.worker.io.resources.loads import Load, load_of
from rota.worker.io.resources.provider_call import Ended, ProviderCall, ProviderThread
lazy from rota.worker.io.resources import outside_jobs


def with_dependencies(
    function: Callable[..., Any], *, name: str, is_async: bool, is_direct: bool, convert: Callable[[Any], Any] | None
) -> Callable[..., Any]:
    """Implements `task_handler.injected` for a function that has such parameters."""
    needs = needs_of_task(function, name=name, is_async=is_async)
    offer = ProviderArguments(name, shape_of(function), signature_of(function), needs)
    offer.check(needs)
    takes_arguments = any(provider.plain for provider in with_indirect(needs))
    positional = [one.name for one in markers.parameters_of(function) if one.kind <= one.POSITIONAL_OR_KEYWORD]

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        missing = needs
        if is_direct:
            passed = {*positional[: len(args)], *kwargs}
            missing = {parameter: provider for parameter, provider in needs.items() if parameter not in passed}
        run = _Run(current(), name, blocking=not is_async, is_direct=is_direct)
        if overrides := run.overrides:
            missing = with_overrides(missing, overrides)
            offer.check(missing)
        if overrides or takes_arguments:
            run.task_arguments = offer.of_call(args, kwargs)
        return await run.call(partial(function, *args, **kwargs), missing, convert)

    def call_plain(*args: Any, **kwargs: Any) -> Any:
        return without_loop(call_async(*args, **kwargs))

    return call_async if is_async else call_plain


class _Run:
    """The providers of one call of a task's function. With `blocking`, nothing here suspends."""

    def __init__(self, context: Context, name: str, *, blocking: bool, is_direct: bool) -> None:
        self.task_arguments: Mapping[str, Any] = {}
        self._host = context._host
        self._chunk = context if isinstance(context, ChunkContext) and not is_direct else None
        self._name = name
        self._blocking = blocking
        self._is_direct = is_direct
        self._values: dict[Hashable, Any] = {}
        self._entered: list[ProviderCall | _InThread] = []
        self._thread: ProviderThread | None = None

    @property
    def overrides(self) -> Overrides:
        return self._scope(needs_loop=False).overrides

    async def call(
        self, function: Callable[..., Any], needs: Mapping[str, Provider], convert: Callable[[Any], Any] | None
    ) -> Any:
        # Resources come first, so that no transaction is open while one loads.
        await self._load(resources_among(needs))
        returned: Any = None
        error: BaseException | None = None
        try:
            try:
                returned = function(**await self._arguments(needs))
                if not self._blocking:
                    returned = await returned
                if convert is not None:
                    returned = convert(returned)
                if self._chunk is not None:
                    self._check_entries(returned, self._chunk)
            except GeneratorExit:
                raise
            except BaseException as raised:
                error = raised
            seen = self._error_for_providers(returned, error)
            if error is None and seen is None and self._must_store(returned):
                encoded = encoded_result(returned)
                await self._tear_down(None if isinstance(encoded, str) else encoded)
                return result_after_teardown(returned, encoded)
            await self._tear_down(seen)
        finally:
            self._abandon()
        if error is not None:
            raise error
        return returned

    def _check_entries(self, returned: Any, chunk: ChunkContext) -> None:
        """Keeps a chunk task from committing if its items will be passed again."""
        items = len(chunk.payload)
        chunk._reads.check(() if isinstance(returned, HandlerOutcome) else entries_of(returned, items))
        if items > 1 and not self._blocking:
            # The task may have caught a cancellation that was meant for one job. This sets `stop_seen`.
            self._host.should_stop()

    def _scope(self, *, needs_loop: bool) -> ResourceScope:
        scope = self._host.hooks.resources
        if scope is None:
            return outside_jobs.loop_scope() if needs_loop else outside_jobs.plain_scope()
        if needs_loop and self._is_direct and not self._host.handler.is_async:
            # A plain task has started an event loop of its own.
            return outside_jobs.loop_scope()
        return scope if needs_loop else scope.lasting or scope

    async def _load(self, resources: list[Provider]) -> None:
        loads: dict[Hashable, Load] = {}
        for provider in resources:
            if self._blocking:
                check_plain(provider, task=self._name)
            needed = {parameter: loads[one.key] for parameter, one in provider.needs.items()}
            scope = self._scope(needs_loop=provider.is_async or any(one.needs_loop for one in needed.values()))
            load = loads[provider.key] = await load_of(scope, provider, needed, self._host, blocking=self._blocking)
            self._values[provider.key] = load.value()

    async def _arguments(self, needs: Mapping[str, Provider]) -> dict[str, Any]:
        arguments = {}
        for parameter, provider in needs.items():
            if provider.key not in self._values:
                self._values[provider.key] = await self._enter(provider)
            arguments[parameter] = self._values[provider.key]
        return arguments

    async def _enter(self, provider: Provider) -> Any:
        call: ProviderCall | _InThread
        call = ProviderCall(provider, taken_by(provider, self.task_arguments) | await self._arguments(provider.needs))
        if self._blocking:
            check_plain(provider, task=self._name)
        elif not provider.is_async:
            self._thread = self._thread or ProviderThread(getattr(self._host.handler.function, AROUND, None))
            call = _InThread(call, self._thread)
        # Added first, because a thread finishes the setup even if the task is cancelled.
        self._entered.append(call)
        value, error = await call.enter()
        if error is not None:
            raise error
        return value

    async def _tear_down(self, seen: BaseException | None) -> None:
        """Ends the providers, the newest first. None can suppress an exception, and each can replace it."""
        failure = None
        while self._entered:
            if (raised := await self._entered.pop().exit(seen)) is not None:
                seen = failure = raised
            if isinstance(failure, GeneratorExit):
                break
        if failure is None:
            return
        if self._host.steps is not None and isinstance(failure, Exception):
            self._host.steps.branches.withdraw_suspension()
        raise failure

    def _must_store(self, returned: Any) -> bool:
        """Returns whether a teardown depends on the result. An entry of a chunk concerns only its own job."""
        host = self._host
        if returned is None or isinstance(returned, HandlerOutcome):
            return False
        if self._is_direct or self._chunk is not None or host.has_own_success():
            return False
        is_suspended = host.steps is not None and host.steps.branches.suspension is not None
        return not is_suspended and any(call.provider.is_generator for call in self._entered)

    def _error_for_providers(self, returned: Any, error: BaseException | None) -> BaseException | None:
        host = self._host
        if host.timeout is not None and host.timeout.expired and not self._is_direct:
            return error or host.timeout.limit.error()
        suspension = None if host.steps is None else host.steps.branches.suspension
        was_stopped = host.stop_seen and not self._is_direct
        return error_for_providers(returned, error, suspension=suspension, was_stopped=was_stopped)

    def _abandon(self) -> None:
        """Ends the thread. If the coroutine is being closed, the loop finalizes the async generators that are left."""
        if self._thread is not None:
            for call in reversed(self._entered):
                if isinstance(call, _InThread):
                    call.start_exit(GeneratorExit())
            self._thread.close()


class _InThread:
    """A call of a plain provider for an async task, which gets the context variables that the provider sets."""

    def __init__(self, call: ProviderCall, thread: ProviderThread) -> None:
        self.provider = call.provider
        self._call = call
        self._thread = thread
        self._variables = copy_context()
        self._tokens: list[Token[Any]] = []

    async def enter(self) -> Ended:
        entered = self._thread.call(lambda: self._variables.run(without_loop, self._call.enter()))
        ended = await asyncio.wrap_future(entered)
        self._tokens = set_changed(self._variables, since=copy_context())
        return ended

    def start_exit(self, error: BaseException | None) -> Future[BaseException | None]:
        return self._thread.call(lambda: self._variables.run(without_loop, self._call.exit(error)))

    async def exit(self, error: BaseException | None) -> BaseException | None:
        while self._tokens:
            token = self._tokens.pop()
            token.var.reset(token)
        try:
            return await asyncio.wrap_future(self.start_exit(error))
        except BaseException as interruption:
            return interruption
