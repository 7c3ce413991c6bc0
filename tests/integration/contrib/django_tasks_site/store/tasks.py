"""The store's Django tasks."""

import asyncio
import os
import time
from typing import Annotated

from django.db import transaction

import rota
from rota.contrib.django import job_options
from store.interface import task
from store.models import Signal


class OutOfStock(Exception):
    """An exception of the project's own."""


@task
def add(a, b=0):
    """Returns a tuple, which comes back as a list."""
    return (a + b,)


@task
async def add_later(a, b):
    """Uses the ORM from a coroutine."""
    await Signal.objects.acount()
    return a + b


@task
def sell_out():
    """Raises an exception of the project."""
    raise OutOfStock("no more tea")


@task
async def sell_out_later():
    """Raises an exception from a coroutine."""
    raise OutOfStock("no more tea")


@task
def return_a_set():
    """Returns what JSON cannot hold."""
    return {1}


@task(takes_context=True)
@job_options(max_tries=3, retry=rota.Fixed(0))
def third_time(context):
    """Fails twice, and then describes its context."""
    if context.attempt < 3:
        raise (KeyError if context.attempt == 1 else OutOfStock)(context.attempt)
    result = context.task_result
    return [result.id, result.status, [error.exception_class_path for error in result.errors]]


@task
@job_options(max_tries=3, retry=rota.Fixed(0), retry_on=KeyError, isolation="process")
def sell_out_apart():
    """Raises an exception that is not retried, in a child process."""
    raise OutOfStock("no more tea")


@task(takes_context=True)
@job_options(isolation="process")
def describe_process(context):
    """Uses the ORM and the lifespan's state in a child process."""
    assert Signal.objects.filter(result_id=context.task_result.id).exists()
    return [os.getpid(), context.task_result.worker_ids, rota.current().state["table"]]


@task
@job_options(timeout_s=0.1)
async def hang():
    """Runs until its timeout."""
    await asyncio.Event().wait()


@task
@job_options(timeout_s=3600)
def expire():
    """Returns too late. A real wait would let the timeout interrupt the receivers on a slow machine."""
    rota.current()._host.timeout._ends_at = 0


@task
@job_options(timeout_s=3600)
async def expire_later():
    """Is cancelled at its timeout."""
    expire.func()
    asyncio.current_task().cancel()
    await asyncio.Event().wait()


@task
def outlast_the_lease():
    """Reports no progress, and returns once its lease has been renewed twice."""
    from rota.contrib.django.models import Job

    ends = set()
    while len(ends) < 3:
        ends.add(Job.objects.get(pk=rota.current().id).lease_until)
        time.sleep(0.05)


@task(queue_name="Mail.Out", priority=7)
def send_mail():
    """Belongs to another queue."""


@task
def enqueue_another():
    """Returns the ID of the task that it enqueues."""
    return add.enqueue(1).id


@task
@job_options(compensate=True)
def refund_when_cancelled():
    """Waits until it is cancelled, refunds, and returns."""
    ctx = rota.current()
    try:
        ctx.wait_sync("approval")
    except rota.JobCancelled:
        ctx.step_sync("refund", str, "refunded")


def atomic(name):
    """Provides a row in a transaction."""
    with transaction.atomic():
        yield Signal.objects.create(result_id=f"provided {name}", data=[])


@task
def with_row(name, row: Annotated[Signal, rota.Depends(atomic)], *, as_set=False):
    """Has a dependency. Rota could store the set, but Django refuses it."""
    return {1} if as_set else row.result_id


@task
async def with_row_later(name, row=rota.Depends(atomic)):
    """Has a dependency, as a coroutine."""
    return row.result_id
