"""A worker does not start beside another program that has one of its tasks."""

import asyncio
import sys
from contextlib import AsyncExitStack
from types import ModuleType

import psycopg
import pytest

import rota
from tests.integration.programs import WAIT_S, running
from tests.integration.sites import HEADER

TASK = "@app.task\ndef delete_user(): return __name__\n"
REFRESH = "UPDATE rota.servers SET seen_at = clock_timestamp()"


async def eventually(condition):
    async with asyncio.timeout(WAIT_S):
        while not condition():
            await asyncio.sleep(0.02)


@pytest.fixture
async def start(migrated_dsn, monkeypatch):
    """Starts the worker of a one-module program, and returns it with the asyncio task that runs it."""
    async with AsyncExitStack() as stack:

        async def stop(worker, run):
            worker.stop()
            await asyncio.wait([run])

        def start_worker(name):
            monkeypatch.setitem(sys.modules, name, module := ModuleType(name))
            module.app = rota.App(dsn=migrated_dsn)
            exec(TASK, vars(module))
            worker = module.app.worker()
            run = asyncio.create_task(worker.run())
            stack.push_async_callback(module.app.stop)
            stack.push_async_callback(stop, worker, run)
            return worker, run

        yield start_worker


@pytest.fixture
def sql(migrated_dsn):
    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        yield conn


async def test_of_two_programs_that_start_together_one_runs(start, sql):
    with sql.transaction():
        # Both workers get as far as they can before either has a row.
        sql.execute("LOCK rota.servers IN SHARE MODE")
        workers = {run: worker for worker, run in map(start, ["billing", "crm"])}
        waiting = (
            "SELECT count(*) FROM pg_locks JOIN pg_database AS d ON d.oid = database "
            "WHERE NOT granted AND datname = current_database()"
        )
        await eventually(lambda: sql.execute(waiting).fetchone() == (2,))
    await eventually(lambda: sql.execute(REFRESH) and any(run.done() for run in workers))
    refused, runs = sorted(workers, key=lambda run: not run.done())
    with pytest.raises(rota.SettingsError, match="Two programs in this schema have the task 'delete_user'"):
        refused.result()
    await workers[runs].ready.wait()
    assert sql.execute("SELECT holder FROM rota.servers").fetchall() == [(workers[runs].holder,)]


async def test_the_rows_of_a_killed_worker_and_of_the_previous_release_refuse_nothing(start, sql):
    origins = '{"app": [{"name": "crm"}], "modules": [{"name": "crm", "tasks": ["delete_user"]}]}'
    sql.execute(
        "INSERT INTO rota.servers (holder, host, pid, version, role, kinds, running, passes, draining, started_at, "
        "seen_at, origins) SELECT holder, 'h', 1, '0', 'all', '{\"delete_user\": 1}', '{}', '{}', false, now(), "
        "now() - age, origins FROM (VALUES ('killed', interval '58.5 s', %s::jsonb), ('old', '0', NULL)) "
        "AS v(holder, age, origins)",
        [origins],
    )
    worker, run = start("billing")
    await eventually(lambda: worker.ready.is_set() or run.done())
    assert not run.done()
    live = sql.execute("SELECT holder FROM rota.servers WHERE seen_at > now() - interval '60 s'").fetchall()
    assert set(live) == {("old",), (worker.holder,)}


async def test_a_crashed_worker_returns_although_another_program_has_started(start, sql):
    origins = '{"app": [{"name": "billing"}], "modules": [{"name": "billing", "tasks": ["delete_user"]}]}'
    sql.execute(
        "INSERT INTO rota.servers (holder, host, pid, version, role, kinds, running, passes, draining, started_at, "
        "seen_at, origins) VALUES ('killed', 'h', 1, '0', 'all', '{}', '{}', '{}', false, now(), now(), %s)",
        [origins],
    )
    _, other = start("crm")
    checked = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'rota worker'"
    await eventually(lambda: sql.execute(checked).rowcount)
    worker, run = start("billing")
    await eventually(lambda: worker.ready.is_set() or run.done())
    await eventually(lambda: sql.execute(REFRESH) and other.done())
    assert not run.done() and isinstance(other.exception(), rota.SettingsError)


@pytest.mark.ci
def test_a_script_and_a_moved_function_start_and_another_programs_burst_does_not(site):
    site.write(TASK + "if __name__ == '__main__': asyncio.run(app.worker().run())")
    with running([sys.executable, "shop.py"], folder=site.folder, environ=site.environ):
        site.wait_until("count(*) = 1 FROM rota.servers")
        assert site.rota("worker", "shop:app", "--burst").status == 0

        site.write(TASK, name="users.py", header="from shop import app\n")
        site.write("import users", header=HEADER)
        assert site.rota("worker", "shop:app", "--burst").status == 0

        site.write(TASK, name="crm.py")
        for flags in (["--burst"], ["--processes", "2"]):
            done = site.rota("worker", "crm:app", *flags)
            assert done.status == 2 and "declares it in crm, and the running worker" in done.err
        site.sql("SELECT rota.enqueue('delete_user')")
        assert site.outcomes() == [("done", "__main__")]
