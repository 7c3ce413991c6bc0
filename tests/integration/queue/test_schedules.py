"""Stored schedules on the caller's connection, from SQL and the command line, and with workers."""

import asyncio
import json
from contextlib import closing

import psycopg
import pytest

import rota
from rota.queue.fleet.declared_kinds import DeclaredKind
from rota.queue.fleet.servers import Server
from rota.queue.job import NewJob
from rota.queue.monitor.io.health import check_schedules
from rota.queue.schedules import define
from tests.integration.console.running_worker import working
from tests.integration.console.sites import eventually
from tests.integration.queue.callers_libraries import CALLERS
from tests.integration.rota_calls import Rota, refused
from tests.unit.queue.declarations.test_default_zone import CHANGED, UNCHANGED

TEXT = "Zoë 100% %s $1 :name 'single'"
MAKE_DUE = "UPDATE rota.schedules SET due_at = now()"


@pytest.fixture(scope="module")
def dsn(default_server):
    with default_server.database(template=default_server.template()) as address:
        yield address


@pytest.fixture
def sql(dsn):
    with psycopg.connect(dsn, autocommit=True) as conn:
        conn.execute("DELETE FROM rota.schedules; DELETE FROM rota.open_jobs; DELETE FROM rota.ended_jobs")
        conn.execute("DELETE FROM rota.servers")
        yield conn


@pytest.fixture
async def app(dsn, sql):
    async with rota.App(settings=rota.Settings(dsn=dsn, poll_s=0.1)) as app:
        yield app


def value(sql, text, *args):
    return sql.execute(text, args or None).fetchone()[0]


@pytest.mark.ci
@pytest.mark.parametrize("library", CALLERS)
def test_changes_commit_with_the_callers_transaction(library, dsn, sql):
    app = rota.App(settings=rota.Settings())

    def call(method, *args, **options):
        schedules = app.schedules if caller.is_async else app.sync.schedules
        result = getattr(schedules, method)(*args, tenant=TEXT, conn=caller.conn, **options)
        return caller.run(result) if caller.is_async else result

    with closing(library(dsn)) as caller:
        caller.begin()
        stored = call("set", TEXT, "work", {"text": TEXT}, cron="@daily", tz="Asia/Tokyo")
        assert call("list") == [stored] and stored.payload == {"text": TEXT} and stored.next_run_at.hour == 15
        assert value(sql, "SELECT count(*) FROM rota.schedules") == 0
        caller.commit()
        caller.begin()
        assert call("run", TEXT).id == call("get", TEXT).last_job_id and call("run", "missing") is None
        assert call("pause", TEXT) and call("delete", TEXT) and call("get", TEXT) is None
        caller.rollback()
    assert value(sql, "SELECT paused FROM rota.schedules") is False
    assert value(sql, "SELECT count(*) FROM rota.jobs") == 0


async def test_sql_sets_keys_and_resumes_with_an_update(app, sql):
    store = "SELECT rota.set_schedule('s', 'work', every_s => 86400, paused => true)"
    sql.execute(f"{store}; UPDATE rota.schedules SET order_key = 'a'; {store}; {MAKE_DUE}")
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="limit_key"):
        sql.execute("UPDATE rota.schedules SET key_concurrency = 1")
    sql.execute("UPDATE rota.schedules SET paused = false")
    await (await app._store()).schedules.enqueue_due()
    stored = await app.schedules.get("s")
    assert (stored.order_key, stored.last_job_id) == ("a", None)


def test_sql_and_python_accept_the_same_cron_lines(sql):
    terms = "* ? 0 7 8 12 13 23 24 31 32 59 60 05 */5 */0 5-2 1-5/2 1,2 1, - L LW 5L mon#1 1#6 sat-sun Monday sept x"
    lines = ["", "@daily", "@reboot", "* * * *", "0 0 30 2 *", "0 0 31 apr,6 *", "0 0 30 2 1", "0 0 9 ? * 2"]
    for size in (5, 6):
        lines += ["* " * n + term + " *" * (size - n - 1) for term in terms.split() for n in range(size)]
    for line, accepted in sql.execute("SELECT line, rota.cron_ok(line) FROM unnest(%s::text[]) AS line", [lines]):
        try:
            define("s", NewJob("work"), cron=line)
        except rota.EnqueueError:
            assert not accepted, line
        else:
            assert accepted, line


def test_sql_and_python_require_a_zone_for_the_same_lines(sql):
    for line, zone in [*CHANGED, *UNCHANGED]:
        if zone is not None:
            assert value(sql, "SELECT rota.zone_changes_times(%s, %s)", line, zone) is ((line, zone) in CHANGED), line


async def test_a_caller_outside_the_project_needs_a_zone_and_stored_schedules_stay(app, sql):
    store = "SELECT rota.set_schedule('s', 'zoned', cron => '0 9 * * *')"
    sql.execute(store)
    server = Server("worker", "host", 1, "0", "all", {}, {})
    declared = {"zoned": DeclaredKind(["default"], {}, "America/New_York")}
    await (await app._store()).serve(server, running={}, declared=declared)
    with pytest.raises(psycopg.errors.InvalidParameterValue, match="America/New_York"):
        sql.execute(store)
    with pytest.raises(rota.EnqueueError, match="America/New_York"):
        await app.schedules.set("s", "zoned", cron="0 9 * * *")
    await (await app._store()).schedules.enqueue_due()
    assert value(sql, "SELECT extract(hour FROM due_at AT TIME ZONE 'UTC') FROM rota.schedules") == 9
    assert (await app.schedules.set("s", "zoned", cron="0 8 * * *", tz="UTC")).tz == "UTC"
    assert (await app.schedules.set("s", "zoned", cron="@hourly")).tz == "UTC"


def test_sql_refuses_invalid_schedules(sql):
    options = (
        "cron => '@daily'",
        "tz => 'UTC'",
        "max_tries => 0",
        "timeout_s => 0",
        "queue => 'A b'",
        "expires_s => 0",
        "metadata => '[]'",
        "payload => NULL",
        "tenant => repeat('x', 201)",
    )
    for arguments in (
        "'', 'k', every_s => 1",
        "'s', 'rota.webhook', every_s => 1",
        "'s', 'k'",
        "'s', 'k', every_s => 'NaN'",
        "'s', 'k', cron => '61 * * * *'",
        *(f"'s', 'k', every_s => 1, {option}" for option in options),
        *(f"'s', 'k', cron => '@daily', tz => '{tz}'" for tz in ("europe/berlin", "UTC+3")),
    ):
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="rota: the schedule"):
            sql.execute(f"SELECT rota.set_schedule({arguments})")


async def test_each_schedule_runs_once_beside_broken_and_locked_ones(app, sql):
    sql.execute("SELECT rota.set_schedule(i::text, 'work', 'null', every_s => 86400) FROM generate_series(1, 250) AS i")
    sql.execute(MAKE_DUE)
    sql.execute("UPDATE rota.schedules SET every_s = NULL, cron = '@daily', tz = 'Mars/Olympus' WHERE name = '7'")
    sql.execute("UPDATE rota.schedules SET due_at = '-infinity' WHERE name = '8'")
    store = (await app._store()).schedules
    with sql.transaction():
        sql.execute("DELETE FROM rota.schedules WHERE name = '9'")
        assert sum(await asyncio.gather(*(store.enqueue_due() for _ in range(6)))) == 249
    assert value(sql, "SELECT count(*) FROM rota.jobs") == 247
    (check,) = await check_schedules(await app._database())
    assert "'7' (and 1 more)" in check.words and "Mars/Olympus" in check.words
    assert (await app.schedules.set("7", "work", every_s=5)).error is None
    sql.execute("DELETE FROM rota.schedules")
    assert value(sql, "SELECT count(*) FROM rota.jobs WHERE state = 'cancelled' AND payload = 'null'") == 247


@pytest.mark.ci
async def test_a_worker_runs_a_schedule_that_deletes_itself_and_doctor_finds_a_missing_task(app, sql):
    @app.task
    async def remind(user_id: int):
        assert await app.schedules.delete(rota.current().metadata["schedule"]["name"])
        return user_id

    async def result():
        return sql.execute("SELECT result, tenant FROM rota.ended_jobs").fetchall()

    async with working(app):
        await app.schedules.set("old", "renamed", every_s=86_400)
        await app.schedules.set("later", remind.new(8), every_s=86_400)
        await app.schedules.set("s", remind.new(7), every_s=1, tenant="acme")
        await eventually(result)
        await eventually((await app._store()).servers)
        (check,) = await check_schedules(await app._database())
    assert await result() == [(7, "acme")]
    assert check.words == "the schedule 'old' has the task renamed, which no live worker declares"


async def test_only_a_due_schedule_asks_for_a_worker_of_its_queue(app, sql):
    def demand():
        return [value(sql, "SELECT rota.demand(role => %s)", role) for role in ("bulk", "other")]

    await app.schedules.set("s", "work", every_s=86_400, queue="bulk")
    await (await app._store()).schedules.enqueue_due()
    assert demand() == [0, 0]
    sql.execute(f"{MAKE_DUE} - interval '1 hour'")
    assert demand() == [1, 0]
    assert "waiting for a worker" in (await check_schedules(await app._database()))[0].words
    await app.pause("work")
    assert demand() == [0, 0]
    assert await check_schedules(await app._database()) == []
    await app.resume("work")


@pytest.mark.ci
async def test_the_expiry_of_a_pass_is_registered_where_release_0_2_does_not_read(app, sql):
    @app.every(days=1, expires=5)
    async def beat(ctx): ...

    async with working(app):
        await eventually((await app._store()).passes)
        assert set(value(sql, "SELECT passes -> 'beat' FROM rota.servers")) == {"schedule", "priority", "first_after_s"}
    assert value(sql, "DELETE FROM rota.passes RETURNING expires_s") == 5


async def test_a_schedule_lives_in_its_tenants_database(dsn, sql, default_server):
    with default_server.database(template=default_server.template()) as other:
        async with rota.App(settings=rota.Settings(databases={"eu": dsn, "us": other})) as app:
            app.tenant_database(lambda tenant: "us")
            stored = await app.schedules.set("s", "work", every_s=5, tenant="acme")
            assert [await app.on(name).schedules.list() for name in ("eu", "us")] == [[], [stored]]
            with pytest.raises(rota.SettingsError, match=r"app\.on"):
                await app.schedules.list()
            assert await app.schedules.delete("s", tenant="acme")


def test_the_commands(dsn, sql, tmp_path):
    def run(line):
        return Rota(tmp_path, dsn)("schedules", *line.split())

    refused(run("set s work --cron @daily --tz Berlin"), "not a known time zone", status=2)
    assert "Next run" in run('set s work {"a":1} --every 5m --tenant acme').out
    refused(run("pause s"), "--tenant", status=1)
    run("pause s --tenant acme")
    (listed,) = json.loads(run("list --json").out)
    assert (listed["payload"], listed["every_s"], listed["paused"]) == ({"a": 1}, 300, True)
    assert "every 300 s" in run("list").out
    assert json.loads(run("run s --tenant acme --json").out)["created"]
    assert "no run was added" in run("run s --tenant acme").out
    run("delete s --tenant acme")
    actions = value(sql, "SELECT array_agg(action ORDER BY id) FROM rota.console_audit")
    assert actions == ["set_schedule", "pause_schedule", "run_schedule", "run_schedule", "delete_schedule"]
