"""Runs a long-lived command on an event loop, and connects the signals that stop it.

A command connects them before it announces that it is ready, because the reader may stop it at once.
"""

import asyncio
import signal
from collections.abc import Callable, Coroutine
from typing import Any

from rota.io.native import signals
from rota.io.process import gc_tuning


def on_signals(stop: Callable[[], None]) -> None:
    """Calls `stop` on every SIGTERM and SIGINT, and on a SIGHUP that is the first signal.

    A second call of `stop` forces a shutdown, and SIGHUP must never cause that. A closing terminal often sends it
    twice, and service managers send it together with SIGTERM, in either order. If the process was started with SIGHUP
    ignored (nohup), it stays ignored.
    """
    received = set[signal.Signals]()

    def on_signal(number: signal.Signals) -> None:
        is_repeated = not signals.is_hangup(number) and not all(map(signals.is_hangup, received))
        if not received or is_repeated:
            stop()
        received.add(number)

    signals.on_stop_signals(on_signal)


def interrupt_on_signals() -> None:
    """Makes every stop signal raise `KeyboardInterrupt`, so that blocking code cleans up. `on_signals` ends that."""
    for number in signals.stop_signals():
        signal.signal(number, signal.default_int_handler)


async def cancel_on_signals[T](work: Coroutine[Any, Any, T]) -> T | None:
    """Returns the result of `work`, or None if a stop signal cancelled it. It may take over with `on_signals`."""
    task = asyncio.create_task(work)

    def stop() -> None:
        if not task.cancelling():  # A second signal must not interrupt the cleanup.
            task.cancel()

    on_signals(stop)
    await asyncio.wait({task})
    return None if task.cancelled() else task.result()


def run[T](work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine, on uvloop if that is installed, and returns its exit status."""
    gc_tuning.serve()
    try:
        import uvloop  # noqa: PLC0415 - not available on every platform
    except ImportError:
        return asyncio.run(work)
    status: T = uvloop.run(work)
    return status
