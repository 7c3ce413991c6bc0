"""The settings of Celery that need Rota's help."""

import pytest
from celery.utils.nodenames import worker_direct

import rota
from tests.integration.celery_apps.rig import CELERY, Shop, outcome
from tests.integration.programs import WAIT_S, running, until

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
LOST = "\nlost = app.task(name='lost', max_retries=1, acks_late=True, retry_on_worker_lost=True, **OPTIONS)(act)"


@pytest.mark.parametrize("kind", ["worker", pytest.param("celery_worker", marks=pytest.mark.ci)])
def test_max_retries_limits_the_runs_of_a_task_that_loses_its_process(tmp_path, migrated_dsn, kind):
    with Shop.on_url(tmp_path, migrated_dsn, LOST) as shop:
        results = [shop.s("lost", *actions).delay() for actions in (["crash"], ["exit"], ["crash", "ok"])]
        with getattr(shop, kind)("-c", "3"):
            ends = [(outcome(result), shop.events(result).count("run")) for result in results]
    assert ends == [("WorkerLostError", 2), ("WorkerLostError", 2), (1, 2)]


@pytest.mark.ci
def test_rota_worker_serves_its_direct_queue(tmp_path, migrated_dsn):
    with Shop.on_url(tmp_path, migrated_dsn, worker_direct=True) as shop, shop.worker("-c", "1", "-n", "one@Here"):
        assert outcome(shop.s("echo", 1).apply_async(queue=worker_direct("one@Here"))) == 1


def test_beat_answers_a_ping_and_no_other_command(tmp_path, migrated_dsn):
    with (
        Shop.on_url(tmp_path, migrated_dsn, beat_enable_remote_control=True) as shop,
        running([*CELERY, "beat", "-n", "celerybeat@here"], folder=tmp_path, environ=shop.environ),
    ):
        assert until(lambda: shop.app.control.ping(timeout=WAIT_S), "the reply") == [
            {"celerybeat@here": {"ok": "pong"}}
        ]
        assert shop.app.control.inspect(timeout=None).active() is None


@pytest.mark.filterwarnings("error::UserWarning")
def test_the_backend_obeys_its_expiries_and_compression(tmp_path, migrated_dsn):
    conf = {"result_expires": 3600, "result_failure_expires": 7200, "result_compression": "gzip"}
    with Shop.on_url(tmp_path, migrated_dsn, **conf) as shop:
        shop.app.backend.mark_as_done("a", "x" * 10_000)
        shop.app.backend.mark_as_failure("b", ValueError())
        assert shop.app.AsyncResult("a").result == "x" * 10_000
    hours = "round(date_part('epoch', expires_at - now()) / 3600)"
    assert shop.sql(f"SELECT {hours}, length(value) < 1000 FROM rota.celery_values ORDER BY key") == [
        (1, True),
        (2, True),
    ]


@pytest.mark.parametrize("days", [0, 31])
def test_the_backend_refuses_to_delete_a_chord_early(tmp_path, days):
    shop = Shop.on_url(tmp_path, "postgresql://db/shop", result_chord_expires=days * 86_400)
    with pytest.raises(rota.SettingsError, match="result_chord_expires"):
        _ = shop.app.backend
