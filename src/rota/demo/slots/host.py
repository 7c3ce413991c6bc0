"""The child processes of the slots demo. They read no settings.

python -m rota.demo.slots.host exec CONFIG PORT         runs an exec server
python -m rota.demo.slots.host worker DSN ADDRESSES     runs a worker
"""

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from rota.demo.slots.handlers import make_app
from rota.demo.workers import work
from rota.io.logs import log
from rota.settings import Settings
from rota.slots.server.config import read_exec_config
from rota.slots.server.io.main import run_exec_server


async def exec_server(config: str, port: str) -> None:
    """Runs commands until SIGTERM."""
    exec_config = read_exec_config(await asyncio.to_thread(Path(config).read_text, encoding="utf-8"), source=config)
    exec_config = replace(exec_config, server=replace(exec_config.server, port=int(port)))
    log.setup(Settings(log_format="text"))

    def on_signals(call: Callable[[], None]) -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, call)

    await run_exec_server(exec_config, started=lambda _server: None, on_signals=on_signals)


async def worker(dsn: str, addresses: str) -> None:
    """Runs jobs until SIGTERM."""
    settings = Settings(
        dsn=dsn, poll_s=0.5, stop_grace_s=5, log_format="text", exec_addresses=addresses, exec_wait_s=600
    )
    await work(make_app(settings))


if __name__ == "__main__":
    asyncio.run({"exec": exec_server, "worker": worker}[sys.argv[1]](*sys.argv[2:]))
    os._exit(0)
