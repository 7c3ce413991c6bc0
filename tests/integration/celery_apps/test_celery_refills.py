"""The order in which a worker with one slot starts a Celery app's tasks, and a refill whose reply is lost."""

from contextlib import contextmanager
from itertools import cycle, pairwise

import pytest

from tests.faults.proxy import Proxy
from tests.integration.celery_apps.rig import Shop
from tests.integration.programs import until

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
SUBSCRIBED = "SELECT 1 FROM rota.waiting, pg_stat_activity WHERE datname = current_database() AND query ~ '^LISTEN'"
CODE = """
from rota.worker.claiming import by_queue, competition, queue_turns

# The machine's load must not decide which statement claims.
competition.SLOW_REFILL_S = by_queue.SURVEY_EVERY_S = 3600
queue_turns.LOOKUP_S = 0
queue_turns.FullScans.record = lambda *_, **__: None

def record(label):
    note("started", label)

for name in ("one", "two", "paused"):
    app.task(name=name)(record)
"""
LIMITED = 'app.task(name="limited", rate_limit="1/h")(record)'


@pytest.fixture(scope="module")
def served_shop(tmp_path_factory, default_server):
    """A shop whose worker polls only once a minute, so a stall fails the test."""
    with (
        default_server.database(template=default_server.template()) as dsn,
        Shop(tmp_path_factory.mktemp("refills"), dsn, CODE + LIMITED) as shop,
    ):
        shop.sql(
            "INSERT INTO rota.pauses (scope, name, paused_by, paused_at) "
            "VALUES ('kind', 'paused', 'test', now()) RETURNING 1"
        )
        with shop.worker("-c", "1", "-Q", "celery,idle,mail", ROTA_POLL_S="60", ROTA_PREFETCH="false"):
            until(lambda: shop.sql(SUBSCRIBED), "the worker's subscription")
            yield shop


@pytest.fixture
def shop(served_shop):
    yield served_shop
    served_shop.sql("DELETE FROM rota.open_jobs WHERE state = 'queued' RETURNING id")
    (served_shop.folder / "events").write_text("")


@contextmanager
def slot_taken(shop):
    result = shop.s("early", "wait").delay()
    shop.saw(result, "run")
    try:
        yield result
    finally:
        shop.release(result)


def started(shop, count):
    until(lambda: len(shop.events("started")) >= count, f"{count} starts", timeout_s=20)
    return shop.events("started")


@pytest.mark.ci
def test_a_task_whose_refill_loses_its_reply_runs_once(tmp_path, migrated_dsn):
    with (
        Proxy(migrated_dsn) as proxy,
        Shop(tmp_path, migrated_dsn, CODE + "by_queue.SURVEY_PAUSE_S = 3600") as shop,
        shop.worker("-c", "1", ROTA_DSN=proxy.dsn, ROTA_POLL_S="0.1", ROTA_PREFETCH="false"),
    ):
        with slot_taken(shop) as previous:
            result = shop.s("one", "lost reply").delay()
            proxy.lose_reply(b"lost reply")
        until(lambda: proxy._loses is None, "the lost reply")
        assert shop.sql("SELECT once_epoch FROM rota.open_jobs WHERE execution_id = %s", result.id) == [(1,)]
        proxy.cut()
        assert [(job.state, job.tries) for job in map(shop.ended, (previous, result))] == [("done", 1)] * 2
        assert shop.events("started") == ["lost reply"]


def test_jobs_that_a_refill_cannot_claim_cause_no_stall(shop):
    with slot_taken(shop):
        for name in ("unregistered", "paused", "one", "two"):
            shop.s(name, name).delay()
        shop.sql("""SELECT rota.enqueue('one', '{"args": ["sql"]}')""")
    assert sorted(started(shop, 3)) == ["one", "sql", "two"]


@pytest.mark.parametrize("limited", [0, 5])
def test_queues_alternate_and_keep_their_order_across_tasks(shop, limited):
    sent = [[queue, number] for queue in ("celery", "mail") for number in range(6)]
    with slot_taken(shop):
        for _ in range(limited):
            shop.s("limited", "limited").delay()
        for label, name in zip(sent, cycle(["one", "one", "two"])):
            shop.s(name, label).apply_async(queue=label[0])
    order = started(shop, len(sent) + bool(limited))
    assert sorted([label for label in order if label != "limited"], key=lambda label: label[0]) == sent
    assert all(first[0] != second[0] for first, second in pairwise(order[:10])), order
