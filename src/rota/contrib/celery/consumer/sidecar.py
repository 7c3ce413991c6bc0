"""The sidecar: a process beside Celery's worker that does its database work, whatever its pool blocks or patches."""

import asyncio
import os
import pickle
import signal
import socket
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from rota.app import App
from rota.app.worker_setup import new_worker
from rota.cli import runtime
from rota.cli.worker_metrics import serve_metrics, stats_recorder
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.consumer.forwarder import CeleryWorker
from rota.contrib.celery.consumer.relay import Relay
from rota.contrib.celery.consumer.worker import MARK_AFTER_S, WINDOW_MAX, SidecarWorker
from rota.io.logs.log import setup_as
from rota.queue.retry import Fixed
from rota.queue.role import ALL_ROLES, WEBHOOK_ROLE
from rota.settings import Settings
from rota.worker.handler import PREFORK
from rota.worker.io.children.child_socket import ChildSocket

START_BYTES_MAX: Final = 64 * WINDOW_MAX


async def celery_task() -> None:
    """Declares the kind of a Celery task. The `Forwarder` calls no handler."""


vars(celery_task)[PREFORK] = True


def main(parent: int, tasks: int, control: int) -> None:
    """The entry point. The arguments are the worker's process ID, and the descriptors that `Link` describes."""
    # A service manager sends these to all processes, but the leases must last until the worker has stopped.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT):
        signal.signal(number, signal.SIG_IGN)

    async def serve() -> None:
        celery = CeleryWorker(
            parent, ChildSocket(socket.socket(fileno=tasks)), ChildSocket(socket.socket(fileno=control))
        )
        messages = _messages(celery.tasks)
        await Sidecar(celery, await anext(messages)).run(messages)

    runtime.run(serve())


async def _messages(sock: ChildSocket) -> AsyncIterator[Any]:
    decoder = protocol.decoder()
    while data := await sock.receive():
        for message in decoder.feed(data):
            yield message


class Sidecar:
    """Handles the messages of one Celery worker."""

    def __init__(self, celery: CeleryWorker, setup: protocol.Setup) -> None:
        self._celery, self._setup = celery, setup
        self._settings: Settings = pickle.loads(setup.pickled_settings)  # noqa: S301 - from the parent process
        self._app = App(settings=self._settings)
        self._recorder = stats_recorder(self._settings, folder=None, alone=True)
        self._workers: list[SidecarWorker] = []
        self._current: SidecarWorker | None = None
        self._wanted = protocol.Consume([], {}, 0, 0)
        self._relay = Relay(self._app, setup, celery.control)
        self._group = asyncio.TaskGroup()

    async def run(self, messages: AsyncIterator[Any]) -> None:
        """Returns when Celery's worker has shut down or died, and its jobs are settled."""
        # Celery logs the ordinary course of things.
        setup_as(self._settings.log_format, self._settings.log_level.replace("info", "warning"))
        loop, address = asyncio.get_running_loop(), self._setup.address
        server = await loop.create_unix_server(partial(_PoolConnection, self._start), address, backlog=socket.SOMAXCONN)
        async with serve_metrics(self._app, self._recorder.snapshot if self._recorder else None), self._group as group:
            reading = group.create_task(self._read(messages))
            loops = [reading, group.create_task(self._relay.run())]
            # The worker's forks may keep its sockets open.
            while not reading.done() and os.getppid() == self._celery.pid:
                await asyncio.wait([reading], timeout=MARK_AFTER_S)
                for worker in self._workers:
                    worker.tick()
            await asyncio.wait([reading], timeout=MARK_AFTER_S)
            for task in loops:
                task.cancel()
            self._drain()
            for job in self._celery.jobs.values():
                job.end(None)
        server.close()
        await self._relay.close()
        if not address.startswith("\0"):
            Path(address).unlink(missing_ok=True)  # noqa: ASYNC240 - nothing else runs any more

    async def _read(self, messages: AsyncIterator[Any]) -> None:
        async for message in messages:
            match message:
                case protocol.Ended() if job := self._celery.jobs.get(message.tag):
                    job.end(message)
                case protocol.Publish():
                    self._relay.publish(message)
                case protocol.Consume():
                    self._consume(message)
                case protocol.Drain():
                    self._drain()
                case protocol.Close():
                    for tag, job in self._celery.jobs.items():
                        job.end(protocol.Ended(tag))
                    return

    def _consume(self, wanted: protocol.Consume) -> None:
        if self._current is None or (wanted.queues, wanted.roles) != (self._wanted.queues, self._wanted.roles):
            if self._current is not None:
                self._current.drain()
            self._current = self._new_worker(wanted)
            self._workers.append(self._current)
            self._group.create_task(self._run_worker(self._current))
            self._relay.announce(wanted.queues, list(self._workers))
        self._wanted = wanted
        self._current.resize(wanted.window, wanted.concurrency)

    def _new_worker(self, wanted: protocol.Consume) -> SidecarWorker:
        app = App(settings=replace(
            self._settings, queue=(*wanted.queues, WEBHOOK_ROLE), role=(ALL_ROLES,), roles={}, role_concurrency={},
            concurrency=wanted.concurrency, pool=Settings().pool, prefetch=False, max_jobs_per_worker=None,
            max_memory_per_worker_mib=None,
        ))  # fmt: skip
        for kind, role in wanted.roles.items():
            app.job(kind, role=role, limit=WINDOW_MAX, retry=Fixed(1), at_most_once=False)(celery_task)
        make = partial(SidecarWorker, self._celery, self._relay.wake)
        return cast(
            "SidecarWorker", new_worker(app, clients=app, ends_process=False, metering=self._recorder, make=make)
        )

    async def _run_worker(self, worker: SidecarWorker) -> None:
        await worker.run(wait_for_database=True)
        self._workers.remove(worker)

    def _drain(self) -> None:
        self._current = None
        for worker in self._workers:
            worker.drain()
        for job in self._celery.jobs.values():
            if not job.run.started:
                job.end(None)

    def _start(self, start: protocol.Start, reply: Callable[[bytes], None]) -> None:
        """Starts all jobs of a call, or none."""
        jobs, stored = [job for tag in start.tags if (job := self._celery.jobs.get(tag))], list[bool]()

        def on_stored(is_stored: bool) -> None:
            stored.append(is_stored)
            if len(stored) == len(jobs):
                allowed = all(stored) and not any(job.ended.done() or job.run.must_stop() for job in jobs)
                for job in jobs if allowed else ():
                    job.start, job.run.started = start, True
                reply(protocol.ALLOWED if allowed else protocol.REFUSED)

        if len(jobs) < len(start.tags):
            reply(protocol.REFUSED)
            return
        for job in jobs:
            next(one for one in self._workers if one.holds(job)).start(job, on_stored, once=start.once)


class _PoolConnection(asyncio.Protocol):
    """Any local process can connect, but only the pool knows the tags."""

    def __init__(self, on_start: Callable[[protocol.Start, Callable[[bytes], None]], None]) -> None:
        self._on_start, self._decoder = on_start, protocol.decoder(START_BYTES_MAX)

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        for start in self._decoder.feed(data):
            self._on_start(start, self._reply)

    def _reply(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(data)
