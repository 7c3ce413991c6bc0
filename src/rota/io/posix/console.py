"""The keys and signals with which a user controls a full-screen view."""

import asyncio
import contextlib
import os
import signal
import sys
import termios
import tty
from collections.abc import Callable, Iterator

from rota.io.posix.signals import stop_signals


@contextlib.contextmanager
def handling_signals(
    *, stop: Callable[[int], None], redraw: Callable[[], None], leave: Callable[[], None], enter: Callable[[], None]
) -> Iterator[None]:
    """Calls these functions on the running event loop during the block.

    Args:
        stop: Gets the number of a signal that ends the view.
        redraw: Called when the terminal has been resized.
        leave: Called for Ctrl-Z, after which the shell has its terminal back.
        enter: Called for the `fg` that follows.
    """
    loop = asyncio.get_running_loop()

    def suspend(number: int) -> None:
        leave()
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
        loop.add_signal_handler(number, suspend, number)
        enter()
        redraw()

    handlers: dict[int, Callable[[int], None]] = dict.fromkeys(stop_signals(), stop)
    handlers |= {signal.SIGQUIT: stop, signal.SIGTSTP: suspend, signal.SIGWINCH: lambda _: redraw()}
    with contextlib.ExitStack() as stack:
        for number, handler in handlers.items():
            loop.add_signal_handler(number, handler, number)
            stack.callback(loop.remove_signal_handler, number)
        yield


@contextlib.contextmanager
def reading_keys(on_keys: Callable[[bytes], None]) -> Iterator[None]:
    """Passes keys to `on_keys` as they are pressed, without an echo. It gets no bytes once the terminal has closed."""
    if not _has_keyboard():
        yield
        return
    keyboard, loop = sys.stdin.fileno(), asyncio.get_running_loop()

    def read() -> None:
        try:
            keys = os.read(keyboard, 1024)
        except OSError:
            keys = b""
        on_keys(keys)

    before = termios.tcgetattr(keyboard)
    try:
        tty.setcbreak(keyboard, termios.TCSANOW)
        loop.add_reader(keyboard, read)
        yield
    finally:
        loop.remove_reader(keyboard)
        with contextlib.suppress(termios.error):  # A terminal that was closed cannot be restored.
            termios.tcsetattr(keyboard, termios.TCSAFLUSH, before)


def _has_keyboard() -> bool:
    """Whether standard input is a terminal that may be read. A background process would be stopped for reading it."""
    if not sys.stdin.isatty():
        return False
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError:  # It is not the controlling terminal, so job control does not apply.
        return True
