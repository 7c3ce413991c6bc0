"""What holds connections, once for each event loop: they serve only the loop, and the process, that made them.

A program has one app and may have many loops: `asyncio.run` twice, one for each thread, request or test. Each gets its
own, which is stopped when that loop ends. A forked process begins with none, and leaves its parent's alone.
"""

import asyncio
import contextlib
import ctypes
import os
from asyncio import AbstractEventLoop
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Any, Final, Generic, Protocol, TypeVar
from weakref import WeakSet


class Stoppable(Protocol):
    """What has something to close."""

    def stop(self) -> Awaitable[None]:
        """Closes it."""
        ...


T = TypeVar("T", bound=Stoppable)


class LoopLocal(Generic[T]):
    """One thing for each event loop of this process. Any thread may use it.

    Args:
        make: makes one, in the loop that asks.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._kept: dict[AbstractEventLoop, tuple[T, AsyncGenerator[None, None]]] = {}
        _ALL.add(self)

    def get(self) -> T:
        """That of the running loop, made when first asked for. Raises: what `make` raises."""
        loop = asyncio.get_running_loop()
        if (kept := self._kept.get(loop)) is not None:
            return kept[0]
        for other in list(self._kept):
            # Closed by hand, without a word to its generators: only the collector can close its sockets now.
            if other.is_closed():
                self._kept.pop(other, None)
        thing = self._make()
        # A loop tells of its end only to generators that have begun. A task would keep whoever waits for all tasks.
        ending = self._stop_at_end(loop, thing)
        with contextlib.suppress(StopIteration):
            ending.asend(None).send(None)
        self._kept[loop] = thing, ending
        return thing

    def of(self, loop: AbstractEventLoop) -> T | None:
        """That of this loop; None if it has none."""
        kept = self._kept.get(loop)
        return None if kept is None else kept[0]

    async def stop(self) -> None:
        """Stops and forgets that of the running loop; those of other loops go on."""
        if (kept := self._kept.get(asyncio.get_running_loop())) is not None:
            await kept[1].aclose()

    async def _stop_at_end(self, loop: AbstractEventLoop, thing: T) -> AsyncGenerator[None, None]:
        try:
            yield
        finally:
            if self.of(loop) is thing:
                del self._kept[loop]
                await thing.stop()

    def _disown(self) -> None:
        if self._kept:
            # Never to be collected, not at the exit either: a connection may say goodbye on the parent's socket, and
            # take it out of the selector that both processes share.
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._kept))
            self._kept = {}


_ALL: Final[WeakSet[LoopLocal[Any]]] = WeakSet()


def _forked() -> None:
    for each in _ALL:
        each._disown()


os.register_at_fork(after_in_child=_forked)
