"""A job comes back whole from dumpdata and loaddata, or is left out with a message."""

import asyncio
import json

import pytest

import rota
from rota import testing
from rota.contrib.django.dumps import RELATED
from rota.queue.history.retention import Rule
from tests.integration.contrib import django_project
from tests.integration.contrib.django_project import run

shop, shop_template = django_project.shop, django_project.shop_template

NOT_DUMPED = (
    "deleted_jobs",
    "key_outcomes",
    "celery_unreported",
    "celery_messages",
    "celery_subscriptions",
    "crowded_jobs",
    "last_recipients",
    "pending_",
    "runner_",
    "webhook_",
    "usage_records",
    "dependency_changes",
    "job_errors",
    "paused_jobs",
)
"""The tables with a job_id that are transient, are derived, or belong to jobs that are left out."""


async def manage(dsn, *commands):
    """Runs commands in one process, and returns their output and messages."""
    lines = ["import sys, django", "from django.core.management import call_command", "django.setup()"]
    lines += [f"call_command(*{command.split()}, stderr=sys.stdout)" for command in commands]
    return await asyncio.to_thread(run, dsn, "-c", "\n".join(lines))


@pytest.fixture
async def app(shop):
    async with rota.App(settings=rota.Settings(dsn=shop, poll_s=0.05)) as app:
        yield app


def test_every_table_with_rows_of_a_job_is_dumped(migrated_dsn, psql):
    tables = (
        "SELECT table_name FROM information_schema.columns NATURAL JOIN information_schema.tables "
        "WHERE (table_schema, column_name, table_type) = ('rota', 'job_id', 'BASE TABLE')"
    )
    assert "steps" in psql(migrated_dsn, tables).split()
    assert {name for name in psql(migrated_dsn, tables).split() if not name.startswith(NOT_DUMPED)} <= RELATED.keys()


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("form", ["json", "xml"])
async def test_workflows_dependents_batches_and_keys_continue(app, shop, psql, tmp_path, form):
    calls = []

    @app.task
    async def note(text: str):
        calls.append(text)
        return text

    @app.task
    async def order():
        ctx = rota.current()
        await ctx.step("charge", lambda: calls.append("charge"))
        children = [await ctx.spawn("pruned", note.new("pruned")), await ctx.spawn("late", held.new("child"))]
        return [await ctx.join("both", children), ctx.metadata]

    @app.task
    async def held(text: str):
        return await note(text)

    @app.task
    async def total():
        return [job.result async for job in rota.current().batch_results()]

    @app.task
    async def apologize(error: str): ...

    @app.task(max_tries=1, on_failure=apologize)
    async def broken():
        raise ValueError("no")

    await app.pause(held)
    await app.pause(total)
    workflow = await order.using(metadata={"by": "zoë 100%"}, timeout_s=90).aenqueue()
    dependent = await note.using(after=workflow, expires=3600).aenqueue("after")
    for last in (note, held):
        await app.enqueue_batch([note.new("a"), last.new("b")], then=total.new())
    for text in "123":
        await held.using(order_key="k", key_limit=rota.KeyLimit("l", concurrency=1)).aenqueue(text)
    await broken.using(dedupe=rota.throttle_key("t", window_s=3600)).aenqueue()
    await testing.drain(app)
    await app.send(workflow, "news", 1)
    psql(
        shop,
        """
        DELETE FROM rota.ended_jobs WHERE result = '"pruned"';
        SELECT rota.enqueue('exact', '[0.12345678901234567890, 1.10]'), rota.enqueue('exact', 'null');
        ALTER TABLE rota.open_jobs ADD COLUMN novel integer[]; UPDATE rota.open_jobs SET novel = '{7}'""",
    )
    tables = ["open_jobs WHERE order_key IS NULL", "ended_jobs", *RELATED.keys() - {"key_holds"}]
    rows = " UNION ALL ".join(f"SELECT to_jsonb(r) - 'key_xact' FROM (SELECT * FROM rota.{one}) r" for one in tables)
    before, file = psql(shop, f"{rows} ORDER BY 1"), tmp_path / f"jobs.{form}"
    psql(shop, "CREATE TABLE handlers AS TABLE rota.failure_handlers")
    await manage(shop, f"dumpdata rota --all --format {form} -o {file}", "flush --noinput")
    psql(shop, "INSERT INTO rota.failure_handlers TABLE handlers")
    assert "Left out" not in await manage(shop, f"loaddata {file}", f"loaddata {file}")
    assert psql(shop, f"{rows} ORDER BY 1").splitlines() == before.splitlines()

    await testing.drain(app)
    assert await app.result(workflow) == [["pruned", "child"], {"by": "zoë 100%"}]
    assert await app.result(dependent) == "after"
    assert (calls.count("charge"), [text for text in calls if text.isdigit()]) == (1, ["1", "2", "3"])
    assert psql(shop, "SELECT result FROM rota.jobs WHERE kind = 'total'").splitlines() == ['["a", "b"]'] * 2


async def test_a_job_that_would_not_be_whole_is_left_out_with_the_jobs_that_need_it(app, shop, psql, tmp_path):
    taken = await app.enqueue("taken", dedupe=rota.open_key("k"))
    await app.enqueue_batch([app.new("dependent", after=taken), app.new("sibling")])
    await app.enqueue_batch([app.new("removed"), app.new("rest")])
    await app.enqueue("old", after=await app.enqueue("edited", {"amount": 1.5}))
    await app.enqueue("newer")
    psql(shop, "ALTER TABLE rota.open_jobs ADD novel text; UPDATE rota.open_jobs SET novel = 'x' WHERE kind = 'newer'")
    psql(shop, "UPDATE rota.open_jobs SET set_aside_due = run_after, run_after = '9999-01-01Z' WHERE kind = 'edited'")
    file = tmp_path / "jobs.json"
    await manage(shop, f"dumpdata rota -o {file}", "flush --noinput")
    psql(shop, "ALTER TABLE rota.open_jobs DROP novel; SELECT rota.enqueue('holder', dedupe_key => 'k')")
    jobs = {job["fields"]["kind"]: job for job in json.loads(file.read_text())}
    del jobs["removed"], jobs["old"]["fields"]["dump"]
    jobs["edited"]["fields"]["payload"] = 2
    file.write_text(json.dumps(list(jobs.values())))
    output = await manage(shop, f"loaddata {file}")
    for kind, reason in {
        "taken": "another job holds its key",
        "dependent": f"it needs the missing job {taken.id}",
        "sibling": "a job of its batch",
        "rest": "a job of its batch",
        "old": "it may be waiting",
        "newer": "this database has no place for its open_jobs.novel",
    }.items():
        assert f"Left out the job {kind} {jobs[kind]['pk']}: {reason}" in output
    assert psql(shop, "SELECT kind, payload FROM rota.jobs ORDER BY kind").split() == ["edited|2", "holder|{}"]
    assert psql(shop, "SELECT bool_and(run_after <= now()) FROM rota.open_jobs") == "t", "no job stays set aside"


async def test_the_old_rows_of_a_fixture_are_converted(app, shop, psql, tmp_path):
    def book():
        raise OSError("down")

    @app.task(max_tries=1)
    async def trip():
        try:
            await rota.current().step("hotel", book, max_tries=1)
        finally:
            await rota.current().step("undo", lambda: None)

    await app.enqueue("dependent", after=await trip.aenqueue())
    await testing.drain(app)
    facts = "SELECT ended_with_dependency IS TRUE, failed_step FROM rota.ended_jobs LEFT JOIN rota.tries ON job_id = id"
    assert sorted(psql(shop, facts).split()) == ["f|hotel", "t|"]
    psql(shop, "UPDATE rota.tries SET end_reason = NULL, failed_step = NULL")
    psql(shop, "UPDATE rota.ended_jobs SET ended_with_dependency = NULL")
    file = tmp_path / "jobs.json"
    await manage(shop, f"dumpdata rota -o {file}", "flush --noinput", f"loaddata {file}")
    assert sorted(psql(shop, facts).split()) == ["f|hotel", "t|"]


@pytest.mark.ci
async def test_a_job_is_restored_while_retention_deletes_its_rows(app, shop, psql, tmp_path):
    @app.task
    async def workflow():
        for name in "abc":
            await rota.current().step(name, lambda: 1)
        await rota.current().join("children", [await rota.current().spawn("child", child.new())])

    @app.task
    async def child(): ...

    job = await workflow.aenqueue()
    await testing.drain(app)
    steps, file = await app.steps(job), tmp_path / "jobs.json"
    await manage(shop, f"dumpdata rota -o {file}")
    await (await app._store()).prune(Rule(None, False, 0), rows_max=1)
    assert psql(shop, "SELECT count(*) FROM rota.deleted_jobs") == "2"
    await manage(shop, f"loaddata {file}")
    psql(shop, "SELECT rota.delete_leftovers(100)")
    assert await app.steps(job) == steps
