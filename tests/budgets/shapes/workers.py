"""The workers whose statements are counted. Each is a context manager that calls `job` for every job that it runs."""

import asyncio
import os
import pickle
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from uuid import uuid4

import rota
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.consumer.forwarder import CeleryWorker
from rota.contrib.celery.consumer.sidecar import Sidecar
from rota.settings import Settings
from tests.budgets.shapes.catalogue import Shape

SLOTS = 2
TASKS = ["send", *(f"task{number}" for number in range(1, 30))]
"""With this many tasks, a worker refills its slots between two surveys."""

Job = Callable[[], Awaitable[None]]


def settings_of(dsn: str, shape: Shape) -> Settings:
    return replace(rota.App(dsn=dsn).settings, queue=shape.queues)


@asynccontextmanager
async def rota_worker(dsn: str, shape: Shape, job: Job, *, shares_slots: bool) -> AsyncIterator[None]:
    """Runs the worker of `rota worker`, whose tasks either share its slots or have limits of their own."""
    settings = settings_of(dsn, shape)
    if shares_slots:
        app = rota.App(settings=replace(settings, concurrency=SLOTS))
        names, options = TASKS, {}
    else:
        app = rota.App(settings=settings)
        names, options = TASKS[:2], {"limit": SLOTS}

    async def task() -> None:
        await job()

    app.task(name="send", **options, **shape.task_options)(task)
    for name in names[1:]:
        app.task(name=name, **options)(task)
    async with app, asyncio.TaskGroup() as group:
        worker = app.worker()
        group.create_task(worker.run())
        await worker.ready.wait()
        yield
        worker.stop()


@asynccontextmanager
async def celery_worker(dsn: str, shape: Shape, job: Job) -> AsyncIterator[None]:
    """Runs the sidecar, which sends all statements of `celery worker`, and plays the part of Celery's pool."""
    messages, ready, pool = asyncio.Queue(), asyncio.Event(), asyncio.Semaphore(SLOTS)
    tasks = []

    async def run_task(tag: str) -> None:
        async with pool:
            reply = asyncio.Queue()
            sidecar._start(protocol.Start([tag], once=True, pid=os.getppid()), reply.put_nowait)
            if await reply.get() == protocol.ALLOWED:
                await job()
                messages.put_nowait(protocol.Ended(tag, handled=True, succeeded=True))
            else:
                messages.put_nowait(protocol.Ended(tag, started=False))

    def receive(message: object) -> None:
        if isinstance(message, protocol.Deliver):
            tasks.append(group.create_task(run_task(message.tag)))
        elif isinstance(message, protocol.Ready):
            ready.set()

    async def sent() -> AsyncIterator[object]:
        while True:
            yield await messages.get()

    socket = SimpleNamespace(send=receive)
    setup = protocol.Setup(pickle.dumps(settings_of(dsn, shape)), "node", None, f"rota-{uuid4().hex}", b"")
    sidecar = Sidecar(CeleryWorker(os.getppid(), socket, socket), setup)
    consume = protocol.Consume(
        queues=list(shape.queues or ["default"]),
        roles=dict.fromkeys(TASKS, "default"),
        window=4 * SLOTS,
        concurrency=SLOTS,
        is_green=False,
        ordered=False,
        start_once=frozenset(TASKS),
    )
    async with asyncio.TaskGroup() as group:
        group.create_task(sidecar.run(sent()))
        messages.put_nowait(consume)
        await ready.wait()
        yield
        messages.put_nowait(protocol.Drain())
        await asyncio.gather(*tasks)
        messages.put_nowait(protocol.Close())


WORKERS = {
    "own limit": partial(rota_worker, shares_slots=False),
    "shared slots": partial(rota_worker, shares_slots=True),
    "celery": celery_worker,
}
