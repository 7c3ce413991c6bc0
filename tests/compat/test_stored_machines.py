"""The resting machines, waiting sessions, warnings and Celery bindings that release 0.6.0 stored outlast an upgrade."""

import pytest

from rota.io.net.loopback import free_port
from tests.compat.deployment import restore
from tests.compat.mill_scenario import start_worker
from tests.compat.scenario import UPLOAD


@pytest.fixture
def site(tmp_path, dsn):
    with restore("0.6.0", tmp_path / "mill", dsn) as deployment:
        deployment.json("migrate", "up")
        yield deployment


def test_a_machine_rests_until_it_is_resumed_and_a_binding_routes_a_task(site):
    # No worker runs, because retention would delete a failure that is a week old.
    ((machine,),) = site.sql("SELECT machine FROM rota.failing_machines WHERE service = 'grind'")
    assert machine in site.rota("doctor").out
    site.json("resume", "--machine", machine)
    assert site.sql("SELECT machine FROM rota.failing_machines WHERE service = 'grind'") == []

    site.call("bakery.py", "send")
    assert site.sql("SELECT queue FROM rota.jobs WHERE kind = 'bakery.bake'") == [("bakery",)] * 2


@pytest.mark.ci
def test_open_work_continues_on_a_labelled_runner_and_does_not_repeat_its_warning(site):
    (harvest,) = site.job_ids("kind = 'harvest'")
    site.json("jobs", "signal", harvest, "dry")
    site.start_gateway(free_port())
    site.start_pool_runner((site.folder / "pool-credential").read_text(), "--label", "region=eu")
    start_worker(site, "mill")
    site.wait_until("count(*) = 0 FROM rota.open_jobs WHERE kind IN ('harvest', 'sift')")
    results = site.sql("SELECT kind, result FROM rota.jobs WHERE kind IN ('harvest', 'sift')")
    assert dict(results) == {"harvest": "2027-08-01", "sift": UPLOAD[1].decode()}
    assert site.call("mill.py", "print_harvests") == f"{harvest} done"
    logs = site.json("jobs", "show", "--logs", harvest)[0]["logs"]
    assert [line["event"] for line in logs] == ["step result changes"]
