"""What `rota transfer` leaves in the lists of Redis, and how it sends a revoked task there. No server is needed."""

import json
from collections import defaultdict
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from celery import Celery
from kombu import Connection, Exchange, Queue
from kombu.transport.virtual import Message

from rota.contrib.celery.transfer.destination import Destination
from rota.contrib.celery.transfer.redis_source import TRANSIT, RedisSource
from rota.contrib.celery.transfer.revocations import Revocations
from rota.contrib.celery.transfer.rules import CannotMove, Entry
from rota.contrib.celery.transfer.sources import Request, still_queued


class FakeRedis:
    """The list commands of a Redis client. Workers take the last entry of a list first."""

    def __init__(self):
        self.lists = defaultdict(list)

    def content(self):
        return {key: entries for key, entries in self.lists.items() if entries}

    def scan_iter(self, count, _type):
        return [key.encode() for key in self.content() if _type == "list"]

    def llen(self, key):
        return len(self.lists[key])

    def lrange(self, key, first, last):
        return self.lists[key][first : last + 1]

    def lrem(self, key, count, value):
        self.lists[key].remove(value)

    def rpoplpush(self, source, destination):
        if not self.lists[source]:
            return None
        self.lists[destination].insert(0, self.lists[source].pop())
        return self.lists[destination][0]

    def hlen(self, key):
        return 0


@pytest.fixture
def redis(monkeypatch):
    fake = FakeRedis()
    monkeypatch.setattr("redis.Redis", lambda connection_pool: fake)
    return fake


def new_source():
    options = {"global_keyprefix": "", "sep": ":", "priority_steps": [0], "unacked_key": "unacked"}
    channel = SimpleNamespace(pool=None, Message=Message, decode_body=lambda body, encoding: body, **options)
    request = Request(only=(), known=["celery"], accept=frozenset(), orders=(None, None), warn=pytest.fail)
    return RedisSource(SimpleNamespace(channel=lambda: channel), request)


def envelope(task_id):
    return json.dumps({"body": "[]", "headers": {"task": "work", "id": task_id}, "properties": {"delivery_tag": "1"}})


def test_messages_that_cannot_move_stay_in_their_list_and_their_order(redis):
    def send(queue, entry):
        if entry.task_id == "refused":
            raise CannotMove("The destination has refused it.")
        sent.append((queue, entry.task_id))

    redis.lists["celery"] = [envelope("second"), "not a message", envelope("first"), envelope("refused")]
    source, sent = new_source(), []
    outcomes = list(source.move("celery", send))
    assert sent == [("celery", "first"), ("celery", "second")]
    assert [outcome is None for outcome in outcomes] == [False, True, False, True]
    assert redis.content() == {"celery": ["not a message", envelope("refused")]}
    assert list(source.left(["celery"])) == [still_queued("celery", 2)]


def test_the_message_of_an_interrupted_run_returns_to_its_list(redis):
    redis.lists["celery" + TRANSIT] = [envelope("in transit")]
    assert new_source().size("celery") == 1
    assert redis.content() == {"celery": [envelope("in transit")]}


def test_a_revoked_task_is_due_and_expired_so_that_a_worker_that_starts_later_discards_it():
    headers = {"task": "work", "id": "1", "eta": "2999-01-01T00:00:00+00:00", "expires": "2999-02-01T00:00:00+00:00"}
    task = Entry(b"[[], {}, {}]", "application/json", "utf-8", headers, {"expiration": "1000"})
    with Celery(set_as_current=False, fixups=[]) as app, Connection("memory://") as not_rota:
        moved = Revocations(app, not_rota, not_rota, pytest.fail).disarmed(task)
    assert (moved.task_id, moved.headers["eta"], moved.properties) == ("1", None, {})
    assert datetime.fromisoformat(moved.headers["expires"]) < datetime.now(UTC)


def test_a_message_of_a_fanout_exchange_is_not_put_where_no_worker_reads_it():
    with Celery(set_as_current=False, fixups=[]) as app, Connection("redis://") as unconnected:
        app.conf.task_queues = [Queue("audit", Exchange("events", "fanout"))]
        with pytest.raises(CannotMove, match="fanout"):
            Destination(app, unconnected, pytest.fail).publish("audit", Entry(b"", None, None, {}, {}))
