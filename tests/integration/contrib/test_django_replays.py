"""With ROTA_ATOMIC_ENQUEUE, a call between steps happens once, in Django's transaction."""

import pytest

from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import run

pytestmark = pytest.mark.ci

shop, shop_template = django_project.shop, django_project.shop_template

PROGRAM = """
import asyncio, contextlib, django, django.conf
django.conf.settings.ROTA_ATOMIC_ENQUEUE = True
django.setup()
from django.db import transaction
from rota.contrib.django import make_app
from rota.testing import drain

app = make_app()

def add(kind, *, commits):
    with contextlib.suppress(OSError), transaction.atomic():
        app.sync.send(app.sync.enqueue(kind), "chat", 1)
        if not commits:
            raise OSError

@app.job("plain", max_tries=1)
def plain(ctx):
    add("early", commits=ctx.job.lease.epoch > 1)
    ctx.step("start", lambda: None)
    add("later", commits=ctx.job.lease.epoch > 1)
    ctx.sleep("first", 3600)
    ctx.sleep("second", 3600)

@app.job("coroutine", max_tries=1)
async def coroutine(ctx):
    await app.send(await app.enqueue("async"), "chat", 1)
    await ctx.sleep("first", 3600)

async def main():
    jobs = [await app.enqueue(task) for task in (plain, coroutine)]
    await drain(app, for_s=7300)
    assert [(await app.status(job)).error for job in jobs] == [None, None]

asyncio.run(main())
"""


def test_a_replay_repeats_only_what_was_rolled_back(shop, psql):
    run(shop, "-c", PROGRAM)
    sent = "SELECT kind FROM rota.jobs LEFT JOIN rota.messages ON job_id = id WHERE kind IN ('async', 'early', 'later')"
    assert sorted(psql(shop, sent).split()) == ["async", "early", "later"]
