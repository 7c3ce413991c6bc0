"""`rota worker --burst` runs what is due, including the tasks of a blueprint, and exits."""

import asyncio
import sys

import pytest

from rota.worker.claiming.burst import BACKOFFS_MAX
from tests.integration.programs import run, run_rota
from tests.integration.webhooks.receivers import make_app, receiving, sql

TASKS = """
import os
import rota

blueprint = rota.Blueprint()


@blueprint.task
def note(text: str) -> str:
    return text


@blueprint.task(isolation="process")
def in_child() -> None:
    note.enqueue("from a child")


@blueprint.task
async def workflow() -> None:
    ctx = rota.current()
    await ctx.join("all", [await ctx.spawn("one", note.new("spawned"))])
    ctx.enqueue(note.new("follow-up"))


@blueprint.every(hours=1, first_after_s=0)
@blueprint.task
def scheduled() -> None:
    note.enqueue("scheduled")


@blueprint.task(rate=rota.Rate(1, per_s=3600))
def hourly() -> None: ...


@blueprint.task(rate=rota.Rate(1, per_s=1))
def throttled() -> None: ...


@blueprint.task
def paused() -> None: ...


@blueprint.task(max_tries=1)
def exits() -> None:
    os._exit(0)
"""
APP = "import rota, tasks\napp = rota.App()\napp.include(tasks.blueprint)\n"
ENQUEUE = """
import rota
from shop import app
from tasks import *

for task in (in_child, workflow, hourly, hourly, throttled, throttled, paused):
    task.enqueue()
app.sync.pause(kind="paused")
note.using(delay_s=3600).enqueue("later")
for number in range(2):
    note.using(order_key="a").enqueue("ordered")
    note.using(key_limit=rota.KeyLimit("b", rate=rota.Rate(1, per_s=1))).enqueue("short window")
    note.using(key_limit=rota.KeyLimit("c", rate=rota.Rate(1, per_s=3600))).enqueue("long window")
"""


@pytest.fixture
def shop(tmp_path):
    (tmp_path / "tasks.py").write_text(TASKS)
    (tmp_path / "shop.py").write_text(APP)
    return tmp_path


def burst(folder, dsn, *flags, enqueue=None, **variables):
    environ = {"ROTA_DSN": dsn, **variables}
    if enqueue:
        done = run([sys.executable, "-c", enqueue], folder=folder, environ=environ)
        assert done.status == 0, done.err
    return run_rota(["worker", "shop:app", "--burst", *flags], folder=folder, environ=environ)


def test_a_burst_runs_what_is_due_and_logs_what_it_leaves(shop, migrated_dsn, psql):
    done = burst(shop, migrated_dsn, "--processes", "2", "-l", "warning", enqueue=ENQUEUE)
    assert done.status == 0, done.err
    notes = "SELECT result #>> '{}' FROM rota.jobs WHERE kind = 'note' AND state = 'done' ORDER BY 1"
    assert psql(migrated_dsn, notes).splitlines() == [
        "follow-up",
        "from a child",
        "long window",
        "ordered",
        "ordered",
        "scheduled",
        "short window",
        "short window",
        "spawned",
    ]
    left = "SELECT kind FROM rota.jobs WHERE state <> 'done' ORDER BY 1"
    assert psql(migrated_dsn, left).split() == ["hourly", "note", "note", "paused", "scheduled"]
    warnings = [line for line in (done.out + done.err).splitlines() if "burst leaves due jobs" in line]
    assert [sum(kind in line.partition("advice")[0] for line in warnings) for kind in ("hourly", "note")] == [2, 2]
    assert "worker started" not in done.out + done.err


@pytest.mark.ci
def test_a_burst_runs_a_schedule_that_another_apps_worker_has_removed(shop, migrated_dsn, psql):
    removed = """
        INSERT INTO rota.passes (name, schedule, priority, extra, due_at, created_at, missing_since, removed_at)
        SELECT 'scheduled', 'every 3600 s', 0, false, at, at, at, at FROM (SELECT now() - interval '1 min' AS at) AS t
    """
    psql(migrated_dsn, removed)
    assert burst(shop, migrated_dsn, "--alone").status == 0
    assert psql(migrated_dsn, "SELECT count(*) FROM rota.jobs WHERE kind = 'scheduled' AND state = 'done'") == "1"


@pytest.mark.ci
def test_a_child_that_is_not_forked_finds_the_app_of_a_blueprint(shop, migrated_dsn, psql):
    burst(shop, migrated_dsn, "--alone", enqueue="import shop, tasks; tasks.in_child.enqueue()", ROTA_FORK="false")
    assert psql(migrated_dsn, "SELECT state FROM rota.jobs WHERE kind = 'in_child'") == "done"


@pytest.mark.ci
def test_a_crash_ends_a_burst_with_an_error(shop, migrated_dsn):
    assert burst(shop, migrated_dsn, enqueue="import shop, tasks; tasks.exits.enqueue()").status == 1


@pytest.mark.soak
def test_a_burst_ends_the_lease_of_a_crashed_one(shop, migrated_dsn, psql):
    burst(shop, migrated_dsn, enqueue="import shop, tasks; tasks.exits.enqueue()")
    psql(migrated_dsn, "UPDATE rota.open_jobs SET lease_until = now() WHERE state = 'leased'")
    assert burst(shop, migrated_dsn, "--alone").status == 0
    assert psql(migrated_dsn, "SELECT state FROM rota.jobs WHERE kind = 'exits'") == "failed"


@pytest.mark.soak
@pytest.mark.parametrize("mode", ["--alone", "--processes=1"])
def test_a_recycled_worker_continues_the_burst(shop, migrated_dsn, psql, mode):
    enqueue = "import shop, tasks; [tasks.note.using(order_key='a').enqueue('') for _ in range(3)]"
    assert burst(shop, migrated_dsn, mode, "--max-jobs-per-worker=2", enqueue=enqueue).status == 0
    assert psql(migrated_dsn, "SELECT DISTINCT state FROM rota.jobs WHERE kind = 'note'") == "done"


@pytest.mark.parametrize("mode", ["--processes=2", pytest.param("--alone", marks=pytest.mark.ci)])
def test_a_burst_does_not_wait_for_its_database(shop, mode):
    done = burst(shop, f"postgresql:///shop?host={shop}", mode, ROTA_HEALTH_PORT="0")
    assert done.status == 1, done.err


@pytest.mark.ci
def test_a_burst_applies_retention_except_to_the_tasks_of_other_workers(shop, migrated_dsn, psql):
    enqueue = "from shop import app\nfrom tasks import note\nfor name in 'note', 'other', 'unknown': note.enqueue(name)"
    assert burst(shop, migrated_dsn, "--alone", enqueue=enqueue).status == 0
    psql(migrated_dsn, "INSERT INTO rota.declared_kinds VALUES ('other', '{default}', '{}')")
    for kind in ("other", "unknown"):
        psql(migrated_dsn, f"UPDATE rota.ended_jobs SET kind = '{kind}' WHERE payload::text LIKE '%{kind}%'")
    psql(migrated_dsn, "UPDATE rota.ended_jobs SET finished_at = now() - interval '8 days' WHERE kind <> 'scheduled'")
    assert burst(shop, migrated_dsn, "--alone").status == 0
    assert psql(migrated_dsn, "SELECT kind FROM rota.ended_jobs ORDER BY 1").split() == ["other", "scheduled"]


@pytest.mark.ci
async def test_a_burst_leaves_a_failing_target_to_the_next_one(shop, migrated_dsn):
    async def run_burst():
        done = await asyncio.to_thread(burst, shop, migrated_dsn, "--alone", ROTA_WEBHOOK_ALLOW_PRIVATE="127.0.0.1")
        assert done.status == 0, done.err
        return done.out + done.err

    async with receiving() as receiver, make_app(migrated_dsn) as app:
        await app.webhooks.add(receiver.url("down"))
        receiver.answers["down"] = 500
        for number in range(20):
            await app.webhooks.emit("order.paid", {"number": number})
        assert "burst leaves due jobs" in await run_burst()
        assert await sql(app, "SELECT backoffs > $1 FROM rota.webhook_targets", BACKOFFS_MAX) == [(True,)]

        receiver.answers["down"] = 204
        await sql(app, "UPDATE rota.webhook_targets SET backoff_until = now()")
        await sql(app, "UPDATE rota.open_jobs SET run_after = now() WHERE kind = 'rota.webhook'")
        await run_burst()
        states = "SELECT state, count(*) FROM rota.webhook_event_deliveries GROUP BY 1"
        assert await sql(app, states) == [("delivered", 20)]

        aged = "changed_at = '2000-01-01', id = overlay(id::text PLACING '00000001' FROM 1)::uuid"
        await sql(app, f"UPDATE rota.webhook_event_deliveries SET {aged}")
        await run_burst()
        assert await sql(app, states) == []
