"""The sidecar: a process beside Celery's worker that does its database work, whatever its pool blocks or patches."""

import asyncio
import logging
import os
import pickle
import socket
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from rota.app import App
from rota.app.worker_setup import new_worker, update_worker
from rota.contrib.celery.broker import OUTAGE_S, SQL
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.consumer.bus_client import BusClient
from rota.contrib.celery.consumer.forwarder import CeleryWorker, Forwarder
from rota.contrib.celery.consumer.shared_pool import PoolServer
from rota.contrib.celery.consumer.window import MARK_AFTER_S, WINDOW_MAX, Window
from rota.errors import RotaError
from rota.io.clock import lease_clock
from rota.io.health.state import STARTING
from rota.io.postgres.database import Database
from rota.io.postgres.statements import Statements
from rota.queue.declarations.queues import ALL_ROLES
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.queue.payloads.signatures import read_signature
from rota.queue.retry import Fixed
from rota.settings import Settings
from rota.settings.fields import LIMIT_TABLES, unknown_limits
from rota.settings.shared import shared_values
from rota.worker.handlers.handler import PREFORK
from rota.worker.io.children.child_socket import ChildSocket
from rota.worker.io.leases.watchdog_release import expire
from rota.worker.io.worker import Worker
from rota.worker.recovery.outage_grace import GRACE_S_MAX

NO_QUEUE: Final = "rota-none"
"""Stands in for an empty list of queues, which would mean all of them."""


async def celery_task() -> None:
    """Declares the kind of a Celery task. The `Forwarder` calls no handler."""


vars(celery_task)[PREFORK] = True


class Sidecar:
    """Handles the messages of one Celery worker."""

    def __init__(self, celery: CeleryWorker, setup: protocol.Setup) -> None:
        self._celery, self._setup = celery, setup
        self._settings: Settings = pickle.loads(setup.pickled_settings)  # noqa: S301 - from the parent process
        self.app = App(settings=self._settings)
        self.recorder: StatsRecorder | None = None
        database = Database(replace(self.app.target, application="rota worker"), size=self._settings.job_pool_size)
        self._bus = BusClient(database, setup, celery.control)
        self._forwarder = Forwarder(
            celery, database, on_command=self._bus.wake, cancel_grace_s=self._settings.cancel_grace_s
        )
        self._worker: Worker | None = None
        self._wanted: protocol.Consume | None = None
        """None while Celery's consumer is stopped."""
        self._loops: list[asyncio.Task[None]] = []
        self._group = asyncio.TaskGroup()

    def unready(self) -> str | None:
        """Returns why Celery's worker is not ready, or None if it is. Any thread may call it."""
        return STARTING if self._worker is None else self._worker.unready

    async def run(self, messages: AsyncIterator[Any]) -> None:
        """Returns when Celery's worker has shut down or died, and its jobs are settled."""
        logging.root.addHandler(_LogForwarder(self._celery.control, is_read=lambda: self._wanted is not None))
        loop, address = asyncio.get_running_loop(), self._setup.address
        pool = PoolServer(Statements(self._forwarder.database, SQL), self._setup.secret)
        connection = partial(_PoolConnection, self._celery, self._start, pool)
        server = await loop.create_unix_server(connection, address, backlog=socket.SOMAXCONN)
        async with self._group as group:
            reading = group.create_task(self._read(messages))
            # The worker's forks may keep its sockets open.
            while not reading.done() and os.getppid() == self._celery.pid:
                await asyncio.wait([reading], timeout=MARK_AFTER_S)
                if self._worker is not None:
                    self._window.tick()
            await asyncio.wait([reading], timeout=MARK_AFTER_S)
            reading.cancel()
            self._drain()
            for job in self._celery.jobs.values():
                job.end(None)
            if self._worker is not None:
                await self._stop_when_written(self._worker)
            for task in self._loops:
                task.cancel()
        server.close()
        await self._bus.close()
        if not address.startswith("\0"):
            Path(address).unlink(missing_ok=True)  # noqa: ASYNC240 - nothing else runs any more

    async def _read(self, messages: AsyncIterator[Any]) -> None:
        async for message in messages:
            match message:
                case protocol.Ended() if job := self._celery.jobs.get(message.tag):
                    job.end(message)
                case protocol.Publish():
                    self._bus.publish(message)
                case protocol.Consume():
                    self._consume(message)
                case protocol.Drain():
                    self._drain()
                case protocol.Signalled() if self._worker is not None:
                    self._loops.append(self._group.create_task(self._forwarder.note_shutdown()))
                case protocol.Close():
                    for tag, job in self._celery.jobs.items():
                        job.end(protocol.Ended(tag))
                    return

    def _consume(self, wanted: protocol.Consume) -> None:
        before, self._wanted = self._wanted, wanted
        if self._worker is None:
            self._start_worker(self._app_for(wanted))
        elif before is None or (wanted.queues, wanted.roles) != (before.queues, before.roles):
            update_worker(self._forwarder.worker, self._app_for(wanted))
            self._forwarder.worker.change_readiness("resume")
        self._forwarder.threads = 1 if wanted.is_green else wanted.concurrency + 1
        self._forwarder.accept(wanted.queues)
        self._bus.announce(wanted.queues)
        self._window.resize(wanted.window, wanted.concurrency, wanted.start_once)

    def _start_worker(self, app: App) -> None:
        self._worker = new_worker(
            app, clients=app, ends_process=False, metering=self.recorder, consumer=self._forwarder
        )
        self._window = Window(self._celery, self._forwarder)
        self._group.create_task(self._worker.run(wait_for_database=True))
        self._loops = [self._group.create_task(loop) for loop in (self._window.run(), self._bus.run(self._worker))]

    def _app_for(self, wanted: protocol.Consume) -> App:
        queues = tuple(wanted.queues) or (NO_QUEUE,)
        # The settings may also limit the program's own Rota tasks.
        others = unknown_limits(self._settings, list(wanted.roles))
        limits: dict[str, Any] = {
            table: {name: limit for name, limit in getattr(self._settings, table).items() if name not in others}
            for table in LIMIT_TABLES
        }
        app = App(
            settings=replace(
                self._settings,
                queue=queues,
                role=(ALL_ROLES,),
                roles={},
                role_concurrency={},
                concurrency=wanted.concurrency,
                pool=Settings().pool,
                prefetch=False,
                max_jobs_per_worker=None,
                max_memory_per_worker_mib=None,
                **limits,
            )
        )
        app._ordered_queues = wanted.ordered
        dropped = shared_values(self._settings).keys() - shared_values(app.settings).keys()
        app._uncompared_settings = {*self._setup.ignored_settings, *dropped}
        for kind, role in wanted.roles.items():
            app.job(kind, queue=role, limit=WINDOW_MAX, retry=Fixed(1), at_most_once=False)(celery_task)
        for kind, text in wanted.signatures.items():
            app._registry.describe(kind, partial(read_signature, text))
        return app

    def _drain(self) -> None:
        if self._wanted is not None:
            self._wanted = None
            self._forwarder.worker.change_readiness("drain")
            self._forwarder.drain()

    async def _stop_when_written(self, worker: Worker) -> None:
        handle = self._forwarder.worker
        # A finished task must not run again only because the database was restarting.
        await handle.flush(timeout_s=OUTAGE_S)
        gives_up_at = lease_clock() + OUTAGE_S
        while self._forwarder.has_lost_jobs and lease_clock() < gives_up_at:
            try:
                await expire(self.app.target, worker.holder)
                # An outage may have just ended. The leases that `expire` has marked get no grace period.
                await handle.claim_loop.claimer.store.sweep(
                    grace_s=OUTAGE_S, takes=list(handle.slots.kinds), outage_grace_s=GRACE_S_MAX
                )
                break
            except RotaError, OSError:
                await asyncio.sleep(1)
        worker.stop()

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
            self._window.start(job, on_stored, once=start.once)


class _PoolConnection(asyncio.Protocol):
    """Any local process can connect, but only the pool knows the tags and the secret."""

    def __init__(
        self,
        celery: CeleryWorker,
        on_start: Callable[[protocol.Start, Callable[[bytes], None]], None],
        pool: PoolServer,
    ) -> None:
        self._on_start, self._decoder = on_start, protocol.decoder(protocol.REQUEST_BYTES_MAX)
        self._celery, self._pool = celery, pool
        self._fetching: asyncio.Task[None] | None = None

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        for message in self._decoder.feed(data):
            if isinstance(message, protocol.Fetch):
                self._fetching = asyncio.create_task(self._pool.answer(message, self._transport))
            elif isinstance(message, protocol.Start):
                self._on_start(message, self._reply)
            elif isinstance(message, protocol.Storing) and (job := self._celery.jobs.get(message.tag)):
                job.has_returned = True

    def connection_lost(self, _error: Exception | None) -> None:
        # The state of an interrupted task must not overwrite the failure that Celery stores next.
        if self._fetching is not None:
            self._fetching.cancel()

    def _reply(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(data)


class _LogForwarder(logging.StreamHandler):  # type: ignore[type-arg]
    """Passes warnings and errors to the worker's log. Once that stops reading, they go to standard error."""

    def __init__(self, control: ChildSocket, *, is_read: Callable[[], bool]) -> None:
        super().__init__()
        self._loop, self._control, self._is_read = asyncio.get_running_loop(), control, is_read

    def emit(self, record: logging.LogRecord) -> None:
        if self._is_read() and record.levelno < logging.CRITICAL:
            self._loop.call_soon_threadsafe(
                self._control.send, protocol.Log(record.name, record.levelno, self.format(record))
            )
        else:
            super().emit(record)
