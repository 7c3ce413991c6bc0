"""Keeps one instance per event loop of an object that holds connections.

A connection works only in the loop and the process that opened it. A program has one app but may have many loops:
several `asyncio.run` calls, or one loop per thread, request or test. Each loop gets its own instance, which is stopped
when the loop ends. A forked child starts without any, and does not touch its parent's.
"""

import asyncio
import contextlib
import ctypes
from asyncio import AbstractEventLoop
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Any, Final, Protocol
from weakref import WeakSet

from rota.io.at_fork import after_fork_in_child


class Stoppable(Protocol):
    """An object with resources to release."""

    def stop(self) -> Awaitable[None]:
        """Releases the resources."""
        ...


def in_event_loop() -> bool:
    """Returns whether an event loop is running in this thread."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


class LoopLocal[T: Stoppable]:
    """Holds one instance for each event loop of this process. It may be used from any thread.

    Args:
        make: Creates an instance. It is called in the loop that needs one.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._entries: dict[AbstractEventLoop, tuple[T, AsyncGenerator[None]]] = {}
        _ALL.add(self)

    def get(self) -> T:
        """Returns the instance of the running loop, and creates it on first use. Errors from `make` propagate."""
        loop = asyncio.get_running_loop()
        if (entry := self._entries.get(loop)) is not None:
            return entry[0]
        for other in list(self._entries):
            # This loop was closed without `shutdown_asyncgens`, so only the garbage collector can close its sockets.
            if other.is_closed():
                self._entries.pop(other, None)
        instance = self._make()
        # A started async generator is the only thing that a loop notifies when it shuts down. A task would block code
        # that waits for all tasks.
        finalizer = self._stop_at_end(loop, instance)
        with contextlib.suppress(StopIteration):
            finalizer.asend(None).send(None)
        self._entries[loop] = instance, finalizer
        return instance

    def of(self, loop: AbstractEventLoop) -> T | None:
        """Returns the instance of a loop, or None if it has none."""
        entry = self._entries.get(loop)
        return None if entry is None else entry[0]

    def instances(self) -> list[T]:
        """Returns the instances of all loops."""
        return [instance for instance, _ in list(self._entries.values())]

    async def stop(self) -> None:
        """Stops and forgets the instance of the running loop. Those of other loops are not affected."""
        if (entry := self._entries.get(asyncio.get_running_loop())) is not None:
            await entry[1].aclose()

    async def _stop_at_end(self, loop: AbstractEventLoop, instance: T) -> AsyncGenerator[None]:
        try:
            yield
        finally:
            if self.of(loop) is instance:
                del self._entries[loop]
                await instance.stop()

    def _disown(self) -> None:
        if self._entries:
            # Leak the instances on purpose, even at exit. Finalizing a connection could send a close message on the
            # parent's socket, and remove it from the selector that both processes share.
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._entries))
            self._entries = {}


_ALL: Final[WeakSet[LoopLocal[Any]]] = WeakSet()


def _after_fork() -> None:
    for local in _ALL:
        local._disown()


after_fork_in_child(_after_fork)
