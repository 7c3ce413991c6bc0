"""The keys and signals with which a user controls a full-screen view. See `rota.io.posix.console`."""

import asyncio
import contextlib
import signal
import sys
from collections.abc import Callable, Iterator
from typing import Final

assert sys.platform == "win32"

import win32console

from rota.io.windows.errors import as_os_error
from rota.io.windows.signals import on_stop_signals, stop_signals

EVENTS_MAX: Final = 1024
KEYS_EVERY_S: Final = 0.05
"""How often the keyboard is polled, because the event loop cannot wait for a console."""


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
    if not sys.stdin.isatty():
        yield
        return
    keyboard, loop = win32console.GetStdHandle(win32console.STD_INPUT_HANDLE), asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def poll() -> None:
        nonlocal timer
        try:
            with as_os_error():
                events = keyboard.ReadConsoleInput(EVENTS_MAX) if keyboard.PeekConsoleInput(1) else ()
        except OSError:
            on_keys(b"")
            return
        timer = loop.call_later(KEYS_EVERY_S, poll)
        keys = "".join(event.Char for event in events if event.EventType == win32console.KEY_EVENT and event.KeyDown)
        if keys:
            on_keys(keys.encode(errors="replace"))

    timer = loop.call_later(0, poll)
    try:
        yield
    finally:
        timer.cancel()
