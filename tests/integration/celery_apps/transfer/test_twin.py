"""After a transfer, real workers run the same tasks at the same times as those of an untouched twin."""

import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from rota.contrib.celery.messages import queue_name
from tests.integration.celery_apps.transfer.backlog import QUEUES, draw
from tests.integration.celery_apps.transfer.deployment import Deployment
from tests.levels import sized

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
MOVES = {
    "delay": ("move", "--delay", "30d"),
    "hurry": ("move", "--delay", "0s"),
    "prioritize": ("move", "--priority", "7"),
    "deprioritize": ("move", "--priority", "-8"),
    "requeue": ("move", "--to-queue", queue_name("Mail")),
    "cancel": ("cancel",),
}
GARBAGE = ["not a message", "[" * 200_000, "[]", b"\xff", '{"properties": {"delivery_tag": "1"}, "headers": 3}']
DIRECTIONS = [
    pytest.param("rota", "rota", marks=pytest.mark.ci),
    pytest.param("redis", "rota", marks=pytest.mark.ci),
    pytest.param("rota", "redis", marks=pytest.mark.ci),
    pytest.param("rabbitmq", "rota", marks=pytest.mark.soak),
    pytest.param("rota", "rabbitmq", marks=pytest.mark.soak),
]


def fill(deployment, backlog, stack):
    """Sends a backlog, and changes it as an operator would. A worker without queues receives the revocations."""
    deployment.send(backlog.calls)
    if deployment.url.startswith("rota"):
        for change, (command, *flags) in MOVES.items():
            text = "SELECT id::text FROM rota.open_jobs WHERE execution_id = ANY (%s)"
            deployment.rota("jobs", command, *deployment.sql(text, backlog.changes[change]), *flags)
        deployment.rota("pause", "report")
    if deployment.folder.name == "twin" or not deployment.url.startswith("rota"):
        stack.enter_context(deployment.worker())
    deployment.app.control.revoke(backlog.changes["revoke"] + backlog.changes["revoke last"])


def add_garbage(source):
    """Puts entries that cannot move ahead of all others. Returns the texts that must name what stays."""
    if source.url.startswith("redis"):
        with source.app.connection() as connection:
            connection.default_channel.client.rpush("celery", *GARBAGE)
        return [f"celery still has {len(GARBAGE)} queued"]
    if source.url.startswith("amqp"):
        with source.app.producer_or_acquire() as producer:
            producer.publish([], routing_key="celery", headers={"task": "work", "id": "bad", "eta": "soon"}, priority=9)
        return ["bad", "celery still has 1 queued"]
    source.app.send_task("work", task_id="bad")
    text = "UPDATE rota.open_jobs SET priority = 99, payload = %s WHERE execution_id = 'bad' RETURNING id::text"
    (job_id,) = source.sql(text, json.dumps({"__sealed__": GARBAGE[1]}))
    source.rota("jobs", "add", "own_task", "--queue", "mail")
    return [job_id, "own_task", "jobs of report"]


def runs_in(events):
    """Returns the ID, the arguments and the number of retries of each run."""
    return [event[1:] for event in events if event[0] == "run" and not event[1].startswith("last-")]


def routes_in(deployment):
    """Returns where a retry of each task of an exchange would go."""
    return {event for event in deployment.events() if event[0] == "route"}


def off_their_routes(backlog):
    """Returns the tasks of an exchange that an operator has moved to a queue to which their route does not lead."""
    routed = {call["name"] for call in backlog.calls if "routing_key" in call["options"]}
    return routed.intersection(backlog.changes["requeue"])


def observe(deployment, backlog):
    """Returns what a worker runs as it adds each queue, and in which order."""
    # Brokers differ in the place of an overdue task, and none promises one.
    in_order = {call["name"]: call["options"]["retries"] for call in backlog.calls if "eta" not in call["options"]}
    seen = {}
    for queue in QUEUES:
        runs = runs_in(deployment.serve(queue))
        seen[queue] = Counter(runs), [name for name, _, retries in runs if in_order.get(name) == retries]
    return seen


@pytest.mark.timeout(900)
@sized("count", 33, soak=400)
@pytest.mark.parametrize(("old", "new"), DIRECTIONS)
def test_the_same_tasks_run_at_the_same_times(tmp_path, new_broker, seed, *, old, new, count):
    backlog = draw(seed, count, on_rota=old == "rota")
    order = "highest_first" if "rabbitmq" in (old, new) else "lowest_first"
    twin_url, source_url, destination_url = (new_broker(kind, order) for kind in (old, old, new))
    twin_backend, backend = (url if old == "rota" else new_broker("rota") for url in (twin_url, source_url))
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        twin = stack.enter_context(Deployment(tmp_path / "twin", twin_url, twin_backend, topics=True))
        source = stack.enter_context(Deployment(tmp_path / "source", source_url, backend, topics=True))
        destination = stack.enter_context(Deployment(tmp_path / "destination", destination_url, backend, topics=True))
        fill(twin, backlog, stack)
        expected = pool.submit(observe, twin, backlog)
        fill(source, backlog, stack)
        staying = add_garbage(source)
        stack.enter_context(destination.worker())
        if new == "rota":
            destination.send([])  # It binds the queues, as their workers would.
        # The app knows no queue but celery. RabbitMQ cannot list the others.
        flags = ["-Q", ",".join(QUEUES)] if old == "rabbitmq" else []
        done = source.transfer(destination_url, "-A", "shop:app", "--json", *flags, SHOP_TOPICS="")

        assert observe(destination, backlog) == expected.result()
        assert sum(runs.total() for runs, _ in expected.result().values()) > count / 3
        astray = off_their_routes(backlog)
        assert ("without their routing keys" in done.err) == (new != "rota" or bool(astray))
        if new == "rota":
            assert routes_in(destination) == {route for route in routes_in(twin) if route[1] not in astray} != set()
        assert done.status == 1
        left = " ".join(json.loads(done.out)["left"])
        assert [text for text in staying if text not in left] == []

        if old == "rota":
            for side in (twin, source):
                side.rota("resume", "report")
            assert "paused" not in source.transfer(destination_url, "-A", "shop:app", SHOP_TOPICS="").err
            assert Counter(runs_in(destination.drain(*QUEUES))) == Counter(runs_in(twin.drain(*QUEUES)))
        later = [(name, time) for name, time in twin.scheduled() if name not in backlog.changes["revoke"]]
        assert later and destination.scheduled() == [(name, pytest.approx(time, abs=900)) for name, time in later]
