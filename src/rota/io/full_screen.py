"""A full-screen view that reads single keys and leaves the terminal as it found it."""

import asyncio
import contextlib
import os
import signal
import sys
import termios
import tty
from collections.abc import Awaitable, Callable
from typing import Final

from rich.console import Console, RenderableType
from rich.live import Live

from rota.io.native import signals

QUIT_KEYS: Final = frozenset(b"qQ")


class FullScreen:
    """Shows a view on the terminal's alternate screen until the user presses `q` or a signal arrives."""

    def __init__(self, console: Console) -> None:
        self._live = Live(console=console, screen=True, auto_refresh=False)
        self._restore = contextlib.ExitStack()
        self._render: Callable[[], RenderableType] = str
        self._quit = asyncio.Event()
        self._status = 0

    def show(self, render: Callable[[], RenderableType]) -> None:
        """Draws what `render` returns, and draws it again when the terminal is resized."""
        self._render = render
        self._draw()

    async def run(self, update: Callable[[], Awaitable[None]]) -> int:
        """Runs `update`, which calls `show`, and cancels it when the user quits.

        Returns:
            The exit status: 0 after `q` or Ctrl-C, and 128 + n after another signal n.
        """
        loop = asyncio.get_running_loop()
        with contextlib.ExitStack() as stack:
            handlers: dict[int, Callable[..., None]] = dict.fromkeys(signals.stop_signals(), self._stop)
            handlers |= {
                signal.SIGQUIT: self._stop,
                signal.SIGTSTP: self._suspend,
                signal.SIGWINCH: lambda _: self._draw(),
            }
            for number, handler in handlers.items():
                loop.add_signal_handler(number, handler, number)
                stack.callback(loop.remove_signal_handler, number)
            stack.callback(self._leave)
            self._enter()
            updating = asyncio.ensure_future(update())
            updating.add_done_callback(lambda _: self._quit.set())
            await self._quit.wait()
            updating.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await updating
        return self._status

    def _draw(self) -> None:
        self._live.update(self._render(), refresh=True)

    def _enter(self) -> None:
        if _has_keyboard():
            keyboard, loop = sys.stdin.fileno(), asyncio.get_running_loop()
            self._restore.callback(termios.tcsetattr, keyboard, termios.TCSAFLUSH, termios.tcgetattr(keyboard))
            tty.setcbreak(keyboard, termios.TCSANOW)
            loop.add_reader(keyboard, self._read_keys, keyboard)
            self._restore.callback(loop.remove_reader, keyboard)
        self._restore.enter_context(self._live)

    def _leave(self) -> None:
        with contextlib.suppress(OSError, termios.error):  # A terminal that was closed cannot be restored.
            self._restore.close()

    def _read_keys(self, keyboard: int) -> None:
        try:
            keys = os.read(keyboard, 1024)
        except OSError:
            keys = b""
        if not keys or QUIT_KEYS.intersection(keys):
            self._quit.set()

    def _stop(self, number: int) -> None:
        self._status = 0 if number == signal.SIGINT else 128 + number
        self._quit.set()

    def _suspend(self, number: int) -> None:
        """Handles Ctrl-Z: the shell gets its terminal back until `fg`."""
        self._leave()
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
        asyncio.get_running_loop().add_signal_handler(number, self._suspend, number)
        self._enter()
        self._draw()


def _has_keyboard() -> bool:
    """Whether standard input is a terminal that may be read. A background process would be stopped for reading it."""
    if not sys.stdin.isatty():
        return False
    try:
        return os.tcgetpgrp(sys.stdin.fileno()) == os.getpgrp()
    except OSError:  # It is not the controlling terminal, so job control does not apply.
        return True
