"""The workers of the last release, and the producers of all, work through an upgrade. Every job runs once."""

import signal
import sys

import psycopg
import pytest

import rota
from bench.upgrade.deployment import ROTA, Deployment
from bench.upgrade.program import SLOW_EVERY
from tests.compat.deployment import source_of
from tests.integration.celery_apps.rig import Shop
from tests.integration.programs import run

pytestmark = pytest.mark.ci


@pytest.fixture(autouse=True)
def light_traffic(monkeypatch):
    monkeypatch.setenv("BENCH_ENQUEUE_INTERVAL_S", "0.04")


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_old_and_new_workers_share_the_work_after_an_upgrade_under_traffic(dsn, tmp_path):
    old = {"PYTHONPATH": str(source_of("0.6.0"))}
    (folder := tmp_path / "celery").mkdir()
    with Deployment(dsn, tmp_path, source_of("0.6.0")) as site, Shop(folder, dsn, worker_prefetch_multiplier=1) as shop:
        site.install(ended=50, queued=5)
        site.start_traffic(producers=1, workers=1)
        with shop.celery_worker("-c", "1", name="old", **old) as old_worker:
            send = "from shop import late; print(late.delay('wait').id)"
            sent = run([sys.executable, "-c", send], folder=folder, environ=shop.environ | old)
            shop.saw(sent.out.strip(), "run")
            site.start("migrate", *ROTA, "migrate", "up", old=False).wait()
            site.wait_for_traffic()
            site.replace_workers()
            site.finish()

            with shop.celery_worker("-c", "1", name="new"):
                shop.release(across := shop.app.AsyncResult(sent.out.strip()))
                assert shop.ended(across).state == "done"
                # Each worker has one slot, so both tasks run at once only if each worker takes one.
                pair = [shop.s("late", "wait").delay() for _ in range(2)]
                for task in pair:
                    shop.saw(task, "run")
                old_worker.signal(signal.SIGTERM)
                for task in pair:
                    shop.release(task)
                assert old_worker.status() == 0
                for task in (across, *pair):
                    assert (shop.ended(task).state, shop.events(task)) == ("done", ["run", "on_success"])
        assert site.losses() == []


@pytest.mark.soak
def test_the_last_release_runs_on_the_new_schema_and_starts_on_it_after_a_rollback(dsn, tmp_path):
    with Deployment(dsn, tmp_path, source_of("0.6.0")) as site:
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
        assert installed == 91


@pytest.mark.soak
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


@pytest.mark.soak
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
