"""The 40 tasks as a Celery program with default settings.

The variants `redis` and `rota` name the broker and result backend. `redis_results` uses Rota only as the broker.
"""

import asyncio
import os
from typing import Any

import celery

from bench.everyday import job, tasks

app = celery.Celery()
if job.VARIANT == "redis":
    app.conf.broker_url = f"redis+socket://{job.ADDRESS}"
else:
    os.environ["ROTA_DSN"] = job.ADDRESS
    app.conf.update(broker_url="redis://", broker_transport="rota.contrib.celery:Transport")
if job.CALLS:
    app.conf.result_backend = "rota.contrib.celery:Backend" if job.VARIANT == "rota" else f"redis+socket://{job.REDIS}"
declared = [app.task(function) for function in tasks.FUNCTIONS]


def collect(results: list[int]) -> list[int]:
    """The callback of the chord."""
    return results


callback = app.task(collect) if job.CALLS else None


def setup() -> None:
    """Installs Rota's schema, if Rota is the broker."""
    if job.VARIANT != "redis":
        import rota
        from rota.io.postgres import migrate

        asyncio.run(migrate.up(rota.App(dsn=job.ADDRESS).target))


def enqueue(number: int) -> None:
    """Adds one job."""
    _task(number).delay(number)


def get(numbers: range) -> None:
    """Sends each job, and waits for its result before it sends the next."""
    for number in numbers:
        _check(_task(number).delay(number), number + 1)


def chain(numbers: range) -> None:
    """Runs the jobs as a chain, and waits for its result."""
    _check(celery.chain(*(_task(number).s() for number in numbers)).delay(numbers.start), numbers.stop)


def chord(numbers: range) -> None:
    """Runs the jobs as the header of a chord, and waits for the result of its callback."""
    assert callback is not None
    header = [_task(number).s(number) for number in numbers]
    _check(celery.chord(header)(callback.s()), [number + 1 for number in numbers])


def _task(number: int) -> Any:
    return declared[tasks.index(number)]


def _check(result: Any, expected: object) -> None:
    if (value := result.get()) != expected:
        raise SystemExit(f"The result is {value!r:.200}, but should be {expected!r:.200}.")
