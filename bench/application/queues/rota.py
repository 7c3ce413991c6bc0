"""Rota as the backend of Django's tasks, with default settings."""

import os
from collections.abc import Callable, Iterator
from typing import Any, Final

import django

import rota
from bench.application.plan import TIMEOUT_S, TRIES, Job, Task
from rota.contrib.django import job_options, make_app

if django.VERSION >= (6,):
    from django.tasks import task as django_task
else:
    from django_tasks import task as django_task

WITH_TIMEOUTS: Final = os.environ["BENCH_SYSTEM"] != "rota_no_timeouts"

app = make_app()


@app.enqueue_middleware
def add_tenant(job: rota.PendingJob) -> Iterator[None]:
    """Sets the tenant, for which Django's tasks have no option."""
    job.tenant = f"tenant-{job.payload['kwargs']['tenant']}"
    yield


def declare(function: Callable[..., None], task: Task) -> Any:
    """Returns the function as a Django task."""
    options: dict[str, Any] = {"timeout_s": TIMEOUT_S} if task.has_timeout and WITH_TIMEOUTS else {}
    if task.has_retries:
        options |= {"max_tries": TRIES, "retry": rota.Fixed(0), "retry_on": ConnectionError}
    return django_task(job_options(**options)(function))


def enqueue(declared: Any, job: Job) -> None:
    """Adds one job."""
    declared.using(priority=job.priority).enqueue(**job._asdict())
