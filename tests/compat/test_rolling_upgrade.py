"""The workers of the last release, and the producers of all, work through an upgrade. Every job runs once."""

import psycopg
import pytest

import rota
from bench.upgrade.deployment import ROTA, Deployment
from bench.upgrade.program import SLOW_EVERY
from tests.compat.deployment import source_of


@pytest.fixture(autouse=True)
def light_traffic(monkeypatch):
    monkeypatch.setenv("BENCH_ENQUEUE_INTERVAL_S", "0.04")


def test_the_last_release_runs_on_the_new_schema_and_starts_on_it_after_a_rollback(dsn, tmp_path):
    with Deployment(dsn, tmp_path, source_of("0.5.0")) as site:
        site.install(ended=500, queued=50)
        site.start_traffic()
        holders = "SELECT array_agg(holder ORDER BY holder) FROM rota.servers"
        before = site.value(holders)
        site.start("migrate", *ROTA, "migrate", "up", old=False).wait()
        site.wait_for_traffic(jobs=2 * SLOW_EVERY)
        assert site.value(holders) == before, "a worker was restarted"
        site.replace_workers()
        site.start("rollback", *ROTA, "migrate", "up", old=True).wait()
        site.replace_workers(old=True)
        site.finish()
        assert site.losses() == []
        installed = site.value(f"SELECT count(*) FROM rota.migrations WHERE applied_by <> '{rota.__version__}'")
        assert installed == 80


def test_no_job_is_lost_and_the_traffic_goes_on_while_the_upgrade_waits(dsn, tmp_path):
    with Deployment(dsn, tmp_path, source_of("0.4.0")) as site, psycopg.connect(dsn) as writer:
        site.install(ended=5_000, queued=500)
        site.start_traffic()
        writer.execute("LOCK rota.open_jobs, rota.key_holds IN ROW EXCLUSIVE MODE")
        migration = site.start("migrate", *ROTA, "migrate", "up", "--timeout", "inf", old=False)
        site.wait_until(lambda: ": waiting for" in migration.err.read_text(), "the migration waits")
        site.wait_for_traffic()
        assert migration.popen.poll() is None
        writer.rollback()
        migration.wait()
        site.wait_for_traffic()
        site.replace_workers()
        site.finish()
        assert site.losses() == []


@pytest.mark.parametrize(("version", "migrations"), [("0.1.0", 14), ("0.2.0", 26), ("0.3.0", 50)])
def test_an_earlier_release_is_upgraded_once_its_workers_have_stopped(dsn, tmp_path, version, migrations):
    with Deployment(dsn, tmp_path, source_of(version)) as site:
        site.install(ended=500, queued=50)
        site.start_traffic()
        refused = site.start("refused", *ROTA, "migrate", "up", old=False)
        assert refused.popen.wait() == 1
        named = site.value("SELECT min(holder || ' (Rota ' || version || ')') FROM rota.servers")
        assert named in refused.err.read_text()
        assert site.value("SELECT max(number) FROM rota.migrations") == migrations
        for worker in site.workers:
            worker.stop()
        site.start("migrate", *ROTA, "migrate", "up", old=False).wait()
        site.replace_workers()
        site.finish()
        assert site.losses() == []
