"""A full-screen view that reads single keys and leaves the terminal as it found it."""

import asyncio
import contextlib
import signal
from collections.abc import Awaitable, Callable
from typing import Final

from rich.console import Console, RenderableType
from rich.live import Live

from rota.io.native import console as controls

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
        with contextlib.ExitStack() as stack:
            stack.enter_context(
                controls.handling_signals(stop=self._stop, redraw=self._draw, leave=self._leave, enter=self._enter)
            )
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
        self._restore.enter_context(controls.reading_keys(self._on_keys))
        self._restore.enter_context(self._live)

    def _leave(self) -> None:
        with contextlib.suppress(OSError):  # A terminal that was closed cannot be restored.
            self._restore.close()

    def _on_keys(self, keys: bytes) -> None:
        if not keys or QUIT_KEYS.intersection(keys):
            self._quit.set()

    def _stop(self, number: int) -> None:
        self._status = 0 if number == signal.SIGINT else 128 + number
        self._quit.set()
