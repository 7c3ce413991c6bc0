"""The signals that request a shutdown."""

import asyncio
import signal
from collections.abc import Callable


def stop_signals() -> list[signal.Signals]:
    """Returns SIGTERM, SIGINT and, unless it is ignored (`nohup`), SIGHUP."""
    hangup = [] if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN else [signal.SIGHUP]
    return [signal.SIGTERM, signal.SIGINT, *hangup]


def is_hangup(number: signal.Signals) -> bool:
    """Returns whether a signal reports that the terminal has closed."""
    return number is signal.SIGHUP


def on_stop_signals(handler: Callable[[signal.Signals], object]) -> None:
    """Makes the running event loop call `handler` for each stop signal."""
    loop = asyncio.get_running_loop()
    for number in stop_signals():
        loop.add_signal_handler(number, handler, number)


def number_of(name: str) -> int | None:
    """Returns the number that a signal such as `SIGKILL` has on a worker or an exec server, or else None."""
    return signal.Signals.__members__.get(name)
