"""Runs a long-lived command on an event loop, and connects the signals that stop it."""

import asyncio
import signal
from collections.abc import Callable

from rota.io.process.supervisor import stop_signals


def on_signals(stop: Callable[[], None]) -> None:
    """Calls `stop` on every SIGTERM and SIGINT, and on a SIGHUP that is the first signal.

    A second call of `stop` forces a shutdown, and SIGHUP must never cause that. A closing terminal often sends it
    twice, and service managers send it together with SIGTERM, in either order. If the process was started with SIGHUP
    ignored (nohup), it stays ignored.
    """
    loop, received = asyncio.get_running_loop(), set[signal.Signals]()

    def on_signal(number: signal.Signals) -> None:
        if not received or (number is not signal.SIGHUP and received != {signal.SIGHUP}):
            stop()
        received.add(number)

    for number in stop_signals():
        loop.add_signal_handler(number, on_signal, number)


def run(work: "asyncio._CoroutineLike[int]") -> int:
    """Runs a coroutine, on uvloop if that is installed, and returns its exit status."""
    try:
        import uvloop  # noqa: PLC0415 - not available on every platform
    except ImportError:
        return asyncio.run(work)  # type: ignore[arg-type]
    status: int = uvloop.run(work)  # type: ignore[arg-type]
    return status
