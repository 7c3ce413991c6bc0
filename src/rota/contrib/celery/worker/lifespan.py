"""Sends the start and stop signals of Celery's worker and of its children, and starts the worker's housekeeping."""

import logging
import multiprocessing.util
import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Any, Final

import billiard
from celery import current_task, signals
from celery.app import trace

from rota.contrib.celery import beat, deployments, settings
from rota.contrib.celery.messages import queue_name
from rota.contrib.celery.messaging import adoption
from rota.contrib.celery.worker import housekeeping
from rota.contrib.celery.worker.node import Node
from rota.errors import DatabaseError, RotaError, SettingsError
from rota.io.logs.log import get_logger
from rota.io.logs.records import has_program_handler
from rota.worker.io.children import child_logs

HEARTBEAT_S: Final = 2.0
"""The interval of Celery's signal `heartbeat_sent`, on which liveness probes are often built."""
INDEX_TRIES: Final = 50
STOP_S: Final = 5.0
"""How long a shutdown waits for each thread."""

log = get_logger("rota.worker")


def before_fork(node: Node, options: Mapping[str, Any], *, log_level: str) -> None:
    """Does what Celery's worker does between importing the tasks and starting its pool."""
    celery = node.app
    trace.setup_worker_optimizations(celery, node.hostname)
    signals.celeryd_init.send(sender=node.hostname, instance=node, conf=celery.conf, options=options)
    signals.worker_init.send(sender=node)
    of_logging = (signals.setup_logging, signals.after_setup_logger, signals.after_setup_task_logger)
    if (
        (logfile := options.get("logfile"))
        or any(signal.receivers for signal in of_logging)
        or any(settings.is_changed(celery, name) for name in settings.LOG_SETTINGS)
        or (celery.conf.worker_hijack_root_logger and has_program_handler(logging.root))
    ):
        try:
            celery.log.setup(log_level.upper(), logfile, hostname=node.hostname)
        except (OSError, ValueError) as error:
            if not logfile:
                raise
            raise SettingsError(f"Cannot log to --logfile {logfile!r}: {error}") from None
    elif log_level != "debug" and not (
        "loglevel" in options or trace.logger.level or logging.getLogger("celery").level
    ):
        # As on Celery by default, a success and its result are not logged.
        trace.logger.setLevel(logging.WARNING)
    for step in filter(settings.is_setup_step, [*celery.steps["worker"], *celery.steps["consumer"]]):
        try:
            node.steps.append(step(node, **options))
        except Exception as error:  # It may need a part of Celery's worker, or a flag of its command.
            reason = f"{step!r} raised {error!r}. Run celery worker to use it."
            log.warning("a Celery setting is not honoured", setting="app.steps", reason=reason)
    signals.celeryd_after_setup.send(sender=node.hostname, instance=node, conf=celery.conf)
    # Or each child would search the installed packages for the backend, and import it. A task reports any error.
    with suppress(Exception):
        _ = celery.backend
    signals.worker_before_create_process.send(sender=node)


def of_child(node: Node) -> Iterator[None]:
    """The lifespan of a child process."""
    # Celery's children run the callbacks of `register_after_fork`, which reset connection pools.
    multiprocessing.util._run_after_forkers()  # type: ignore[attr-defined]
    child_logs.RECORD_CONTEXT.append(_task_attributes)
    with socket.socket(socket.AF_UNIX) as lock:
        process = billiard.current_process()
        process.index = _free_index(lock, node.concurrency)
        process.name = multiprocessing.current_process().name = f"ForkPoolWorker-{process.index + 1}"
        node.app.loader.init_worker_process()
        signals.worker_process_init.send(sender=node.hostname)
        yield
    signals.worker_process_shutdown.send(sender=node.hostname, pid=os.getpid(), exitcode=0)


def _task_attributes() -> dict[str, str]:
    """Returns the attributes that Celery's `TaskFormatter` uses outside the task's process."""
    return {"task_name": current_task.name, "task_id": str(current_task.request.id)} if current_task else {}


def _free_index(lock: socket.socket, count: int) -> int:
    """Takes a number below `count` that no sibling has, by which programs choose a GPU or a port. It needs Linux."""
    for _ in range(INDEX_TRIES if sys.platform == "linux" else 0):
        for index in range(count):
            with suppress(OSError):
                lock.bind(f"\0rota-celery-{os.getppid()}-{index}")
                return index
        time.sleep(0.02)  # The child that this one replaces is still exiting.
    return os.getpid() % count


def of_worker(node: Node, queues: Sequence[str] | None, *, served: Sequence[str]) -> Iterator[None]:
    """The lifespan of a worker process that serves these queues, or all. `served` also has those of its roles."""
    connection = node.app.connection_for_read()
    deployments.admit(node.broker, connection.transport.old_broker)
    for name, reason in settings.not_honoured(node.app, node.broker.options):
        log.warning("a Celery setting is not honoured", setting=name, reason=reason)
    shutting_down = cache(
        partial(signals.worker_shutting_down.send, node.hostname, sig="SIGTERM", how="Warm", exitcode=0)
    )

    def heartbeat() -> float:
        if signals.heartbeat_sent.receivers or signals.worker_shutting_down.receivers:
            for row in node.broker.fetch("own_server.sql", socket.gethostname(), os.getpid()):
                signals.heartbeat_sent.send(sender=node)
                if row["draining"]:
                    shutting_down()
        return HEARTBEAT_S

    # Unlike the connection's own channels, this one does not wait for the end of an outage.
    channel = connection.transport.create_channel(connection.transport)

    def declare_queues() -> float:
        for queue in list(node.app.amqp.queues.values()):
            if not queues or queue_name(queue.name) in queues:
                queue(channel).declare()
        return threading.TIMEOUT_MAX

    scheduler, stopping = _scheduler(node), threading.Event()
    loops: list[tuple[Callable[[], float], float]] = [(heartbeat, HEARTBEAT_S)]
    try:
        declare_queues()
        adoption.adopt(node.broker, served)  # A burst may end before the first turn of the threads.
    except DatabaseError:
        loops.append((declare_queues, 0.0))
    if scheduler is not None:
        loops.append((scheduler.tick, 0.0))
    threads = housekeeping.start(node, loops, stopping, queues=lambda: served)
    signals.worker_ready.send(sender=node)
    housekeeping.close_connections()
    yield
    connection.transport.close_connection(None)
    stopping.set()
    shutting_down()
    for thread in threads:
        thread.join(STOP_S)
    if scheduler is not None:
        with suppress(RotaError):
            scheduler.hold(scheduler.schedule.values(), 0.0)
    node.app.loader.shutdown_worker()
    signals.worker_shutdown.send(sender=node)


def _scheduler(node: Node) -> beat.SharedScheduler | None:
    in_workers = beat.runs_in_workers(node.app)
    if not in_workers or "django_celery_beat.models" in sys.modules:
        which = "django-celery-beat's stored schedules" if in_workers else "all schedules"
        log.warning(
            "a Celery setting is not honoured", setting="beat_scheduler", reason=f"Run celery beat for {which}."
        )
    scheduler = beat.SharedScheduler(node.app) if in_workers else None
    return scheduler if scheduler is not None and scheduler.schedule else None
