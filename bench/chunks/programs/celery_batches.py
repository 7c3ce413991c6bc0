"""celery-batches on Redis, without a result backend."""

import functools
import sys
from typing import Final

import psycopg
from celery import Celery
from celery_batches import Batches, SimpleRequest

from bench.chunks import call

FLUSH_INTERVAL_S: Final = 1
"""Its timer also flushes during a backlog, so a shorter interval would make the batches smaller."""

app = Celery(broker=f"redis+socket://{call.REDIS}")
# As the manual of celery-batches says. With a limit, a worker cannot fill its batches.
app.conf.worker_prefetch_multiplier = 0


@app.task(name="handle", base=Batches, flush_every=call.SIZE, flush_interval=FLUSH_INTERVAL_S)
def handle(requests: list[SimpleRequest]) -> None:
    """Makes one call for many messages."""
    call.run([request.args[0] for request in requests], _connection())


@functools.cache
def _connection() -> psycopg.Connection | None:
    return psycopg.connect(call.DSN, autocommit=True) if call.WORKLOAD == "upsert" else None


if __name__ == "__main__":
    for number in range(int(sys.argv[2])):
        handle.delay(call.item(number))
