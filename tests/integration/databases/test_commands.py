"""The `rota` command with several databases."""

import json
import signal
import sys
import urllib.error
import urllib.request

import pytest

from tests.integration.programs import ROTA, run, run_rota, running, until
from tests.integration.rota_calls import refused, shop_in

pytestmark = pytest.mark.ci

SHOP = """
import threading

import rota

app = rota.App()


@app.tenant_database
def home(tenant):
    return {"acme": "eu", "globex": "us"}[tenant]


@app.task(queue="other")
def note(origin: str): ...


def from_new_thread(origin):
    thread = threading.Thread(target=note.enqueue, args=(origin,))
    thread.start()
    thread.join()


@app.job
def in_thread(ctx):
    from_new_thread("thread")
    note.using(tenant="acme").enqueue("routed")


@app.job(isolation="process")
def in_child(ctx):
    from_new_thread("child")
    ctx.enqueue(note.new("follow-up"))
"""
EMBEDDED_WORKER = """
import asyncio

from rota import testing
from shop import app

if __name__ == "__main__":
    asyncio.run(testing.drain(app.on("us")))
"""


@pytest.fixture
def folder(tmp_path):
    with shop_in(tmp_path, SHOP) as working_folder:
        yield working_folder


def variables(dsns, **more):
    return {f"ROTA_DSN_{name.upper()}": dsn for name, dsn in dsns.items()} | more


@pytest.fixture
def rota(folder, dsns):
    return lambda *args, **more: run_rota(args, folder=folder, environ=variables(dsns, **more))


def port_in(worker, event):
    def logged():
        return [line for line in worker.errors.read_text().splitlines(keepends=True) if event in line and "}\n" in line]

    return json.loads(until(logged, event)[0])["port"]


def get(port, path):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://127.0.0.1:{port}{path}", timeout=60) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        error.close()
        return None


def test_commands_ask_for_a_database_and_use_the_selected_one(rota, stored):
    refused(rota("jobs", "list"), "several databases (eu, us)", "--database", status=2)
    refused(rota("worker", "shop:app", "--alone"), "several databases (eu, us)", "--database", status=2)
    refused(rota("jobs", "list", "--database", "asia"), "Unknown database 'asia'", "eu, us", status=2)
    assert rota("jobs", "add", "a", "--database", "us", ROTA_DATABASE="eu").status == 0
    assert rota("jobs", "add", "in_thread", "--tenant", "acme", ROTA_APP="shop:app", ROTA_DATABASE="us").status == 0
    assert stored() == {"eu": ["in_thread"], "us": ["a"]}


@pytest.mark.matrix
@pytest.mark.parametrize("health", [{}, {"ROTA_HEALTH_PORT": "0"}], ids=["restarting", "waiting"])
def test_a_supervisor_serves_every_database_that_is_up(folder, dsns, down_dsn, *, psql, stored, health):
    psql(dsns["us"], "SELECT rota.enqueue('in_thread', 'null'), rota.enqueue('in_child', 'null')")
    environ = variables({**dsns, "asia": down_dsn}, ROTA_METRICS_PORT="0", ROTA_ROLE="default", **health)
    with running([*ROTA, "worker", "shop:app"], folder=folder, environ=environ) as worker:
        port = port_in(worker, "metrics are served")
        expected = {"eu": ["routed"], "us": ["child", "follow-up", "thread"]}
        until(lambda: stored("coalesce(payload->>'origin', kind)") == expected, "the handlers have enqueued")
        until(lambda: get(port, "/readyz"), "the supervisor is ready")
        wanted = {
            'rota_database_up{database="asia"} 0',
            'rota_database_up{database="eu"} 1',
            'rota_job_run_seconds_count{database="us",kind="in_child"} 1',
            'rota_job_run_seconds_count{database="eu",kind="in_child"} 0',
        }
        until(lambda: wanted <= {line.removesuffix(".0") for line in get(port, "/metrics").splitlines()}, "metrics")
        worker.popen.send_signal(signal.SIGTERM)
        worker.popen.wait(120)
        assert "hunter2" not in worker.errors.read_text()


def test_a_worker_with_a_selected_database_leaves_the_others_alone(folder, dsns, psql, stored):
    for dsn in dsns.values():
        psql(dsn, "SELECT rota.enqueue('in_child', 'null')")
    argv = [*ROTA, "worker", "shop:app", "--database", "eu", "--role", "default"]
    with running(argv, folder=folder, environ=variables(dsns, ROTA_DATABASE="us")):
        until(lambda: stored() == {"eu": ["note", "note"], "us": ["in_child"]}, "the job in eu has run")
        assert psql(dsns["us"], "SELECT count(*) FROM rota.servers") == "0"


@pytest.mark.soak
def test_the_child_of_a_worker_inside_a_program_uses_its_database(folder, dsns, psql, stored):
    psql(dsns["us"], "SELECT rota.enqueue('in_child', 'null')")
    (folder / "main.py").write_text(EMBEDDED_WORKER)
    done = run([sys.executable, "main.py"], folder=folder, environ=variables(dsns, ROTA_ROLE="default"))
    assert done.status == 0, done.err
    assert stored() == {"eu": [], "us": ["note", "note"]}


def test_doctor_checks_every_database(rota, dsns, down_dsn):
    # `options` hides from the settings that this is eu again.
    alias = dsns["eu"] + ("&" if "?" in dsns["eu"] else "?") + "options=-cwork_mem%3D8MB"
    done = rota("doctor", "--json", ROTA_DSN_ASIA=down_dsn, ROTA_DSN_EUROPE=alias)
    checks = json.loads(done.out)["checks"]
    # The test server runs without fsync, which is a problem of another kind.
    found = [check for check in checks if (check["about"], check["level"]) == ("database", "problem")]
    problems = {check["database"]: check["words"] for check in found if "fsync" not in check["words"]}
    assert (done.status, {check["database"] for check in checks}) == (1, {"asia", "eu", "europe", "us"})
    assert problems.keys() == {"asia", "europe"}
    assert problems["europe"] == "The names eu and europe lead to the same database."
    assert "hunter2" not in done.out
    assert "Database us:" in rota("doctor").out
    assert "Database" not in rota("doctor", "--database", "us").out


def test_migrate_continues_after_a_database_that_is_down(rota, dsn, down_dsn):
    done = rota("migrate", "up", "--json", ROTA_DSN_ASIA=down_dsn, ROTA_DSN_NEW=dsn)
    results = json.loads(done.out)["databases"]
    assert (done.status, list(results["asia"]), results["us"]) == (1, ["error"], {"applied": []})
    assert results["new"]["applied"]
    assert "Database asia: " in done.err
    assert "hunter2" not in done.out + done.err
    selected = rota("migrate", "--database", "new", "status", "--json", ROTA_DSN_ASIA=down_dsn, ROTA_DSN_NEW=dsn)
    assert (selected.status, json.loads(selected.out)["missing"]) == (0, [])


def test_migrate_does_not_keep_a_database_waiting_for_one_that_is_down(folder, dsn, down_dsn, psql):
    environ = variables({"asia": down_dsn, "new": dsn})
    with running([*ROTA, "migrate", "up", "--wait", "1h"], folder=folder, environ=environ) as command:
        until(lambda: psql(dsn, "SELECT to_regproc('rota.demand') IS NOT NULL") == "t", "the other one is migrated")
        until(lambda: "Database asia: " in command.errors.read_text(), "the wait is reported")


def test_commands_find_a_job_in_whichever_database_has_it(rota, dsns, down_dsn, psql):
    eu, us = (psql(dsns[name], "SELECT id FROM rota.enqueue('a', 'null')") for name in ("eu", "us"))
    assert ["database", "us"] in [line.split() for line in rota("jobs", "show", us[:-2]).out.splitlines()]
    assert rota("jobs", "why", eu).status == 0
    assert f"{us} is cancelled" in rota("jobs", "cancel", us, ROTA_DSN_ASIA=down_dsn).out
    assert f"{us} is queued" in rota("jobs", "retry", us).out
    refused(rota("jobs", "delete", eu, us), "several databases match (eu, us)", status=2)
    refused(rota("jobs", "delete", us[:-2], ROTA_DSN_ASIA=down_dsn), "in the database asia", status=1)
    refused(rota("jobs", "show", "00000000"), "There is no job", status=1)
