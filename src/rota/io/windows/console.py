"""The keys and signals with which a user controls a full-screen view. See `rota.io.posix.console`."""

import asyncio
import contextlib
import signal
import sys
from collections.abc import Callable, Iterator
from typing import Final

assert sys.platform == "win32"

import msvcrt

from rota.io.windows.signals import on_stop_signals, stop_signals

KEYS_EVERY_S: Final = 0.05
"""How often the keyboard is polled, because the event loop cannot wait for a console."""
_PREFIXES: Final = (b"\x00", b"\xe0")
"""These begin the two bytes of a key such as Page Down, whose second byte is not a letter that was typed."""


@contextlib.contextmanager
def handling_signals(
    *, stop: Callable[[int], None], redraw: Callable[[], None], leave: Callable[[], None], enter: Callable[[], None]
) -> Iterator[None]:
    """Calls only `stop`. Windows has no job control, and no signal for a resized console."""
    with contextlib.ExitStack() as stack:
        for number in stop_signals():
            stack.callback(signal.signal, number, signal.getsignal(number))
        on_stop_signals(stop)
        yield


@contextlib.contextmanager
def reading_keys(on_keys: Callable[[bytes], None]) -> Iterator[None]:
    """Passes keys to `on_keys` as they are pressed, without an echo."""
    loop = asyncio.get_running_loop()

    def poll() -> None:
        nonlocal timer
        timer = loop.call_later(KEYS_EVERY_S, poll)
        while msvcrt.kbhit():
            if (key := msvcrt.getch()) in _PREFIXES:
                msvcrt.getch()
            else:
                on_keys(key)

    timer = loop.call_later(0, poll)
    try:
        yield
    finally:
        timer.cancel()
