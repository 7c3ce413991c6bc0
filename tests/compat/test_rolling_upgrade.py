"""The workers and producers of the last release work through an upgrade. Every job runs once."""

import signal
import sys

import psycopg
import pytest

from bench.upgrade.deployment import LAST_RELEASE, RELEASES, ROTA, Deployment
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
    old = {"PYTHONPATH": str(source_of(LAST_RELEASE))}
    (folder := tmp_path / "celery").mkdir()
    with (
        Deployment(dsn, tmp_path, source_of(LAST_RELEASE)) as site,
        Shop(folder, dsn, worker_prefetch_multiplier=1) as shop,
    ):
        site.install(ended=50, queued=5)
        site.start_traffic(producers=1, workers=1)
        with shop.celery_worker("-c", "1", name="old", **old) as old_worker:
            send = "from shop import late; print(late.delay('wait').id)"
            sent = run([sys.executable, "-c", send], folder=folder, environ=shop.environ | old)
            shop.saw(sent.out.strip(), "run")
            holders = "SELECT array_agg(holder ORDER BY holder) FROM rota.servers"
            before = site.value(holders)
            site.start("migrate", *ROTA, "migrate", "up", old=False).wait()
            site.wait_for_traffic(jobs=SLOW_EVERY)
            assert site.value(holders) == before, "a worker was restarted"
            site.replace_workers()

            # A rollback runs the old release's migration, and starts its workers on the new schema.
            site.start("rollback", *ROTA, "migrate", "up", old=True).wait()
            site.replace_workers(old=True)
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
def test_no_job_is_lost_and_the_traffic_goes_on_while_the_upgrade_waits(dsn, tmp_path):
    with Deployment(dsn, tmp_path, source_of(LAST_RELEASE)) as site, psycopg.connect(dsn) as writer:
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


def test_a_worker_of_the_release_before_the_last_stops_the_upgrade_and_does_not_start_after_it(dsn, tmp_path):
    version = list(RELEASES)[-2]
    with Deployment(dsn, tmp_path, source_of(version)) as site:
        site.start("install", *ROTA, "migrate", "up", old=True).wait()
        installed = site.value("SELECT max(number) FROM rota.migrations")
        worker = site.start("worker", *ROTA, "worker", "program:app", old=True)
        site.wait_until(lambda: site.value("SELECT count(*) FROM rota.servers"), "the worker registers")

        refused = site.start("refused", *ROTA, "migrate", "up", old=False)
        assert refused.popen.wait() == 1
        assert f"{site.value('SELECT holder FROM rota.servers')} (Rota {version})" in refused.err.read_text()
        assert site.value("SELECT max(number) FROM rota.migrations") == installed

        worker.stop()
        site.start("migrate", *ROTA, "migrate", "up", old=False).wait()
        restarted = site.start("restarted", *ROTA, "worker", "program:app", old=True)
        site.wait_until(lambda: "is newer than this program" in restarted.err.read_text(), "the worker is refused")
        assert site.value("SELECT count(*) FROM rota.servers") == 0
