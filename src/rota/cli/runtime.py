"""Runs a long-lived command on an event loop, and connects the signals that stop it."""

import asyncio
import signal
from collections.abc import Callable

from rota.io.process.supervisor import stop_signals


def on_signals(stop: Callable[[], None]) -> None:
    """Calls `stop` on SIGTERM and on Ctrl-C, each time, and on SIGHUP where it is the first of all.

    A terminal that closes often sends SIGHUP twice, and service managers send it together with SIGTERM, in no order
    that shows here: it never means impatience. Who started this with SIGHUP ignored (nohup) wants it to outlive the
    terminal.
    """
    loop, heard = asyncio.get_running_loop(), set[signal.Signals]()

    def on_signal(number: signal.Signals) -> None:
        if not heard or (number is not signal.SIGHUP and heard != {signal.SIGHUP}):
            stop()
        heard.add(number)

    for number in stop_signals():
        loop.add_signal_handler(number, on_signal, number)


def run(work: "asyncio._CoroutineLike[int]") -> int:
    """Runs on uvloop where it is, and returns the exit status."""
    try:
        import uvloop  # noqa: PLC0415 - not on every platform
    except ImportError:
        return asyncio.run(work)  # type: ignore[arg-type]
    status: int = uvloop.run(work)  # type: ignore[arg-type]
    return status
