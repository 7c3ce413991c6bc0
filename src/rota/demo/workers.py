"""Runs the worker of a demo, in a process of its own."""

import asyncio
import signal
from typing import Final

from rota.app import App
from rota.io.logs import log

RECOVERY_S: Final = 15.0
"""The `recovery_s` of the demos that kill a worker. On Linux, its jobs are requeued sooner."""


async def work(app: App) -> None:
    """Runs jobs until SIGTERM."""
    log.setup(app.settings)
    worker = app.worker(ends_process=True)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.stop)
    await worker.run()
