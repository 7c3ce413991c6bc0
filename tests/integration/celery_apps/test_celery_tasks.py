"""Celery's tasks, canvas and remote control on a shared worker of each kind, with each result backend."""

import json
import shutil
import socket
from contextlib import ExitStack
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from random import Random

import pytest
from celery import chain, chord
from hypothesis import example, given, settings
from hypothesis import strategies as st
from kombu import Exchange, Queue
from kombu.common import Broadcast
from kombu.utils import json as kombu_json

import rota
from bench.everyday.redis_server import private_redis
from rota.contrib.celery.messages import queue_name
from tests.integration.celery_apps.rig import CELERY, Shop, outcome
from tests.integration.programs import ROTA, WAIT_S, until
from tests.postgres_servers import unavailable

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
with_each_backend = pytest.mark.parametrize("shop", ["rota", "redis"], indirect=True, scope="module")


@pytest.fixture(scope="module", params=[Shop.worker, Shop.celery_worker])
def start(request):
    return request.param


@pytest.fixture(scope="module")
def shop(request, start, default_server, tmp_path_factory):
    folder, conf = tmp_path_factory.mktemp("shop"), {"result_expires": 0}
    with ExitStack() as stack:
        if getattr(request, "param", None) == "redis":
            if not shutil.which("redis-server"):
                unavailable("redis", "redis-server is not installed")
            conf = {"result_backend": f"redis+socket://{stack.enter_context(private_redis(folder)).path}"}
        dsn = stack.enter_context(default_server.database(template=default_server.template()))
        with Shop(folder, dsn, **conf) as shop, start(shop, "-c", "4", ROTA_POLL_S="0.2", ROTA_CANCEL_GRACE_S="1"):
            yield shop
            if "result_backend" in conf:
                # A result that is deleted after Redis has stopped would otherwise reconnect to unsubscribe.
                consumer = shop.app.backend.result_consumer
                consumer.stop()
                consumer._pubsub = None


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=8,
)


@settings(max_examples=60, deadline=None, derandomize=True)
@given(value=VALUES, compression=st.sampled_from([None, "gzip"]))
@example({"zebra": date(2030, 1, 2), "a": Decimal("1.10"), "b": b"\xff"}, None)
@example([-0.0, 1.0, 1e-300, 1e15, 1e300, float("nan"), 10**40], None)
@example(["\0", "\ud800"], None)
@example("x" * 100_000, None)
def test_arguments_arrive_as_celerys_serializer_gives_them(shop, value, compression):
    sent = {"value": value, "a": 1}
    expected = kombu_json.loads(kombu_json.dumps(sent))
    assert outcome(shop.s("show", sent, **sent).apply_async(compression=compression)) == ascii(((expected,), expected))


@pytest.mark.parametrize("task", ["early", "late"])
@pytest.mark.parametrize(
    ("actions", "expected", "state", "tries"),
    [
        (["ok"], 0, "done", 1),
        (["fail"], "ValueError", "failed", 1),
        (["flaky", "retry", "flaky", "retry", "ok"], 4, "done", 5),
        (["flaky"], "ConnectionError", "failed", 6),
        (["retry"], "MaxRetriesExceededError", "failed", 6),
        (["retry changed", "ok"], "changed", "done", 2),
        (["retry expired", "ok"], "TaskRevokedError", "cancelled", 2),
    ],
)
def test_retries_are_tries_of_one_job(shop, task, actions, expected, state, tries):  # noqa: PLR0917
    result = shop.s(task, *actions).apply_async(priority=3)
    assert outcome(result) == expected
    shop.ended(result)
    assert [(job.kind, job.state, job.tries, job.priority) for job in shop.jobs(result)] == [(task, state, tries, -3)]
    assert shop.events(result).count("on_success") == (state == "done")


@pytest.mark.soak
@pytest.mark.parametrize(("action", "first"), [("retry limited", "cancelled"), ("retry caught", "done")])
def test_a_retry_that_cannot_be_a_try_is_a_new_job(shop, action, first):
    result = shop.s("early", action, "ok").delay()
    assert shop.ended(result).result == 1
    assert [job.state for job in shop.jobs(result)] == [first, "done"]


def test_a_retry_has_its_delay_and_its_queue(shop):
    result = shop.s("early", "retry later").delay()
    until(lambda: shop.jobs(result)[0].queue == queue_name("Slow"), "the retry")
    (job,) = shop.jobs(result)
    assert (job.state, result.state, round((job.run_after - job.started_at) / timedelta(hours=1))) == (
        "queued",
        "RETRY",
        1,
    )


@pytest.mark.parametrize(
    ("task", "action", "state", "runs"),
    [
        ("late", "requeue", "done", 2),
        ("early", "requeue", "failed", 1),
        ("late", "reject", "failed", 1),
        ("early", "ignore", "cancelled", 1),
    ],
)
def test_reject_and_ignore(shop, task, action, state, runs):
    result = shop.s(task, action, "ok").delay()
    assert (shop.ended(result).state, shop.events(result).count("run")) == (state, runs)
    until(lambda: not shop.sql("TABLE rota.celery_unreported"), "the reports")
    assert (result.state == "SKIPPED") is (action == "ignore")


def test_arguments_are_readable_unless_the_caller_hides_them(shop):
    result = shop.s("show", 7, card="4242").apply_async(kwargsrepr="<card>")
    assert outcome(result) == "((7,), {'card': '4242'})"
    assert shop.ended(result).payload | {"__sealed__": ""} == {"args": [7], "kwargsrepr": "<card>", "__sealed__": ""}


def test_a_result_that_cannot_be_stored_fails_the_job(shop):
    result = shop.s("unstorable").delay()
    assert (outcome(result), shop.ended(result).state) == ("EncodeError", "failed")


@pytest.mark.parametrize(
    ("task", "actions", "options", "expected", "runs"),
    [
        ("early", ["crash", "ok"], {}, "WorkerLostError", 1),
        ("early", ["exit", "ok"], {}, "WorkerLostError", 1),
        ("early", ["retry", "crash", "ok"], {}, "WorkerLostError", 2),
        ("late", ["crash"], {}, "WorkerLostError", 3),
        ("early", ["stubborn"], {"time_limit": 2}, "TimeLimitExceeded", 1),
        ("late", ["stubborn"], {"time_limit": 2}, "TimeLimitExceeded", 1),
        ("late", ["wait"], {"soft_time_limit": 2}, "SoftTimeLimitExceeded", 1),
    ],
)
def test_a_task_that_is_cut_short_is_a_dead_letter_and_calls_its_errback(  # noqa: PLR0917
    shop, start, task, actions, options, expected, runs
):
    result = shop.s(task, *actions).apply_async(link_error=shop.s("errback"), **options)
    assert (outcome(result), shop.ended(result).state) == (expected, "failed")
    shop.saw(result, f"errback {expected}")
    # At a hard limit, Celery's own worker calls the errback twice, and sends SIGTERM first.
    shown = runs + 1 if start is Shop.celery_worker and "time_limit" in options else None
    assert shop.events(result)[:shown] == ["run"] * runs + [f"errback {expected}"]


@pytest.mark.soak
def test_a_crash_after_a_manual_retry_is_reported(shop):
    result = shop.s("early", "fail", "crash").apply_async(link_error=shop.s("errback"))
    shop.ended(result)
    assert shop.run(*ROTA, "jobs", "retry", result.id).status == 0
    shop.saw(result, "errback WorkerLostError")
    assert outcome(result) == "WorkerLostError"


def test_a_task_that_catches_its_soft_limit_succeeds(shop):
    result = shop.s("early", "clean up").apply_async(soft_time_limit=2, time_limit=100)
    assert (outcome(result), shop.ended(result).state) == (0, "done")


def test_eta_and_expires(shop):
    eta = datetime.now(UTC) + timedelta(seconds=1)
    timed = shop.s("early", "ok").apply_async(eta=eta)
    expired = shop.s("early", "ok").apply_async(countdown=1, expires=0.5)
    assert shop.ended(timed).started_at >= eta
    assert (outcome(expired), shop.ended(expired).state) == ("TaskRevokedError", "expired")
    shop.saw(expired, "expired")
    assert shop.events(expired) == ["expired"]


def test_a_caller_sees_custom_states(shop):
    result, seen = shop.s("early", "progress").delay(), []
    result.get(timeout=WAIT_S, on_message=lambda meta: (seen.append(meta["result"]), shop.release(result)))
    assert seen == [{"row": 5}, 0]
    result.forget()
    assert shop.app.AsyncResult(result.id).state == "PENDING"


def test_revoking_cancels_a_queued_task_and_one_that_is_sent_later(shop):
    queued, later = shop.s("early", "ok").apply_async(countdown=3600), shop.s("early", "ok")
    unsent = later.freeze()
    shop.app.control.revoke([queued.id, unsent.id])
    assert (queued.state, unsent.state) == ("REVOKED", "REVOKED")
    later.apply_async(countdown=3600)
    for result in (queued, unsent):
        shop.saw(result, "revoked")
        assert (shop.ended(result).state, shop.events(result)) == ("cancelled", ["revoked"])


@pytest.mark.parametrize(
    ("action", "terminate", "expected", "event"),
    [
        ("wait", False, 0, "on_success"),
        ("wait and retry", False, "TaskRevokedError", "revoked"),
        ("stubborn", True, "TaskRevokedError", "terminated"),
    ],
)
def test_revoking_stops_a_running_task_only_with_terminate(shop, action, terminate, expected, event):
    result = shop.s("late", action).delay()
    shop.saw(result, "run")
    result.revoke(terminate=terminate)
    assert terminate or shop.jobs(result)[0].cancel_asked_at is None
    shop.release(result)
    shop.saw(result, event)
    assert (outcome(result), [one for one in shop.events(result) if one != "interrupted"]) == (expected, ["run", event])


def test_inspection(shop, start):
    result, node = shop.s("early", "wait").delay(), f"celery@{socket.gethostname()}"
    shop.saw(result, "run")
    inspect = shop.app.control.inspect(timeout=WAIT_S)
    assert (result.id, "early", ["wait"]) in [(one["id"], one["name"], one["args"]) for one in inspect.active()[node]]
    shop.release(result)
    assert inspect.registered() == {node: ["early", "echo", "errback", "late", "show", "unstorable"]}
    assert shop.app.control.ping(timeout=WAIT_S) == [{node: {"ok": "pong"}}]
    assert shop.app.control.ping(["celery@elsewhere"]) == []
    assert "pong" in shop.run(*CELERY, "inspect", "ping", "-t", "60", "-d", node).out
    assert [queue["name"] for queue in inspect.active_queues()[node]] == ["celery"]
    later = shop.s("early", "ok").apply_async(countdown=3600)
    assert later.id in [one["request"]["id"] for one in inspect.scheduled()[node]]
    assert inspect.query_task(later.id)[node][later.id][0] == "scheduled"
    if start is Shop.worker:
        assert inspect.stats() is None
        with pytest.raises(rota.SettingsError, match="'pool_grow' needs celery worker"):
            shop.app.control.pool_grow()
    else:
        assert inspect.stats()[node]["pool"]["max-concurrency"] == 4


def test_routes_the_length_of_a_queue_and_purging(shop):
    media = Exchange("media", "topic")
    for queue in (Queue("Video", media, "video.#"), Queue("image", media, "image.#"), Broadcast("everyone")):
        shop.app.amqp.queues.add(queue)
    result = shop.s("early", "ok").apply_async(exchange="media", routing_key="video.cut")
    assert [job.queue for job in shop.jobs(result)] == [queue_name("Video")]
    with pytest.raises(rota.EnqueueError, match="routing key 'sound'"):
        shop.s("early", "ok").apply_async(exchange="media", routing_key="sound")
    assert shop.jobs(shop.s("early", "ok").apply_async(queue="everyone")) == []
    assert outcome(shop.s("early", "ok").delay()) == 0
    with shop.app.connection() as connection:
        assert connection.default_channel.queue_declare("Video", durable=True).message_count == 1
        assert connection.default_channel.queue_purge("Video") == 1
    assert outcome(result) == "TaskRevokedError"


@pytest.mark.matrix
@pytest.mark.parametrize("task_id", [None, "order-7"])
def test_an_operator_finds_and_corrects_a_dead_letter_by_its_celery_id(shop, task_id):
    first = shop.s("early", "fail").set(**{"task_id": task_id} if task_id else {})
    result = chain(first, shop.s("echo"), app=shop.app).delay().parent
    shop.ended(result)
    shown = shop.run(*ROTA, "jobs", "show", result.id).out
    assert "ValueError: no stock" in shown and "in throw" in shown and "content-type" not in shown
    corrected = {"args": ["ok"], "kwargs": {"value": result.id}}
    assert shop.run(*ROTA, "jobs", "correct", result.id, json.dumps(corrected)).status == 0
    shop.saw("echo", repr(result.id))
    assert (shop.ended(result).state, shop.app.AsyncResult(result.id).result) == ("done", result.id)


def test_a_job_from_sql_calls_the_task_and_can_retry(shop):
    (job,) = shop.sql("SELECT id FROM rota.enqueue('early', %s)", json.dumps({"args": ["retry", "ok"]}))
    assert outcome(shop.app.AsyncResult(str(job.id))) == 1


def test_a_pickle_that_is_not_accepted_is_not_loaded(shop):
    class Marker:
        def __reduce__(self):
            return open, (str(shop.folder / "loaded"), "w")

    result = shop.s("show", Marker()).apply_async(serializer="pickle")
    assert (outcome(result), shop.ended(result).state) == ("ContentDisallowed", "failed")
    assert not (shop.folder / "loaded").exists()


def test_a_caller_gets_the_error_of_the_part_that_fails_a_chord(shop):
    result = chord([shop.s("early", "wait and retry", "fail")], shop.s("echo"), app=shop.app).delay()
    (part,) = result.parent.results
    with pytest.raises(ValueError, match="no stock"):
        result.get(timeout=WAIT_S, on_interval=lambda *_: (shop.release(part), shop.ended(part)))


def test_a_chord_counts_a_repeated_part_once(shop):
    repeated, slow = shop.s("late", "ok", value="a"), shop.s("early", "wait", value="b")
    result = chord([repeated, slow], shop.s("echo"), app=shop.app).delay()
    first, second = result.parent.results
    shop.ended(first)
    again = "SELECT rota.enqueue(kind, payload, trace => trace) FROM rota.jobs WHERE execution_id = %s"
    shop.sql(again, first.id)
    until(lambda: shop.events(first).count("on_success") == 2, "the second run")
    assert shop.jobs(result) == []
    shop.release(second)
    assert outcome(result) == ["a", "b"]


@pytest.mark.soak
@with_each_backend
def test_a_large_chord_needs_no_stored_results(shop):
    header = (shop.s("echo", number).set(ignore_result=True, compression="gzip") for number in range(100))
    result = chord(header, shop.s("echo"), app=shop.app).delay()
    assert (outcome(result), len(shop.jobs(result))) == (list(range(100)), 1)


@pytest.mark.matrix
@with_each_backend
def test_random_workflows_end_with_the_right_value_or_fail(shop):
    random, workflows = Random(50), []
    options = {
        "priority": 6,
        "countdown": 0.1,
        "expires": 600,
        "time_limit": 200,
        "soft_time_limit": 100,
        "compression": "gzip",
        "queue": "celery",
        "headers": {"shop": 1},
    }

    def part(number):
        task = random.choice(["early", "late"])
        survivable = ["retry", "flaky", "retry limited", *(["requeue", "crash"] if task == "late" else [])]
        end = random.choice(["ok"] * 9 + (["fail", "crash", "retry expired"] if task == "early" else ["fail"]))
        actions = [*random.choices(survivable, k=random.randrange(3)), end]
        signature = shop.s(task, *actions, value=number).set(**dict(random.sample(sorted(options.items()), 3)))
        runs = signature.freeze(), len(actions)
        if end != "retry expired" and random.random() < 0.3:
            signature = chain(signature, shop.s("echo"), app=shop.app)
        return signature, end == "ok", runs

    for _ in range(20):
        header, healthy, runs = zip(*map(part, range(random.randrange(2, 5))), strict=True)
        result = chord(list(header), shop.s("echo"), app=shop.app).delay()
        workflows.append((result, list(range(len(header))) if all(healthy) else "ChordError", runs))
    for result, expected, runs in workflows:
        assert outcome(shop.app.AsyncResult(result.id)) == expected
        assert len(shop.jobs(result)) == (expected != "ChordError")
        assert [shop.events(one).count("run") for one, _ in runs] == [count for _, count in runs]
