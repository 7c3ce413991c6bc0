"""The 40 tasks on Rota's own API."""

import asyncio

import rota
from bench.everyday import job, tasks
from rota.io.postgres import migrate

app = rota.App(dsn=job.ADDRESS)
declared = [app.task(function) for function in tasks.FUNCTIONS]


def setup() -> None:
    """Installs Rota's schema."""
    asyncio.run(migrate.up(app.target))


def fill(count: int) -> None:
    """Adds the jobs in one statement."""
    app.sync.enqueue_many([declared[tasks.index(number)].new(number) for number in range(count)])
