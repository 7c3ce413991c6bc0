"""Which of several Celery workers gets a task, and when its start is stored."""

import signal

import pytest

from tests.integration.celery_apps.rig import kill_tree
from tests.integration.celery_apps.test_celery_consumer import ends, prefetch, shop
from tests.integration.programs import until

__all__ = ["shop"]
pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]


@pytest.mark.parametrize("pooler", ["none", "transaction"])
def test_a_task_is_prefetched_only_if_no_worker_is_idle(shop, pooler):
    flags, environ = ("-P", "threads", "-c", "2"), {"ROTA_POOLER": pooler}
    with shop.celery_worker(*flags, **environ) as worker, shop.celery_worker(*flags, name="other", **environ):
        until(lambda: len(shop.sql("TABLE rota.waiting")) == 2, "two idle workers")
        results = [shop.s("early", "wait").delay() for _ in range(4)]
        for result in results:
            shop.saw(result, "run")
        results.append(prefetch(shop, "early"))
        for result in results:
            shop.release(result)
        assert ends(shop, *results) == [("done", 1, 1)] * 5
        assert ("ROTA_LISTEN_DSN" in worker.err) == (pooler != "none")


def test_a_start_that_the_claim_has_stored_is_withdrawn_if_the_task_does_not_begin(shop):
    with shop.celery_worker("-P", "threads", "-c", "9") as worker:
        assert ends(shop, shop.s("early", "ok").delay()) == [("done", 1, 1)]
        worker.signal(signal.SIGSTOP)
        results = []
        while not shop.sql("SELECT FROM rota.open_jobs WHERE start_claim IS NOT NULL"):
            results.append(prefetch(shop, "early"))
        kill_tree(worker.pid)
        shop.sql("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() RETURNING id")
        assert worker.status() != 0
    with shop.celery_worker("-P", "solo", name="next"):
        assert ends(shop, *results) == [("done", 1, 1)] * len(results)
