"""A chunk task joins Django's transaction, and each of its calls gets a usable connection."""

import pytest

from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import run

pytestmark = pytest.mark.ci

shop, shop_template = django_project.shop, django_project.shop_template

PROGRAM = """
import asyncio, contextlib, django
django.setup()
from asgiref.sync import sync_to_async
from django.db import connection, transaction
from rota.contrib.django import make_app
from rota.testing import drain, in_memory

app = make_app()

def doubled(numbers):
    with connection.cursor() as cursor:
        if 13 in numbers:
            cursor.execute("SELECT pg_terminate_backend(pg_backend_pid())")
        cursor.execute("SELECT 2 * number FROM unnest(%s::integer[]) AS number", [numbers])
        return [row[0] for row in cursor.fetchall()]

@app.chunk_task(max_tries=1, wait_s=3600)
def plain(numbers: list[int]) -> list[int]:
    return doubled(numbers)

@app.chunk_task(max_tries=1, wait_s=3600)
async def coroutine(numbers: list[int]) -> list[int]:
    return await sync_to_async(doubled)(numbers)

def check(task, run_jobs):
    with transaction.atomic():
        jobs = [task.enqueue(number) for number in (13, 1, 2, 3)]
    run_jobs()
    ends = [(status.state, status.result) for status in map(app.sync.status, jobs)]
    assert ends == [("failed", None), ("done", 2), ("done", 4), ("done", 6)], ends

with contextlib.suppress(OSError), transaction.atomic():
    plain.enqueue(4)
    raise OSError
for task in (plain, coroutine):
    check(task, lambda: asyncio.run(drain(app)))
    with in_memory(app) as queue:
        check(task, queue.sync.drain)
"""


def test_an_item_that_breaks_the_connection_fails_no_other(shop, psql):
    run(shop, "-c", PROGRAM)
    assert psql(shop, "SELECT count(*) FROM rota.jobs WHERE kind = 'plain'").split() == ["4"]
