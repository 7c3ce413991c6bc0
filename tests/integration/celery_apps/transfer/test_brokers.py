"""`rota transfer` and `celery migrate`, between Rota and real Redis and RabbitMQ servers."""

import json
import signal

import pytest
from kombu import Queue

from rota.contrib.celery.messages import queue_name
from tests.integration.celery_apps.rig import CELERY, Shop, url_of
from tests.integration.programs import ROTA, run, running, until
from tests.levels import sized

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
QUEUES = ("celery", "Mail")
CONF = {
    "task_routes": {"show": {"queue": "Mail"}},
    "task_queue_max_priority": 9,
    "result_backend": None,
    "broker_transport_options": {"global_keyprefix": "eu:", "sep": ":", "priority_steps": list(range(10))},
}


def transfer(shop, *arguments):
    return run(
        [*ROTA, "transfer", *arguments, "-A", "shop:app"], folder=shop.folder, environ=shop.environ, timeout_s=280
    )


def contents(shop):
    """Returns what the app's broker has, and leaves it there."""
    found = []
    with shop.app.connection() as connection:
        for queue in QUEUES:
            while message := Queue(queue)(connection).get():
                headers, properties = message.headers, message.properties
                found.append((queue, headers["id"], properties["priority"], headers["eta"], message.payload))
                assert properties["correlation_id"] == headers["id"]
    return sorted(found)


@pytest.mark.timeout(900)
@sized("count", 300, soak=10_000)
@pytest.mark.parametrize("broker", ["redis", "rabbitmq"])
def test_a_backlog_moves_in_and_out_although_each_move_is_killed(request, tmp_path, migrated_dsn, broker, count):
    old = request.getfixturevalue(broker)
    new = url_of(migrated_dsn, priority_order="lowest_first" if broker == "redis" else "highest_first")

    def move(source, destination, has_begun):
        command = [*ROTA, "transfer", source, destination, "-A", "shop:app"]
        with running(command, folder=tmp_path, environ=shop.environ) as killed:
            until(lambda: has_begun() or killed.err, "the first tasks")
        done = transfer(shop, source, destination)
        assert done.status == 0 and "opposite" not in done.err, done.err

    with Shop.on_url(tmp_path, migrated_dsn, broker_url=old, **CONF) as shop:
        for number in range(count):
            options = {"countdown": 30 * 86_400, "expires": 40 * 86_400} if number % 7 == 0 else {}
            task = shop.s("echo" if number % 3 else "show", f"№{number}")
            task.apply_async(priority=number % 10, compression="gzip" if number % 5 == 0 else None, **options)
        sent = contents(shop)
        assert len(sent) == count
        move(old, new, lambda: shop.sql("TABLE rota.open_jobs LIMIT 1"))
        jobs = shop.sql("SELECT queue, execution_id, abs(priority), run_after > now() AS later FROM rota.open_jobs")
        assert set(jobs) == {(queue_name(queue), id, priority, bool(eta)) for queue, id, priority, eta, _ in sent}
        assert len(jobs) <= count + (broker == "rabbitmq") and contents(shop) == []
        move(new, old, lambda: shop.sql("TABLE rota.ended_jobs LIMIT 1"))
        back = contents(shop)
        assert [one for number, one in enumerate(back) if not number or one != back[number - 1]] == sent
        assert len(back) <= len(jobs) + 1
        assert shop.sql("TABLE rota.open_jobs") == shop.sql("TABLE rota.celery_unreported") == []


def test_what_stays_on_redis_is_reported(tmp_path, migrated_dsn, redis):
    with Shop.on_url(tmp_path, migrated_dsn, broker_url=redis, **CONF) as shop:
        new, later = url_of(migrated_dsn), shop.s("echo", "later").apply_async(countdown=3600)
        with shop.celery_worker("-P", "solo", "--without-mingle") as worker:
            worker.says(later.id)
            worker.signal(signal.SIGKILL)
        with shop.app.connection() as connection:
            connection.default_channel.client.lpush("celery", "not a message")
        shop.s("echo", 1).apply_async(priority=3)
        done = run([*ROTA, "transfer", redis, new], folder=tmp_path)
        assert done.status == 1 and "The list 'eu:celery:3' has tasks" in " ".join(done.err.split())
        done = transfer(shop, redis, new, "--json")
        assert (done.status, json.loads(done.out)["moved"]) == (1, {"celery": 1})
        for text in ("opposite order", "not in kombu's format", "celery still has 1", "add --unacknowledged"):
            assert text in " ".join(done.err.split())
        transfer(shop, redis, new, "--unacknowledged")
        assert len(shop.jobs(later)) == 1
        assert "same broker" in transfer(shop, new, url_of(migrated_dsn, schema="rota")).err


def test_celery_migrate_moves_tasks_that_then_run(tmp_path, migrated_dsn, redis):
    with Shop.on_url(tmp_path, migrated_dsn) as shop:
        now, later = shop.s("echo", 1).delay(), shop.s("echo", 2).apply_async(countdown=3600)
        for urls in ((url_of(migrated_dsn), redis), (redis, url_of(migrated_dsn))):
            assert "Migrating task 2/" in shop.run(*CELERY, "migrate", *urls, "-Q", "celery", "-a", "-t", "1").out
        with shop.worker():
            assert (shop.ended(now).result, [job.state for job in shop.jobs(later)]) == (1, ["cancelled", "queued"])
