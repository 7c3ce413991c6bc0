"""Moves the jobs that release 0.7.0 has queued under a queue's plain name to that queue."""

import json
import time
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import batched
from typing import Any, Final
from uuid import UUID

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.messages import plain_name, queue_name, stem_of
from rota.contrib.celery.messaging.bindings import Binding
from rota.io.logs.log import get_logger
from rota.io.postgres.statements import Statements
from rota.queue.io.statements import queue_statements

EVERY_S: Final = 5.0
"""The shortest pause between two searches. They are repeated because processes of 0.7.0 keep adding jobs."""
PAUSE_FACTOR: Final = 50
"""A search reads the whole backlog under a plain name, so the pause is at least this many times its duration."""
READ_JOBS: Final = 100_000
"""How many IDs of one route a search returns."""
MOVE_JOBS: Final = 1000
"""How many jobs one statement moves."""

log = get_logger("rota.worker")


def adopt(broker: Broker, queues: Iterable[str]) -> float:
    """Moves jobs to these queues, which have Rota's names. Returns the seconds until the next call."""
    stems = {queue: stem for queue in queues if (stem := stem_of(queue)) is not None}
    if not stems:
        return EVERY_S
    began = time.monotonic()
    bindings = [Binding(*row) for row in broker.fetch("all_bindings.sql")]
    # A long name has a shorter stem.
    stems |= {name: plain_name(one.queue) for one in bindings if (name := queue_name(one.queue)) in stems}
    rows = broker.fetch("plain_routes.sql", list(stems.values()), READ_JOBS)
    pause_s = max(EVERY_S, PAUSE_FACTOR * (time.monotonic() - began))
    for row in rows:
        candidates = [queue for queue, stem in stems.items() if stem == row["queue"]]
        if (queue := destination(row["queue"], _route_of(row), candidates, bindings)) is not None:
            for ids in batched(map(UUID, row["ids"]), MOVE_JOBS, strict=False):
                broker.run(partial(_move, ids, queue))
            log.info("jobs were moved to their Celery queue", source=row["queue"], queue=queue, count=len(row["ids"]))
            if len(row["ids"]) == READ_JOBS:
                pause_s = 0.0
    return pause_s


def destination(
    plain: str, route: tuple[str, str], candidates: Sequence[str], bindings: Collection[Binding]
) -> str | None:
    """Returns the candidate to which a job under a plain name belongs, or None.

    A job whose route leads elsewhere was moved there by hand. It stays only if a Celery queue has the plain name.
    """
    exchange, key = route
    reached = {one.queue for one in bindings if one.exchange == exchange and one.matches(key)} if exchange else {key}
    owners = {queue_name(one) for one in reached if plain_name(one) == plain}
    if plain in (owners or {one.queue for one in bindings}):
        return None
    return next((queue for queue in candidates if queue in owners or not owners), None)


def _route_of(row: Any) -> tuple[str, str]:
    with suppress(TypeError, ValueError):
        return json.loads(row["exchange"]), json.loads(row["routing_key"])
    return "", ""


async def _move(ids: Sequence[UUID], queue: str, sql: Statements) -> None:
    await queue_statements(sql.database).fetch("move.sql", list(ids), None, None, None, queue, None)
