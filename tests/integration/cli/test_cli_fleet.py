"""The commands `rota schedules`, `rota pause` and `rota resume`, and workers with roles."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from rota.model.ids import Holder
from rota.queue.fleet.servers import Server
from rota.queue.periodic import Declared, PutPeriodic
from tests.integration.programs import until
from tests.integration.rota_calls import Rota, at, refused, rota, shop_in
from tests.postgres_servers import Psql

pytestmark = pytest.mark.ci

__all__ = ["rota"]  # a fixture

SHOP = """
import os
import sys
import time
import rota

app = rota.App()

@app.job()
async def mail(ctx):
    return "mailed"

@app.job(queue="builds")
async def build(ctx):
    return "built"

@app.every(hours=24, queue="builds", priority=10)
async def sweep(ctx, run: rota.PassRun):
    return f"swept {run.due_at:%Y}"

@app.cron("0 3 * * *", tz="Europe/Berlin")
async def nightly(ctx):
    pass

def hang_once():
    if os.path.exists("hang"):
        os.remove("hang")
        time.sleep(600)

os.register_at_fork(after_in_child=hang_once)
"""


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    with shop_in(tmp_path, SHOP) as working_folder:
        yield working_folder


def state_of(rota: Rota, psql: Psql, job: str) -> str:
    return psql(rota.dsn, f"SELECT state FROM rota.jobs WHERE id = '{job}'")


@contextmanager
def builder(rota: Rota, psql: Psql) -> Iterator[None]:
    """Runs a worker with the role `builds`, and waits until it has registered the program's passes."""
    with rota.start("worker", "shop:app", "--role", "builds"):
        until(lambda: psql(rota.dsn, "SELECT count(*) FROM rota.passes") == "2", "both passes of the code")
        yield


def test_passes_are_listed_and_run(rota: Rota, psql: Psql) -> None:
    assert rota("schedules", "list", "--in-code").out.startswith("No schedules")
    with builder(rota, psql):
        nightly, sweep = rota.json("schedules", "list", "--in-code")
        assert (nightly["name"], nightly["schedule"], nightly["taken"]) == (
            "nightly",
            "cron 0 3 * * * Europe/Berlin",
            False,
        )
        assert (sweep["name"], sweep["priority"], sweep["taken"], sweep["paused"]) == ("sweep", 10, True, False)
        assert sweep["open"]["state"] == "queued" and sweep["open"]["run_after"] == sweep["due_at"]

        (answer,) = rota.json("schedules", "run", "sweep", "--in-code")
        until(lambda: state_of(rota, psql, answer["id"]) == "done", "the extra run")
        after = rota.json("schedules", "list", "--in-code")[1]
        assert after["due_at"] == after["open"]["run_after"] == sweep["due_at"], "the scheduled run is unchanged"
    refused(rota("schedules", "run", "weep", "--in-code"), "There is no schedule 'weep' in the code.", status=1)


def test_passes_are_paused_and_resumed(rota: Rota, psql: Psql) -> None:
    with builder(rota, psql):
        paused = rota("schedules", "pause", "nightly")
        assert (paused.status, paused.out) == (0, "nightly is paused.\n")
        (pause,) = rota.json("schedules", "pause", "sweep", "--in-code")
        assert (pause["scope"], pause["name"], pause["until"]) == ("kind", "sweep", None)
        listed = rota("schedules", "list", "--in-code").out.splitlines()
        assert "paused, no live worker runs it" in listed[1] and listed[2].endswith("paused")
        assert rota.json("schedules", "resume", "sweep", "--in-code") == [{"pass": "sweep", "was_paused": True}]
        again = rota("schedules", "resume", "sweep")
        assert (again.status, again.out) == (1, "sweep was not paused.\n")


def test_passes_are_listed_without_a_running_worker(rota: Rota) -> None:
    due_at = datetime.now(UTC) + timedelta(hours=1)
    at(rota.dsn, lambda store: store.put_pass(PutPeriodic("hourly", Declared("every 3600 s"), due_at, None)))
    (row,) = rota.json("schedules", "list", "--in-code")
    assert (row["name"], row["taken"], row["open"]["state"]) == ("hourly", False, "queued")
    assert "no live worker runs it" in rota("schedules", "list", "--in-code").out


def test_a_schedule_in_the_code_is_deleted_once_its_program_is_gone(rota: Rota) -> None:
    declared = Declared("every 3600 s")
    worker = Server(Holder("h:1:a"), "h", 1, "1", "all", kinds={}, passes={"hourly": declared})
    at(rota.dsn, lambda store: store.put_pass(PutPeriodic("hourly", declared, datetime.now(UTC), None)))
    at(rota.dsn, lambda store: store.serve(worker, running={}))
    refused(rota("schedules", "delete", "hourly", "--in-code"), "of a live worker", status=1)
    at(rota.dsn, lambda store: store.leave(worker.holder))
    assert rota.json("schedules", "delete", "hourly", "--in-code") == [{"pass": "hourly"}]
    (row,) = at(rota.dsn, lambda store: store.passes())
    assert row.removed_at is not None and row.open_id is None


def test_schedules_cover_the_code_unless_a_stored_one_may_be_meant(rota: Rota) -> None:
    due_at = datetime.now(UTC) + timedelta(hours=1)
    at(rota.dsn, lambda store: store.put_pass(PutPeriodic("hourly", Declared("every 3600 s"), due_at, None)))
    assert rota("schedules", "run", "hourly").out.startswith("hourly is due now")
    assert rota("schedules", "pause", "hourly").out == "hourly is paused.\n"
    assert rota.json("schedules", "list") == []
    assert rota("schedules", "resume", "hourly", "--json").status == 1
    refused(rota("schedules", "delete", "hourly"), "is in the code", status=1)

    rota("schedules", "set", "hourly", "mail", "--every", "5m", "--tenant", "acme")
    refused(rota("schedules", "resume", "hourly"), "add --tenant or --in-code", status=1)
    rota("schedules", "set", "hourly", "mail", "--every", "5m")
    assert rota("schedules", "resume", "hourly").out == "The schedule 'hourly' is resumed.\n"
    in_code, stored = rota("schedules", "list").out.split("Stored in the database:")
    assert "paused" in in_code and "acme" in stored
    assert rota("schedules", "resume", "hourly", "--in-code").out == "hourly is resumed.\n"
    rota("pause", "mail")
    assert "but does not start during" in rota("schedules", "run", "hourly").out
    assert [one["paused"] for one in rota.json("schedules", "list", "--in-code")] == [False]


def test_an_enqueuer_lists_the_stored_schedules(rota: Rota, psql: Psql) -> None:
    role = "schedule_lister"
    psql(rota.dsn, f"CREATE ROLE {role} LOGIN; SELECT rota.set_schedule('digest', 'mail', every_s => 60)")
    try:
        rota("migrate", "grants", role, "--for", "enqueuer", "--apply")
        dsn = rota.dsn.replace("//rota@", f"//{role}@")
        listed = rota("schedules", "list", "--dsn", dsn)
        assert rota("schedules", "run", "digest", "--dsn", dsn).status == 0
    finally:
        psql(rota.dsn, f"DROP OWNED BY {role}; DROP ROLE {role}")
    assert listed.status == 0 and "digest" in listed.out, listed


def test_pausing_and_resuming(rota: Rota, psql: Psql) -> None:
    assert rota("pause").out == "Nothing is paused.\n"
    done = rota("pause", "mail", "--note", "Provider is down", "--for", "2h")
    assert done.status == 0 and "task mail" in done.out and "Provider is down" in done.out
    rota("pause", "--tenant", "acme")
    everything = rota.json("pause", "--all")
    assert [(pause["scope"], pause["name"]) for pause in everything] == [
        ("all", ""),
        ("kind", "mail"),
        ("tenant", "acme"),
    ]
    assert everything[1]["until"] is not None and everything[2]["until"] is None and "@" in everything[1]["paused_by"]
    assert rota("resume", "--all").out.startswith("Resumed all work, which ")
    assert rota("resume", "--tenant", "acme").status == 0
    job = psql(rota.dsn, "SELECT id FROM rota.enqueue('mail')")
    with rota.start("worker", "shop:app") as worker:
        worker.says("worker started")
        until(lambda: psql(rota.dsn, "SELECT count(*) FROM rota.servers") == "1", "a registered worker")
        assert state_of(rota, psql, job) == "queued"
        assert rota.json("resume", "mail")["note"] == "Provider is down"
        until(lambda: state_of(rota, psql, job) == "done", "the job")
    nothing = rota("resume", "mail")
    assert (nothing.status, nothing.out) == (1, "That was not paused. `rota pause` lists the pauses.\n")
    for wrong in (("pause", "mail", "--all"), ("pause", "--note", "why"), ("resume",), ("resume", "mail", "--all")):
        refused(rota(*wrong), "Give exactly one of a task, --queue Q, --tenant T and --all.", status=2)


@pytest.mark.soak
def test_a_worker_runs_only_the_kinds_of_its_role(rota: Rota, psql: Psql) -> None:
    refused(rota("worker", "shop:app", "--role", "bulids"), "'bulids'. Its queues: all, builds, default.", status=2)
    jobs = {kind: psql(rota.dsn, f"SELECT id FROM rota.enqueue('{kind}')") for kind in ("mail", "build")}
    with rota.start("worker", "shop:app", environ={"ROTA_ROLE": "builds"}):
        until(lambda: state_of(rota, psql, jobs["build"]) == "done", "the build")
        assert state_of(rota, psql, jobs["mail"]) == "queued"
        assert psql(rota.dsn, "SELECT role || kinds FROM rota.servers") == 'builds{"build": 10, "sweep": 1}'
        with rota.start("worker", "shop:app", "--role", "default", name="other"):
            until(lambda: state_of(rota, psql, jobs["mail"]) == "done", "the mail")


@pytest.mark.soak
def test_a_worker_that_hangs_at_its_start_is_replaced(rota: Rota, psql: Psql) -> None:
    (rota.folder / "hang").touch()
    job = psql(rota.dsn, "SELECT id FROM rota.enqueue('mail')")
    # A healthy worker starts in less time, even on a busy machine.
    with rota.start("worker", "shop:app", environ={"ROTA_START_S": "12"}) as worker:
        worker.says("a process was not ready in time and is replaced")
        until(lambda: state_of(rota, psql, job) == "done", "the job")
