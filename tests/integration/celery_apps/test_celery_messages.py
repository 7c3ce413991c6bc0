"""What applications expect of a broker besides tasks: exchanges, broadcasts, rpc:// and plain messages."""

import json
import signal
import sys
import threading
import time
from contextlib import suppress

import pytest
from celery import group
from kombu import Connection, Exchange, Queue
from kombu.common import Broadcast
from kombu.compat import Consumer
from kombu.transport.virtual import UndeliverableWarning

from rota.contrib.celery.messages import queue_name
from rota.contrib.celery.worker import housekeeping
from rota.contrib.celery.worker.node import Node
from tests.integration.celery_apps.rig import Shop, outcome, url_of
from tests.integration.programs import ROTA, WAIT_S, running, until

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
with_each_worker = pytest.mark.parametrize(
    "start", [Shop.celery_worker, pytest.param(Shop.worker, marks=pytest.mark.ci)]
)
INDEXER = Queue("Indexer", Exchange("search"), "index")


@pytest.fixture
def shop(tmp_path, migrated_dsn):
    with Shop.on_url(tmp_path, migrated_dsn) as shop:
        yield shop


def send(shop, *bodies, **options):
    with Connection(url_of(shop.dsn)) as connection:
        for body in bodies:
            connection.Producer().publish(body, "index", exchange=INDEXER.exchange, declare=[INDEXER], **options)


def states(shop):
    return [job.state for job in shop.sql("SELECT state FROM rota.jobs ORDER BY id")]


SERVICE = """
from kombu import Exchange, Queue
from kombu.common import Broadcast
app.conf.task_queues = [Queue("{0}", Exchange("events", "topic"), "order.#"), Broadcast("everyone")]
"""


@pytest.mark.ci
def test_a_topic_and_a_broadcast_reach_every_service(tmp_path, migrated_dsn, shop):
    mail, stock = (Shop.on_url(tmp_path / name, migrated_dsn, SERVICE.format(name)) for name in ("mail", "stock"))
    shop.app.amqp.queues.add(Broadcast("everyone"))
    with mail.worker():
        with stock.celery_worker("-c", "1") as worker:
            mail.python("echo.apply_async(['paid'], exchange='events', routing_key='order.paid')")
            shop.s("echo", "sent").apply_async(exchange="events", routing_key="order.sent")
            shop.s("echo", "all").apply_async(queue="everyone")
            until(lambda: states(shop) == ["done"] * 6, "the tasks")
            for service in (mail, stock):
                assert sorted(service.events("echo")) == ["'all'", "'paid'", "'sent'"]
            worker.signal(signal.SIGTERM)
            assert worker.status() == 0
        assert len(shop.jobs(shop.s("echo", 1).apply_async(exchange="events", routing_key="order.late"))) == 2
        assert shop.ended(result := shop.s("echo", 2).apply_async(queue="everyone")) and len(shop.jobs(result)) == 1
    # The other worker was killed.
    result, node = shop.s("echo", 3).apply_async(queue="everyone"), Node(shop.app, shop.app.backend._broker, "", 1)
    housekeeping.prune(node)
    assert [job.state for job in shop.jobs(result)] == ["queued"]
    shop.sql("UPDATE rota.celery_bindings SET expires_at = expires_at - interval '4 minutes' RETURNING queue")
    housekeeping.prune(node)
    assert [job.state for job in shop.jobs(result)] == ["cancelled"]
    assert shop.sql("SELECT queue FROM rota.celery_bindings ORDER BY 1") == [("mail",), ("stock",)]


def test_bindings_are_shared_until_they_are_removed(shop):
    def receivers(key):
        before = len(states(shop))
        sender.Producer().publish({}, key, exchange="logs")
        return [job.queue for job in shop.sql("SELECT queue FROM rota.jobs ORDER BY id")[before:]]

    logs = Exchange("logs", "topic")
    with Connection(url_of(shop.dsn)) as sender:
        with Connection(url_of(shop.dsn)) as other:
            for queue in (
                Queue("a", logs, "app.*"),
                Queue("b", logs, "#.error"),
                Queue("c", logs, "#", exclusive=True),
            ):
                queue(other).declare()
            assert (receivers("app.error"), receivers("db.error")) == (["a", "b", "c"], ["b", "c"])
        Queue("b")(sender).unbind_from(logs, "#.error")
        assert receivers("app.error") == ["a"]
        Queue("a")(sender).delete()
        with pytest.warns(UndeliverableWarning, match="'app.error'"):
            assert receivers("app.error") == []


@with_each_worker
def test_rpc_results(tmp_path, migrated_dsn, start):
    conf = {"result_backend": "rpc://", "task_track_started": True}
    with Shop.on_url(tmp_path, migrated_dsn, **conf) as shop, start(shop, "-c", "2"):
        slow = shop.s("early", "wait", value=7).delay()
        until(lambda: slow.state == "STARTED", "the start")
        assert outcome(shop.s("early", "fail").delay()) == "ValueError"
        assert group([shop.s("echo", n) for n in range(20)], app=shop.app)().get(timeout=WAIT_S) == list(range(20))
        revoked = shop.s("echo", 1).apply_async(countdown=3600)
        revoked.revoke()
        assert outcome(revoked) == "TaskRevokedError"
        shop.release(slow)
        until(slow.ready, "the result")
        assert slow.get() == 7
        assert shop.sql("SELECT FROM rota.jobs WHERE execution_id IS NULL") == []


def test_a_requeued_result_keeps_its_place_and_other_replies_are_jobs(shop):
    with Connection(url_of(shop.dsn)) as connection:
        for state in ("started", "done"):
            connection.Producer().publish(state, shop.app.thread_oid, correlation_id="1", delivery_mode=1)
        results = Queue(shop.app.thread_oid)(connection)
        results.get(no_ack=False).requeue()
        assert [results.get(no_ack=True).payload for _ in range(2)] == ["started", "done"]
        connection.Producer().publish("paid", "orders", correlation_id="1", delivery_mode=1)
        assert (results.get(), shop.sql("SELECT queue, expires_at FROM rota.jobs")) == (None, [("orders", None)])


def test_a_closed_connection_leaves_no_thread(shop):
    before = set(threading.enumerate())
    with Connection(url_of(shop.dsn)) as connection:
        buffer = connection.SimpleBuffer("buffer")
        buffer.put(1)
        assert buffer.get().payload == 1
        threads = [one for one in set(threading.enumerate()) - before if one.name == "rota-kombu"]
    for thread in threads:
        thread.join(10)
    assert [thread.is_alive() for thread in threads] == [False, False]


def test_plain_messages_are_acknowledged_rejected_or_requeued(shop):
    bodies = [{"id": 1, "nul": "\0"}, "two", b"\xff", {"id": 4}]
    send(shop, *bodies[:2], compression="gzip")
    send(shop, bodies[2], content_type="application/data")
    send(shop, bodies[3])
    with Connection(url_of(shop.dsn)) as connection:
        consumer = Consumer(connection, queue="Indexer", exchange="search", routing_key="index")
        messages = list(consumer.iterqueue())
        assert ([one.payload for one in messages], states(shop)) == (bodies, ["leased"] * 4)
        assert not any(one.delivery_info["redelivered"] for one in messages)
        messages[0].ack()
        messages[1].reject()
        messages[2].requeue()
        assert states(shop) == ["done", "failed", "queued", "leased"]
        consumer.close()
        assert states(shop) == ["done", "failed", "queued", "queued"]
        (waiting,) = shop.sql("SELECT id FROM rota.open_jobs LIMIT 1")
        assert "kombu consumer" in shop.run(*ROTA, "jobs", "why", str(waiting.id), "--dsn", shop.dsn).out
        assert "kombu.message" not in shop.run(*ROTA, "doctor", "--dsn", shop.dsn).out
        (failed,) = shop.sql("SELECT id FROM rota.jobs WHERE state = 'failed'")
        assert shop.run(*ROTA, "jobs", "correct", str(failed.id), '{"body": 2}', "--dsn", shop.dsn).status == 0
        again = [INDEXER(connection).get(no_ack=True) for _ in range(3)]
        assert [one.payload for one in again] == [*bodies[2:], 2] and again[0].delivery_info["redelivered"]
        assert states(shop) == ["done"] * 4


@pytest.mark.ci
def test_a_consumer_follows_its_prefetch_count_priorities_expiry_and_pauses(shop):
    def drained():
        with suppress(TimeoutError):
            while True:
                connection.drain_events(timeout=0)
        return [one.payload for one in held]

    send(shop, "gone", expiration=0.001, priority=9)
    send(shop, 1, 2, 3, 4)
    send(shop, 0, priority=5)
    held = []
    with (
        Connection(url_of(shop.dsn)) as connection,
        connection.Consumer(INDEXER, on_message=held.append, prefetch_count=3),
    ):
        assert drained() == [0, 1, 2]
        held[1].ack(multiple=True)
        for command, expected in (("pause", [0, 1, 2]), ("resume", [0, 1, 2, 3, 4])):
            assert shop.run(*ROTA, command, "--queue", queue_name("Indexer"), "--dsn", shop.dsn).status == 0
            assert drained() == expected
    assert states(shop) == ["queued", "done", "queued", "queued", "queued", "done"]


HOLDER = """
from shop import *
import warnings
warnings.filterwarnings("ignore", "This process .* is multi-threaded")
held = app.connection().SimpleQueue("Indexer").get()
if not os.fork():
    held.channel.close()
    os._exit(0)
os.wait()
note("held", held.payload)
time.sleep(float(sys.argv[1]))
"""


@pytest.mark.ci
def test_a_message_stays_with_a_live_consumer_and_outlasts_a_dead_one(shop):
    send(shop, 1)
    environ = shop.environ | {"ROTA_LEASE_S": "4", "ROTA_HEARTBEAT_S": "0.2"}
    assert (shop.run(sys.executable, "-c", HOLDER, "0").err, states(shop)) == ("", ["queued"])
    with Connection(url_of(shop.dsn)) as connection, connection.SimpleQueue("Indexer") as queue:
        with running([sys.executable, "-c", HOLDER, "600"], folder=shop.folder, environ=environ):
            until(lambda: shop.events("held") == [1, 1], "the delivery")
            time.sleep(4.5)
            with pytest.raises(queue.Empty):
                queue.get_nowait()
        queue.get(timeout=WAIT_S).ack()
    assert shop.sql("SELECT state, tries FROM rota.jobs") == [("done", 1)]


STEP = """
from celery import bootsteps
from kombu import Consumer, Exchange, Queue

class Index(bootsteps.ConsumerStep):
    def get_consumers(self, channel):
        return [Consumer(channel, [Queue("Indexer", Exchange("search"), "index")], callbacks=[self.on_message])]

    def on_message(self, body, message):
        echo.delay(body)
        message.ack()

app.steps["consumer"].add(Index)
"""


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_a_consumer_step_runs_beside_the_tasks(tmp_path, migrated_dsn, pool):
    with Shop.on_url(tmp_path, migrated_dsn, STEP) as shop, shop.celery_worker("-P", pool, "-c", "1"):
        send(shop, *range(100))
        until(lambda: states(shop) == ["done"] * 200, "the messages and their tasks")
        assert sorted(map(json.loads, shop.events("echo"))) == list(range(100))


def test_deleting_a_queue_cancels_its_jobs_only_if_the_connection_has_declared_it(shop):
    send(shop, "kept")
    with Connection(url_of(shop.dsn)) as connection:
        queue = INDEXER(connection)
        queue.delete()
        assert states(shop) == ["queued"]
        queue.declare()
        queue.delete()
        assert states(shop) == ["cancelled"]
