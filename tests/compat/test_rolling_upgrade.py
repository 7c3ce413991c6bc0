"""The producers and workers of earlier releases work through an upgrade, and no job is lost."""

import psycopg
import pytest

import rota
from bench.upgrade.deployment import ROTA, Deployment
from bench.upgrade.program import SLOW_EVERY
from tests.compat.deployment import source_of


@pytest.fixture(autouse=True)
def light_traffic(monkeypatch):
    monkeypatch.setenv("BENCH_ENQUEUE_INTERVAL_S", "0.04")


@pytest.mark.parametrize(("version", "migrations"), [("0.2.0", 26), ("0.3.0", 50), ("0.4.0", 74)])
def test_a_release_runs_on_the_new_schema_and_starts_on_it_after_a_rollback(dsn, tmp_path, version, migrations):
    with Deployment(dsn, tmp_path, source_of(version)) as site:
        site.install(ended=500, queued=50)
        site.start_traffic()
        holders = "SELECT array_agg(holder ORDER BY holder) FROM rota.servers"
        before = site.value(holders)
        site.start("migrate", *ROTA, "migrate", "up", old=False).wait()
        site.wait_for_traffic(jobs=2 * SLOW_EVERY)
        assert site.value(holders) == before, "a worker was restarted"
        site.replace_workers()
        site.replace_workers(old=True)
        site.finish()
        assert site.losses() == []
        installed = site.value(f"SELECT count(*) FROM rota.migrations WHERE applied_by <> '{rota.__version__}'")
        assert installed == migrations


def test_no_job_is_lost_and_the_traffic_goes_on_while_the_upgrade_waits(dsn, tmp_path):
    release = source_of("0.1.0")
    with Deployment(dsn, tmp_path, release) as site, psycopg.connect(dsn) as writer, psycopg.connect(dsn) as reader:
        site.install(ended=5_000, queued=500)
        site.start_traffic()
        writer.execute("LOCK rota.ended_jobs IN ROW EXCLUSIVE MODE")
        # Of the migrations, only 0022 waits for a reader of this table.
        reader.execute("LOCK rota.open_jobs IN ACCESS SHARE MODE")
        migration = site.start("migrate", *ROTA, "migrate", "up", "--timeout", "inf", old=False)
        for holder, line in ((writer, "ended_jobs_kind: building"), (reader, "0022_timeouts: waiting for")):
            site.wait_until(lambda line=line: line in migration.err.read_text(), line)
            site.wait_for_traffic()
            assert migration.popen.poll() is None
            holder.rollback()
        migration.wait()
        site.wait_for_traffic()
        site.replace_workers()
        site.finish()
        assert site.losses() == []
        assert len(site.enqueues()) >= 60
