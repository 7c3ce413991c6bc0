"""A message arrives in its own queue, or stays, is named and does not block the messages behind it."""

import base64
import json

import pytest
from kombu import Exchange, Queue

from tests.integration.celery_apps.transfer.deployment import Deployment

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
APP = ("--app", "shop:app")


@pytest.fixture
def on_redis(tmp_path, new_broker):
    with Deployment(tmp_path / "redis", new_broker("redis")) as deployment:
        yield deployment


@pytest.fixture
def on_rota(tmp_path, new_broker):
    with Deployment(tmp_path / "rota", new_broker("rota")) as deployment:
        yield deployment


@pytest.fixture
def client(on_redis):
    with on_redis.app.connection() as connection:
        yield connection.default_channel.client


def jobs(on_rota):
    return on_rota.sql("SELECT queue || ' ' || coalesce(execution_id, kind) FROM rota.open_jobs ORDER BY 1")


def envelope(body=b"[[], {}, {}]", content_type="application/json", properties=(), **headers):
    route = {"exchange": "", "routing_key": "celery"}
    given = {"delivery_tag": "tag", "body_encoding": "base64", "delivery_info": route, **dict(properties)}
    content = {"body": base64.b64encode(body).decode(), "content-type": content_type, "content-encoding": "utf-8"}
    return json.dumps(content | {"headers": headers, "properties": given})


def test_queues_whose_names_have_the_separator_stay_apart(on_redis, on_rota):
    for queue, priority in (("shop", 3), ("shop:3", 0), ("shop:17", 0), ("shop:42", 0), ("shop:42", 5)):
        on_redis.app.send_task("work", task_id=f"p{priority}", queue=queue, priority=priority)
    assert on_redis.transfer(on_rota.url, *APP, "-Q", "shop:42,shop").status == 0
    assert jobs(on_rota) == ["shop p3", "shop:42 p0", "shop:42 p5"]
    assert on_redis.transfer(on_rota.url, *APP).status == 0
    assert set(jobs(on_rota)) == {"shop p3", "shop:42 p0", "shop:42 p5", "shop:3 p0", "shop:17 p0"}


def test_entries_that_rota_cannot_store_stay_in_their_order(on_redis, on_rota, client):
    task = {"task": "work", "id": "bad"}
    bad = [
        "[" * 200_000,
        envelope(b" " * 13_000_000, **task),
        envelope(**task, eta="soon"),
        envelope(**task, compression="application/x-bz2"),
        envelope(**task, timelimit=5),
        envelope(**task, properties={"priority": "high"}),
        envelope(**task, properties={"priority": 2**40}),
        envelope(task="work", id="nul\0"),
        envelope(task=["work"], id="list"),
        envelope(task="work"),
        envelope(b"?", "application/x-unknown", {"reply_to": "", "correlation_id": "protocol 1"}),
    ]
    client.lpush("celery", *bad, envelope(task="work", id="good"))
    done = on_redis.transfer(on_rota.url, *APP, "--json")
    assert (done.status, jobs(on_rota)) == (1, ["celery good"])
    assert len(json.loads(done.out)["left"]) == len(bad) + 1
    assert [text.decode() for text in client.lrange("celery", 0, -1)] == bad[::-1]


@pytest.mark.soak
def test_an_unacknowledged_task_of_a_topic_is_moved_or_stays(on_redis, on_rota, client):
    orders = Queue("orders", Exchange("topics", "topic"), "order.#")
    for name in ("order.new", "unbound"):
        route = {"delivery_info": {"exchange": "topics", "routing_key": name}}
        client.hset("unacked", name, f'[{envelope(task="work", id=name, properties=route)}, "topics", "{name}"]')
    client.hset("unacked", "deep", "[" * 200_000)
    with on_redis.app.connection() as connection:
        orders(connection).declare()
    done = on_redis.transfer(on_rota.url, *APP, "--unacknowledged")
    assert (done.status, jobs(on_rota)) == (1, ["orders order.new"])
    assert set(client.hkeys("unacked")) == {b"unbound", b"deep"}


def test_a_job_with_a_dependent_stays_and_only_named_queues_are_reported(on_rota, on_redis, client):
    for name, queue in (("awaited", "celery"), ("free", "Mail")):
        on_rota.app.send_task("work", task_id=name, queue=queue, stamped_headers=["order"], order="7")
    (job_id,) = on_rota.sql("SELECT id::text FROM rota.open_jobs WHERE execution_id = 'awaited'")
    on_rota.rota("jobs", "add", "own_task", "--after", job_id)
    assert "Did you mean 'Mail'?" in on_rota.transfer(on_redis.url, "-Q", "mail").err
    done = on_rota.transfer(on_redis.url, "-Q", "Mail")
    assert done.status == 0 and "revoke_by_stamped_headers" in done.err
    done = on_rota.transfer(on_redis.url)
    assert done.status == 1 and "depend on them" in done.err and "own_task" in done.err
    assert client.keys("[Mmc]*") == [b"Mail"]


@pytest.mark.soak
def test_a_message_that_rabbitmq_refuses_does_not_stop_the_others(on_redis, rabbitmq, client):
    refused = [
        envelope(task="work", id="a", properties={"expiration": "soon"}),
        envelope(task="work", id="b" * 300_000),
    ]
    client.lpush("celery", *refused, envelope(task="work", id="good", properties={"priority": -7}))
    done = on_redis.transfer(rabbitmq, *APP, "--json")
    assert (done.status, json.loads(done.out)["moved"], client.llen("celery")) == (1, {"celery": 1}, 2)
