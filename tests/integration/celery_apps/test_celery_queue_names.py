"""Queues with similar names stay apart, and the jobs that 0.7.0 has stored under one name reach their own."""

import pytest
from kombu import Exchange, Queue

from rota.contrib.celery.messages import queue_name
from tests.integration.celery_apps.rig import CELERY, Shop, outcome
from tests.integration.programs import ROTA

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
NAMES = ("東京", "大阪", "t-aB3x", "t-Ab3X", "t-ab3x")


@pytest.fixture
def shop(tmp_path, migrated_dsn):
    with Shop.on_url(tmp_path, migrated_dsn) as shop:
        yield shop


def as_stored_by_0_7(shop):
    shop.sql("UPDATE rota.open_jobs SET queue = split_part(queue, '--', 1) RETURNING id")


@pytest.mark.parametrize("is_old", [False, True])
def test_a_consumer_gets_only_the_messages_of_its_queue(shop, is_old):
    with shop.app.connection() as connection:
        queues = [Queue(name, Exchange("cities", "topic"), name)(connection) for name in NAMES]
        for queue in queues:
            queue.declare()
            for exchange in ("", "cities"):
                connection.Producer().publish(queue.name, exchange=exchange, routing_key=queue.name)
        if is_old:
            as_stored_by_0_7(shop)
        for queue in queues:
            received = iter(lambda queue=queue: queue.get(no_ack=True), None)
            assert [message.payload for message in received] == [queue.name] * 2


@pytest.mark.ci
def test_a_paused_job_stays_under_its_old_name(shop):
    shop.s("echo", 1).apply_async(queue="Mail")
    as_stored_by_0_7(shop)
    assert shop.run(*ROTA, "pause", "--queue", "mail", "--dsn", shop.dsn).status == 0
    assert shop.app.connection().channel().queue_purge("Mail") == 0
    shop.sql("DELETE FROM rota.queue_pauses RETURNING 1")
    assert shop.app.connection().channel().queue_purge("Mail") == 1


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["worker", "celery_worker"])
def test_a_worker_runs_the_old_and_new_tasks_of_its_queue_alone(shop, kind):
    def send(**options):
        return [shop.s("echo", name).apply_async(queue=name, **options) for name in NAMES[:2]]

    (old, old_other), (late, _) = send(), send(countdown=3600)
    as_stored_by_0_7(shop)
    new, new_other = send()
    with getattr(shop, kind)("-c", "1", "-Q", "東京"):
        assert [outcome(old), outcome(new)] == ["東京"] * 2
        shop.sql(
            "UPDATE rota.open_jobs SET queue = '__', run_after = now() WHERE execution_id = %s RETURNING 1", late.id
        )
        assert outcome(late) == "東京"
    left = [(job.state, job.queue) for result in (old_other, new_other) for job in shop.jobs(result)]
    assert left == [("queued", "__"), ("queued", queue_name("大阪"))]


@pytest.mark.ci
@pytest.mark.parametrize("command", [(*ROTA, "worker", "shop:app"), (*CELERY, "worker")], ids=["rota", "celery"])
def test_a_worker_refuses_the_lowercase_name_of_a_queue(tmp_path, migrated_dsn, command):
    with Shop.on_url(tmp_path, migrated_dsn, task_routes={"echo": {"queue": "Mail"}}) as shop:
        done = shop.run(*command, "-Q", "mail")
    assert done.status != 0 and queue_name("Mail") in done.err
