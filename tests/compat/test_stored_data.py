"""The data that each release stored opens whole, and its open work can be finished."""

import signal

import psycopg
import pytest

import rota
from bench.upgrade.deployment import LAST_RELEASE, RELEASES
from rota.io.net.loopback import free_port
from tests.compat import bank_scenario, club_scenario, depot_scenario, inn_scenario, mill_scenario
from tests.compat.deployment import HERE, VERSIONS, restore
from tests.compat.scenario import UPLOAD
from tests.compat.studio_scenario import KINDS


@pytest.fixture(params=VERSIONS)
def site(request, tmp_path, dsn):
    with restore(request.param, tmp_path / "shop", dsn) as deployment:
        yield deployment


def test_each_release_has_its_data_and_only_the_last_one_its_examples():
    assert list(RELEASES) == [version for version in VERSIONS if version != rota.__version__]
    assert [version for version in RELEASES if (HERE / version / "examples.txt").exists()] == [LAST_RELEASE]


def test_an_upgrade_keeps_every_row(site):
    # The upgrade drops refused_claims, whose rows never outlive a transaction.
    columns = site.sql(
        "SELECT table_name, string_agg(quote_ident(column_name), ', ') FROM information_schema.columns "
        "WHERE table_schema = 'rota' AND table_name NOT IN ('migrations', 'refused_claims') GROUP BY table_name"
    )

    def rows():
        with psycopg.connect(site.dsn) as conn:
            return {
                table: sorted(conn.execute(f"SELECT ({names})::text FROM rota.{table}")) for table, names in columns
            }

    before = rows()
    site.json("migrate", "up")
    assert rows() == before
    assert site.json("migrate", "status")["missing"] == []


# The later records contain the work of 0.3.0 and 0.4.0, and the earlier ones pass through the same migrations.
@pytest.mark.parametrize(
    "site",
    [pytest.param(each, marks=pytest.mark.soak if each in ("0.3.0", "0.4.0") else pytest.mark.ci) for each in VERSIONS],
    indirect=True,
)
def test_the_stored_data_is_shown_and_its_open_work_is_finished_after_an_upgrade(site):
    site.json("migrate", "up")
    assert_shows_jobs_history_schedules_pauses_and_devices(site)
    assert_finishes_work_with_the_stored_keys_credentials_and_objects(site)


def assert_shows_jobs_history_schedules_pauses_and_devices(site):
    jobs = site.json("jobs", "list", "--limit", "100")["jobs"]
    assert sorted(str(job["id"]) for job in jobs) == sorted(site.job_ids("true"))
    assert {job["state"] for job in jobs} == {"queued", "leased", "done", "failed", "cancelled", "expired"}

    shown = site.json("jobs", "show", "--logs", *(job["id"] for job in jobs))
    (charge,) = (job for job in shown if job["kind"] == "charge")
    assert [each["error"] for each in charge["tries_kept"]] == ["ValueError: card declined (shop.py:41)"] * 2
    invoices = {job["payload"]["number"]: job for job in shown if job["kind"] == "invoice"}
    assert invoices[1]["result"] == "1: 19.90 on 2026-03-01 für Zoë"
    assert [(line["event"], line["fields"]) for line in invoices[1]["logs"]] == [("invoice written", {"number": 1})]
    assert (invoices[2]["parent_id"], invoices[2]["priority"]) == (invoices[1]["id"], 5)

    assert [each["name"] for each in site.json("schedules", "list", "--in-code")] == ["cleanup", "report"]
    pauses = {(each["name"], each["note"]) for each in site.json("pause") if each["scope"] != "queue"}
    assert pauses == {("echo", "provider is down"), ("late", "asked to wait")}
    assert [(each["org_id"], each["name"]) for each in site.json("runner", "list")] == [("acme", "editing room")]
    assert site.json("runner", "enable", "banned")["was_disabled"]


def assert_finishes_work_with_the_stored_keys_credentials_and_objects(site):
    assert site.call("shop.py", "add_duplicates") == "0"
    secret = (site.folder / "objects" / "secret").read_bytes()
    exec_server = site.start_exec_server()
    assert site.json("slots")[0]["services"]["wait"]["runs"] == 1
    site.start_gateway(free_port())
    site.start_pool_runner((site.folder / "pool-credential").read_text())
    site.start("desktop", "runner", "run")
    site.json("resume", "echo")
    site.json("resume", "--tenant", "late")
    site.json("jobs", "retry", "--failed", "--task", "charge", "--yes")
    site.start("worker", "worker", "shop:app")

    later = " OR ".join(
        [KINDS, *(each.KINDS for each in (bank_scenario, depot_scenario, club_scenario, mill_scenario, inn_scenario))]
    )
    others = f"(kind IN ('cleanup', 'report') OR tenant IS NOT DISTINCT FROM 'studio' OR {later})"
    site.wait_until(f"count(*) = 1 FROM rota.jobs WHERE finished_at IS NULL AND NOT {others}")
    site.wait_until("count(*) >= 2 FROM rota.jobs WHERE kind = 'cleanup' AND state = 'done'")
    done = f"SELECT kind, result FROM rota.jobs WHERE state = 'done' AND place = 'worker' AND NOT {others} ORDER BY id"
    results = {}
    for kind, result in site.sql(done):
        results.setdefault(kind, []).append(result)
    results["page"].sort()
    assert results == {
        "invoice": [f"{number}: 19.90 on 2026-03-01 für Zoë" for number in (1, 2, 3)],
        "charge": ["charged"],
        "crunch": [42],
        "shout": ["FIRST", "SECOND"],
        "fetch": [UPLOAD[1].decode()] * 3,
        "page": [1, 2, 4],
        "printed": ["2 of 2"],
        "echo": [{"queued": 1}, {"replace": 2}, {"merge": [1, 2]}, {"debounce": 1}, {"throttle": 1}],
    }
    assert site.sql(f"SELECT payload FROM rota.jobs WHERE finished_at IS NULL AND NOT {others}") == [(3,)]

    exec_server.signal(signal.SIGTERM)
    assert exec_server.status() == 0
    assert "cannot be read" not in exec_server.err
    assert (site.folder / "objects" / "secret").read_bytes() == secret
