"""The console events that request a shutdown: Ctrl-C, and Ctrl-Break in place of SIGTERM, which Windows never sends."""

import asyncio
import signal
import sys
from collections.abc import Callable
from types import FrameType

assert sys.platform == "win32"


def stop_signals() -> list[signal.Signals]:
    """Returns the signals as which Python reports these events."""
    return [signal.SIGBREAK, signal.SIGINT]


def is_hangup(number: signal.Signals) -> bool:
    """Returns False: Windows ends a process whose console closes."""
    return False


def on_stop_signals(handler: Callable[[signal.Signals], object]) -> None:
    """Makes the running event loop call `handler` for each stop signal."""
    loop = asyncio.get_running_loop()

    def on_signal(number: int, _frame: FrameType | None) -> None:
        if loop.is_closed():
            raise KeyboardInterrupt
        loop.call_soon_threadsafe(handler, signal.Signals(number))

    for number in stop_signals():
        signal.signal(number, on_signal)
