"""Celery on Redis, with the prefork pool and without a result backend."""

import gc
import os
from collections.abc import Callable
from typing import Any, Final

from celery import Celery, signals

from bench.application.plan import TIMEOUT_S, TRIES, Job, Priority, Task

REDIS_PRIORITIES: Final = {Priority.URGENT: 0, Priority.HIGH: 3, Priority.NORMAL: 6, Priority.LOW: 9}

app = Celery(broker=f"redis+socket://{os.environ['BENCH_REDIS']}")
if os.environ["BENCH_PERSISTENT"]:
    # Without this, Celery closes Django's connections around each task, regardless of CONN_MAX_AGE.
    app.conf.CELERY_DB_REUSE_MAX = 1_000_000
app.autodiscover_tasks()
if os.environ["BENCH_SYSTEM"] == "celery_frozen":
    signals.worker_before_create_process.connect(lambda **_: gc.freeze(), weak=False)


def declare(function: Callable[..., None], task: Task) -> Any:
    """Returns the function as a Celery task."""
    options: dict[str, Any] = {"time_limit": TIMEOUT_S} if task.has_timeout else {}
    if task.has_retries:
        options |= {"max_retries": TRIES - 1, "default_retry_delay": 0, "autoretry_for": (ConnectionError,)}
    return app.task(**options)(function)


def enqueue(declared: Any, job: Job) -> None:
    """Adds one job."""
    declared.apply_async(kwargs=job._asdict(), priority=REDIS_PRIORITIES[job.priority])
