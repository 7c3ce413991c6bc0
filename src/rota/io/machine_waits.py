"""How the exec client and the runner client report that a call waits for a machine.

The reports go to the listeners in the caller's context variables: one for the job's timeout, and one for the step's.
`rota.steps.io.machine_watch` decides from them when a timeout pauses. Without a timeout, there is no listener.
"""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Final, Protocol

FIRST_CHECK_S: Final = 0.01
"""When a wait is first checked. A free exec server offers its slot sooner, so its calls need no check."""
CHECK_S: Final = 0.2
"""The longest time between two checks."""


class Role(Enum):
    """What a block of code means for the timeouts around it."""

    WAITS = auto()
    """Its task or thread waits for a machine."""
    HOLDS = auto()
    """It has a machine, or does other work that must not pause a timeout."""
    AWAITS_THREAD = auto()
    """Its task or thread waits for a thread that is reported as `IS_THREAD`."""
    IS_THREAD = auto()
    """It runs in a thread on behalf of the job."""


@dataclass(frozen=True, slots=True, eq=False)
class Block:
    """A reported block of code. Its role applies while `applies` returns true."""

    role: Role
    applies: Callable[[], bool]
    thread: int
    task: asyncio.Task[Any] | None


class Listener(Protocol):
    """Receives the reports, in any thread."""

    def enter(self, block: Block) -> None:
        """Records that a block has begun."""

    def leave(self, block: Block) -> None:
        """Records that it has ended."""

    def check(self) -> None:
        """Is called at intervals while a call waits."""


Listeners = tuple[Listener, ...]
LISTENERS: Final[ContextVar[Listeners]] = ContextVar("rota_machine_listeners", default=())
_UNREPORTED: Final = nullcontext()


def _always() -> bool:
    return True


def waiting(only_while: Callable[[], bool] = _always) -> AbstractContextManager[None]:
    """Marks a block in which the current asyncio task waits for a machine. Something must limit that wait."""
    listeners = LISTENERS.get()
    return _checked(listeners, only_while) if listeners else _UNREPORTED


def holding(only_while: Callable[[], bool] = _always) -> AbstractContextManager[None]:
    """Marks a block that has a machine. Its timeouts keep running, even if it also waits for another one."""
    listeners = LISTENERS.get()
    return reported(listeners, Role.HOLDS, only_while) if listeners else _UNREPORTED


def awaiting_thread() -> AbstractContextManager[None]:
    """Marks a block that only waits for a function from `for_thread`."""
    listeners = LISTENERS.get()
    return reported(listeners, Role.AWAITS_THREAD) if listeners else _UNREPORTED


def for_thread[T](function: Callable[[], T]) -> Callable[[], T]:
    """Returns a function for another thread, whose work counts as the caller's."""
    listeners = LISTENERS.get()
    if not listeners:
        return function

    def call() -> T:
        with reported(listeners, Role.IS_THREAD):
            return function()

    return call


@contextmanager
def reported(listeners: Listeners, role: Role, applies: Callable[[], bool] = _always) -> Iterator[None]:
    """Reports a block to these listeners."""
    loop = asyncio._get_running_loop()
    task = None if loop is None else asyncio.current_task(loop)
    block = Block(role, applies, threading.get_ident(), task)
    for listener in listeners:
        listener.enter(block)
    try:
        yield
    finally:
        for listener in listeners:
            listener.leave(block)


def check_delays_s() -> Iterator[float]:
    """Yields the delay before each check of one wait."""
    delay_s = FIRST_CHECK_S
    while True:
        yield delay_s
        delay_s = min(2 * delay_s, CHECK_S)


@contextmanager
def _checked(listeners: Listeners, applies: Callable[[], bool]) -> Iterator[None]:
    loop, delays_s = asyncio.get_running_loop(), check_delays_s()
    timer: asyncio.TimerHandle

    def check() -> None:
        nonlocal timer
        timer = loop.call_later(next(delays_s), check)
        for listener in listeners:
            listener.check()

    timer = loop.call_later(next(delays_s), check)
    try:
        with reported(listeners, Role.WAITS, applies):
            yield
    finally:
        timer.cancel()


class Relay:
    """The listener of a call that the worker makes on behalf of a thread or a child process.

    Args:
        report: Receives whether the call waits for a machine, whenever that changes.
    """

    def __init__(self, report: Callable[[bool], None]) -> None:
        self._report = report
        self._is_waiting = False

    def enter(self, block: Block) -> None:
        """Does nothing: a wait is reported only if it lasts until its first check."""

    def check(self) -> None:
        """Reports that the call waits."""
        if not self._is_waiting:
            self._is_waiting = True
            self._report(True)

    def leave(self, block: Block) -> None:
        """Reports the end of a wait."""
        if self._is_waiting and block.role is Role.WAITS:
            self._is_waiting = False
            self._report(False)
