"""Wires up metrics for the commands that run workers: each process records statistics, and one serves `/metrics`."""

import asyncio
import contextlib
import os
import shutil
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from pathlib import Path

from rota.app import App
from rota.cli.each_database import covered
from rota.io.health.state import Health
from rota.io.logs import log
from rota.io.postgres.database import keep_no_idle_connection
from rota.model.metrics import Family, labelled
from rota.queue.io.machines import MachineStore
from rota.queue.io.store import Store
from rota.queue.monitor.io.metrics import QueueMetrics, QueueSnapshot, StatsFolder
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.queue.monitor.worker_stats import WorkerStats, add_up, zeros
from rota.settings import Settings
from rota.settings.databases import selected
lazy from rota.io.net.prometheus import MetricsServer

ReadStats = Callable[[], WorkerStats]


@contextlib.contextmanager
def stats_folder(settings: Settings) -> Iterator[Path | None]:
    """Yields a temporary directory for the statistics of worker processes, or `None` if metrics are disabled."""
    if settings.metrics_port is None:
        yield None
    else:
        # Not a `TemporaryDirectory`, whose exit hook the forks would inherit.
        folder = tempfile.mkdtemp(prefix="rota-meters-")
        try:
            for name in covered(settings):
                Path(folder, name).mkdir()
            yield Path(folder)
        finally:
            shutil.rmtree(folder, ignore_errors=True)


def stats_recorder(settings: Settings, *, folder: Path | None, alone: bool) -> StatsRecorder | None:
    """Returns this worker process's recorder, or `None` if metrics are disabled.

    A supervised process writes to a file that its parent reads. A process started with `--alone` keeps its statistics
    in memory.
    """
    if folder is not None:
        return StatsRecorder(StatsFolder.file(folder, os.getpid()))
    return StatsRecorder() if alone and settings.metrics_port is not None else None


def retire_stats(recorder: StatsRecorder | None, *, folder: Path | None) -> None:
    """Leaves this process's totals to its parent, before a restart with the same process ID overwrites its file."""
    if recorder is not None and folder is not None:
        recorder.write()
        with contextlib.suppress(OSError):
            # No process has a negative ID, so the parent counts this file as that of one that has exited.
            StatsFolder.file(folder, os.getpid()).rename(StatsFolder.file(folder, -time.time_ns()))


@contextlib.asynccontextmanager
async def serve_metrics(
    app: App, read_stats: ReadStats | Mapping[str, ReadStats] | None, health: Health | None = None
) -> AsyncIterator[None]:
    """Serves `/metrics` for the duration of the block.

    Args:
        app: The application, whose database is queried on a scrape.
        read_stats: Returns the statistics of the worker processes, or does so for each database by its name. If
            `None`, nothing is served.
        health: If given, the probes are answered on the same port.
    """
    if read_stats is None:
        yield
        return
    # Imported here because the web server is slow to import, and most commands do not need it.
    # A supervisor must not keep a connection between two scrapes.
    keep_no_idle_connection()
    settings = app.settings
    if isinstance(read_stats, Mapping):
        metrics = {name: _queue_metrics(app.on(name), read) for name, read in read_stats.items()}
    else:
        metrics = {selected(settings.database, settings.databases) or "": _queue_metrics(app, read_stats)}

    async def families() -> list[Family]:
        found = dict(zip(metrics, await asyncio.gather(*(each.families() for each in metrics.values())), strict=True))
        return labelled("database", found) if settings.databases else found[""]

    server = MetricsServer(
        families,
        prefix=settings.metrics_prefix,
        host=settings.metrics_host,
        port=settings.metrics_port or 0,
        token=settings.metrics_token,
        health=health,
    )
    await server.start()
    log.get_logger("rota.metrics").info("metrics are served", port=server.port)
    try:
        yield
    finally:
        await server.stop()
        for each in metrics.values():
            await each.stop()
        await app.stop()


def _queue_metrics(app: App, read_stats: ReadStats) -> QueueMetrics:
    async def query_snapshot(ended: bool) -> QueueSnapshot:
        database = await app._database()
        queries = MonitorQueries(database)
        orphans = sorted({orphan.kind for orphan in await Store(database).orphan_kinds()})
        counts, demanded = await queries.counts(ended=ended), await queries.demanded(orphans)
        resting = await MachineStore(database).resting()
        return QueueSnapshot(counts, orphans, demanded, (await queries.queues()).queues, resting)

    initial = zeros(app._handlers, exec_calls=bool(app.settings.exec_addresses))
    return QueueMetrics(lambda: add_up([initial, read_stats()]), query_snapshot)


def stats_reader(
    settings: Settings, folder: Path | None, *, living: Callable[[], set[int]]
) -> ReadStats | dict[str, ReadStats] | None:
    """Returns `read_stats` of `serve_metrics` for the supervised processes, whose IDs `living` returns."""
    if folder is None:
        return None
    each: dict[str, ReadStats] = {name: StatsFolder(folder / name, living=living).read for name in covered(settings)}
    return each or StatsFolder(folder, living=living).read
