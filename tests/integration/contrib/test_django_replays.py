"""A call between steps happens once, in Django's transaction."""

import pytest

from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import run

pytestmark = pytest.mark.ci

shop, shop_template = django_project.shop, django_project.shop_template

PROGRAM = """
import asyncio, contextlib, django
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


TASKS_PROGRAM = """
import asyncio, contextlib, sys, django, django.conf
django.conf.settings.TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend"}}
django.setup()
from django.db import transaction
if django.VERSION >= (6, 0):
    from django.tasks import task
else:
    from django_tasks import task
from rota.contrib.django.project import project_app
from rota.testing import drain
import rota

sys.modules["flows"], __name__, mails = sys.modules[__name__], "flows", []

@task
def mail(text):
    mails.append(text)

def add(place, *, commits):
    mail.enqueue(f"{place} outside")
    with transaction.atomic():
        mail.enqueue(f"{place} inside")
    with contextlib.suppress(OSError), transaction.atomic():
        mail.enqueue(f"{place} rolled back")
        if not commits:
            raise OSError

@task
def flow():
    ctx = rota.current()
    for place in ("early", "later"):
        add(place, commits=ctx.job.lease.epoch > 2)
        ctx.sleep(place, 3600)
    ctx.sleep("last", 3600)

@task
async def coroutine():
    for place in ("early", "later"):
        await mail.aenqueue(f"{place} async")
        await rota.current().sleep(place, 3600)

results = [flow.enqueue(), coroutine.enqueue()]
asyncio.run(drain(project_app(), for_s=11000))
for result in results:
    result.refresh()
    assert result.status == "SUCCESSFUL", result.errors
assert len(mails) == len(set(mails)) == 8, mails
"""


def test_a_task_of_django_is_enqueued_once(shop):
    run(shop, "-c", TASKS_PROGRAM)


OWN_RECORDS_PROGRAM = """
import asyncio, django
django.setup()
from django.db import transaction
from rota.contrib.django import make_app
from rota.testing import drain

app = make_app()
listener = app.sync.enqueue("listener")

@app.job("flow", max_tries=1)
def flow(ctx):
    with transaction.atomic():
        app.sync.send(listener, "chat", 1)
    ctx.sleep("first", 3600)
    batch = app.sync.enqueue_batch([app.new("part")])
    with transaction.atomic():
        assert app.sync.batch_status(batch.id).open
        ctx.progress(0.5)
        app.sync.webhooks.emit("order.paid")
        app.sync.send(listener, "chat", 2)
        transaction.set_rollback(True)

app.sync.webhooks.add("https://example.com/hooks")
job = app.sync.enqueue(flow)
asyncio.run(drain(app, for_s=3700))
assert app.sync.status(job).state == "done", app.sync.status(job).error
"""


def test_a_message_to_a_committed_job_follows_the_transaction_of_its_task(shop, psql):
    run(shop, "-c", OWN_RECORDS_PROGRAM)
    assert psql(shop, "SELECT value FROM rota.messages") == "1"
    assert psql(shop, "SELECT count(*) FROM rota.webhook_event_deliveries") == "0"
