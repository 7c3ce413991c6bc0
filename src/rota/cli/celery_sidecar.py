"""The program that `celery worker` starts as its sidecar. It is not a command."""

import signal
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import Any

from rota.cli import runtime
from rota.cli.health import ServiceHealth
from rota.cli.worker_metrics import serve_metrics, stats_recorder
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.consumer.forwarder import CeleryWorker
from rota.contrib.celery.consumer.sidecar import Sidecar
from rota.errors import SettingsError
from rota.io.logs.log import get_logger
from rota.worker.io.children.child_socket import ChildSocket


def main(parent: int, *descriptors: int) -> None:
    """Takes the worker's process ID, and the two sockets that `Link` describes."""
    # A service manager sends these to all processes, but the leases must last until the worker has stopped.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT):
        signal.signal(number, signal.SIG_IGN)
    runtime.run(_serve(parent, descriptors))


async def _serve(parent: int, descriptors: tuple[int, ...]) -> None:
    tasks, control = (ChildSocket(socket.socket(fileno=one)) for one in descriptors)
    messages = _messages(tasks)
    sidecar = Sidecar(CeleryWorker(parent, tasks, control), await anext(messages))
    sidecar.recorder = recorder = stats_recorder(sidecar.app.settings, folder=None, alone=True)
    health = ServiceHealth()
    health.unready = sidecar.unready
    health.watch_loop()
    try:
        health.configure(sidecar.app.settings)
    except SettingsError as error:  # The workers of `celery multi` share their environment, and so their ports.
        get_logger("rota.health").warning("this worker answers no probes", error=str(error))
    async with AsyncExitStack() as stack:
        try:
            await stack.enter_async_context(serve_metrics(sidecar.app, recorder.snapshot if recorder else None, health))
        except SettingsError as error:
            get_logger("rota.metrics").warning("this worker serves no metrics", error=str(error))
        await sidecar.run(messages)


async def _messages(sock: ChildSocket) -> AsyncIterator[Any]:
    decoder = protocol.decoder()
    while data := await sock.receive():
        for message in decoder.feed(data):
            yield message
