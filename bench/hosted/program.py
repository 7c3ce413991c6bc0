"""A Celery program with 40 tasks. Its settings are the defaults, and the JSON object in `BENCH_CELERY`."""

import fcntl
import json
import os
import time
from typing import Any, Final

import celery
from celery import signals

from bench.application import records

TASKS: Final = 40
READY: Final = "ready"
"""The file that has a record for each worker that has started."""
GATE: Final = "gate"
"""The file that the sender locks while it builds a backlog."""

app = celery.Celery()
app.conf.update(json.loads(os.environ.get("BENCH_CELERY", "{}")))


def _declare(index: int) -> Any:
    def increment(number: int, sleep_s: float = 0) -> int:
        with records.recorded(records.RUNS, number):
            if sleep_s:
                time.sleep(sleep_s)
        return number + 1

    return app.task(increment, name=f"task_{index}")


_declared: Final = [_declare(index) for index in range(TASKS)]


def task(number: int) -> Any:
    """Returns the task of a job."""
    return _declared[number % TASKS]


def _wait_at_gate() -> None:
    with open(GATE) as gate:
        fcntl.flock(gate, fcntl.LOCK_SH)


block: Final = app.task(_wait_at_gate, name="block")


def _record_start(**_: Any) -> None:
    with records.recorded(READY, os.getpid()):
        pass


signals.worker_ready.connect(_record_start)
