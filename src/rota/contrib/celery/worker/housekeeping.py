"""Runs the background threads of both kinds of worker."""

import threading
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final

from rota.contrib.celery import deployments
from rota.contrib.celery.broker import Broker, broker_of_results, uses_django
from rota.contrib.celery.messages import queue_name
from rota.contrib.celery.messaging import adoption
from rota.contrib.celery.remote_control import control
from rota.contrib.celery.worker import reports
from rota.contrib.celery.worker.node import Node
from rota.errors import DatabaseError
from rota.io.logs.log import get_logger
from rota.io.postgres.chunks import Chunks

PRUNE_S: Final = 60.0
ERROR_WAIT_S: Final = 3.0

log = get_logger("rota.worker")


def start(
    node: Node,
    loops: Sequence[tuple[Callable[[], float], float]],
    stopping: threading.Event,
    *,
    queues: Callable[[], Iterable[str]],
    eventer: Callable[[], Any] = lambda: None,
) -> list[threading.Thread]:
    """Starts the threads that every worker needs, and one for each function, which first waits for its seconds."""
    adopt_at = 0.0

    def report() -> float:
        nonlocal adopt_at
        # In one thread, so that both can use the sidecar's connection.
        if (now := time.monotonic()) >= adopt_at:
            adopt_at = now + adoption.EVERY_S
            adopt_at = now + adoption.adopt(node.broker, queues())
        return reports.report_next(node, eventer())

    loops = [(partial(prune, node, stopping.is_set), PRUNE_S), (report, 0.0), *loops]
    threads = [
        threading.Thread(target=_repeat, args=(*loop, stopping), name="rota-celery", daemon=True) for loop in loops
    ]
    for thread in threads:
        thread.start()
    return threads


def prune(node: Node, is_stopping: Callable[[], bool] = lambda: False) -> float:
    """Deletes expired rows, also in the result backend's database, and purges the broadcast queues of dead workers.

    It also renews the record that keeps other deployments out of the schema.
    """
    if (old_broker := node.app.connection_for_read().transport.old_broker).description:
        deployments.note(node.broker, old_broker)
    url = str(node.app.backend_cls or node.app.conf.result_backend)
    brokers = {node.broker, broker_of_results(url, node.app.connection_for_read())}
    for broker in brokers:
        Chunks(is_late=is_stopping).delete_sync(partial(_delete_expired, broker))
    for row in node.broker.fetch("prune_bindings.sql"):
        control.purge(node.broker, queue_name(row["queue"]))
    return PRUNE_S


def _delete_expired(broker: Broker, limit: int) -> int:
    (row,) = broker.fetch("prune.sql", limit)
    return int(row["removed"])


def _repeat(work: Callable[[], float], wait_s: float, stopping: threading.Event) -> None:
    while not stopping.wait(wait_s):
        wait_s = ERROR_WAIT_S
        try:
            try:
                wait_s = work()
            finally:
                close_connections()
        except DatabaseError as error:
            log.warning("Celery's housekeeping waits for the database", error=str(error))
        except Exception:
            log.exception("Celery's housekeeping failed")


def close_connections() -> None:
    """Closes what a schedule, an errback or a receiver has opened in this thread."""
    if uses_django():
        from django.db import connections  # noqa: PLC0415 - needs Django

        connections.close_all()
