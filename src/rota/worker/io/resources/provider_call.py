"""One call of a provider, and the thread in which plain providers stay off the event loop."""

import inspect
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager
from queue import SimpleQueue
from typing import Any

from rota.io.logs.records import traceback_of
from rota.worker.handlers.providers import Provider

type Ended = tuple[Any, BaseException | None]
"""A value and an exception. A future of asyncio cannot hold every exception."""


class ProviderCall:
    """The setup and the teardown of a provider. Those of a plain one never suspend, and neither raises."""

    def __init__(self, provider: Provider, arguments: Mapping[str, Any]) -> None:
        self.provider = provider
        self._arguments = arguments
        self._manager: Any = None

    async def enter(self) -> Ended:
        """Runs the provider up to its `return` or `yield`."""
        try:
            return await self._enter(), None
        except BaseException as error:
            return None, error

    async def exit(self, error: BaseException | None) -> BaseException | None:
        """Runs the rest, with `error` raised at the `yield`. Returns only an exception of the provider's own."""
        manager, self._manager = self._manager, None
        if manager is None:
            return None
        traceback = None if error is None else traceback_of(error)
        details = None if error is None else type(error), error, traceback
        try:
            if self.provider.is_async:
                await manager.__aexit__(*details)
            else:
                manager.__exit__(*details)
        except BaseException as raised:
            if raised is not error:
                return raised
        if error is not None:
            # An exception that only passes through keeps its traceback, and so its error group.
            BaseException.with_traceback(error, traceback)
        return None

    async def _enter(self) -> Any:
        provider = self.provider
        made = provider.function(**self._arguments)
        if provider.is_async and inspect.isawaitable(made):
            made = await made
        if not provider.is_generator:
            return made
        manager: Any = made
        if not isinstance(made, AbstractContextManager | AbstractAsyncContextManager):
            manager = asynccontextmanager(lambda: made)() if provider.is_async else contextmanager(lambda: made)()
        value = await manager.__aenter__() if provider.is_async else manager.__enter__()
        self._manager = manager
        return value


class ProviderThread:
    """Calls functions in order in one thread, because a connection may work only in the thread that has opened it.

    Args:
        around: Wraps the life of the thread, as a framework wraps a handler.
    """

    def __init__(self, around: Callable[..., Any] | None = None) -> None:
        self._calls: SimpleQueue[tuple[Future[Any], Callable[[], Any]] | None] = SimpleQueue()
        serve = self._serve if around is None else around(self._serve, is_async=False)
        # A daemon, because a provider that hangs must not keep the process alive.
        threading.Thread(target=serve, name="rota-provider", daemon=True).start()

    def call[T](self, function: Callable[[], T]) -> Future[T]:
        """Queues a function that does not raise. It runs even if nothing waits for it any more."""
        future = running_future()
        self._calls.put((future, function))
        return future

    def close(self) -> None:
        """Lets the thread end after the queued calls."""
        self._calls.put(None)

    def _serve(self) -> None:
        while (call := self._calls.get()) is not None:
            future, function = call
            future.set_result(function())


def running_future() -> Future[Any]:
    """Returns a future that the cancellation of a waiter does not cancel."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future
