"""Where the messages of a sender go after another program has deleted or unbound a queue that it has declared."""

import shutil
import tempfile
import time
from contextlib import suppress
from pathlib import Path

import pytest
from kombu import Connection, Exchange, Queue

import rota
from bench.everyday.redis_server import private_redis
from rota.contrib.celery.broker import Broker
from rota.contrib.celery.worker import housekeeping
from rota.contrib.celery.worker.node import Node
from tests.integration.celery_apps.rig import Shop, url_of
from tests.integration.programs import WAIT_S
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore:No queue is bound")
REMOVALS = {
    "declare and delete": lambda queue: (queue.declare(), queue.delete()),
    "delete": lambda queue: queue.delete(),
    "unbind": lambda queue: (queue.declare(), queue.unbind_from(queue.exchange, "key")),
}
EVENTS = Exchange("events", "topic")
MAIL, STOCK = Queue("mail", EVENTS, "*.mail"), Queue("stock", EVENTS, "stock.#")
KEYS = {"mail": "new.mail", "stock": "stock.new"}


@pytest.fixture(params=["rota", pytest.param("redis", marks=pytest.mark.ci)])
def url(request, fast_place):
    if request.param == "rota":
        yield url_of(request.getfixturevalue("migrated_dsn"))
        return
    if not shutil.which("redis-server"):
        unavailable("redis", "redis-server is not installed")
    with tempfile.TemporaryDirectory(dir=fast_place) as folder, private_redis(Path(folder)) as server:
        yield f"redis+socket://{server.path}"


def arrivals(url, route, removal):
    """Returns which messages arrive after the removal: the sender's, a new connection's, and the sender's again."""
    name, received = f"{route} {removal}", []
    queue = Queue(name, Exchange(name, "direct" if route == "name" else route), "key")
    address = {"routing_key": name} if route == "name" else {"exchange": queue.exchange, "routing_key": "key"}
    with Connection(url) as sender, Connection(url) as other, Connection(url) as new, Connection(url) as reader:
        reader.Consumer(queue, on_message=lambda one: received.append(one.payload), no_ack=True).consume()
        sender.Producer().publish("before", declare=[queue], **address)
        if route == "fanout":  # This subscribes on Redis.
            with suppress(TimeoutError):
                reader.drain_events(timeout=0.1)
        REMOVALS[removal](queue(other))
        for connection, body in ((sender, "after"), (new, "new"), (sender, "again")):
            connection.Producer().publish(body, declare=[queue], **address)
        deadline = time.monotonic() + WAIT_S
        while "again" not in received:
            assert time.monotonic() < deadline, f"The last message for {name!r} is missing from {received}."
            with suppress(TimeoutError):
                reader.drain_events(timeout=1)
    return [body for body in received if body != "before"]


@pytest.mark.ci
def test_a_sender_stops_exactly_where_it_does_on_redis(url):
    cases = [(route, removal) for route in ("name", "direct", "topic", "fanout") for removal in REMOVALS]
    expected = {case: ["after", "new", "again"] for case in cases}
    expected |= {(route, "declare and delete"): ["new", "again"] for route in ("direct", "topic")}
    assert {case: arrivals(url, *case) for case in cases} == expected


@pytest.fixture
def shop(tmp_path, migrated_dsn):
    with Shop.on_url(tmp_path, migrated_dsn) as shop:
        shop.app.conf.task_queues = [MAIL, STOCK]
        yield shop


def send(shop, queue, routing_key=None):
    result = shop.s("echo", 1).apply_async(queue=queue, routing_key=routing_key or KEYS[queue])
    return [job.queue for job in shop.jobs(result)]


def test_a_task_for_a_deleted_queue_is_refused_unless_the_send_is_the_first_to_declare_it(shop):
    assert send(shop, "mail") == ["mail"]
    with Connection(url_of(shop.dsn)) as other:
        for queue in (MAIL, STOCK):
            REMOVALS["declare and delete"](queue(other))
    assert send(shop, "stock") == ["stock"]
    for age, marks in (("6 days", [("mail",)]), ("8 days", [])):
        marked = "rota.celery_bindings SET expires_at = now() - %s::interval WHERE expires_at IS NOT NULL"
        shop.sql(f"UPDATE {marked} RETURNING queue", age)
        housekeeping.prune(Node(shop.app, shop.app.backend._broker, "", 1))
        assert shop.sql("SELECT queue FROM rota.celery_bindings WHERE expires_at IS NOT NULL") == marks
        assert send(shop, "stock", routing_key="stock.mail") == ["stock"]
    with pytest.raises(rota.EnqueueError, match="No queue is bound"):
        send(shop, "mail")


def test_a_send_reads_the_bindings_once_and_outlasts_an_emptied_table(shop, monkeypatch):
    assert send(shop, "mail") == ["mail"]
    names, fetch = [], Broker.fetch
    monkeypatch.setattr(Broker, "fetch", lambda self, name, *args: names.append(name) or fetch(self, name, *args))
    assert send(shop, "stock") == ["stock"]
    shop.sql("DELETE FROM rota.celery_bindings RETURNING queue")
    assert (send(shop, "mail"), names) == (["mail"], ["bindings.sql"] * 2)
