"""Celery's own worker on Rota: its pools, its death, remote control, and what Rota's operators see and do."""

import importlib.util
import json
import signal
import socket

import psutil
import pytest

from tests.integration.celery_apps.rig import Shop, kill_tree, outcome
from tests.integration.programs import ROTA, WAIT_S, nothing_runs, until
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
NODE = f"celery@{socket.gethostname()}"
SHORT_LEASE = {"ROTA_LEASE_S": "4", "ROTA_HEARTBEAT_S": "0.5"}
MORE = """
import ctypes
from celery.worker.control import inspect_command

ACTIONS["hold the GIL"] = lambda task: ctypes.PyDLL(None).sleep(7)
ACTIONS["block"] = lambda task: ctypes.PyDLL(None).usleep(200_000)

@inspect_command()
def stock(state, item):
    return {item: 3}
"""
BATCHES = """
from celery_batches import Batches

@app.task(name="batch", base=Batches, flush_every=3, flush_interval=600)
def batch(requests):
    note("batch", [6 // one.args[0] for one in requests])
"""


@pytest.fixture
def shop(default_server, tmp_path):
    with default_server.database(template=default_server.template()) as dsn, Shop(tmp_path, dsn, MORE) as shop:
        yield shop


def start(shop, task, *actions):
    result = shop.s(task, *actions).apply_async(link_error=shop.s("errback"))
    shop.saw(result, "run")
    return result


def prefetch(shop, task, **options):
    result = shop.s(task, "ok").apply_async(**options)
    marked = "SELECT FROM rota.open_jobs WHERE execution_id = %s AND prefetch_epoch = lease_epoch"
    until(lambda: shop.sql(marked, result.id), "the prefetch")
    return result


def ends(shop, *results):
    return [((job := shop.ended(one)).state, job.tries, shop.events(one).count("run")) for one in results]


def rota(shop, *args):
    done = shop.run(*ROTA, *args)
    assert done.status == 0, done.out + done.err
    return done.out


@pytest.mark.matrix
@pytest.mark.parametrize("pool", ["gevent", "prefork", "threads", "solo"])
def test_a_pool_reports_outcomes_and_a_warm_shutdown_returns_prefetched_tasks(shop, pool):
    with shop.celery_worker("-P", pool, "-c", "1") as worker:
        results = [shop.s("early", *actions).delay() for actions in (["retry", "ok"], ["fail"], ["exit"])]
        assert ends(shop, *results) == [("done", 2, 2), ("failed", 1, 1), ("failed", 1, 1)]
        assert list(map(outcome, results)) == [1, "ValueError", "WorkerLostError"]
        assert shop.app.control.ping(timeout=WAIT_S) == [{NODE: {"ok": "pong"}}]
        running, _, waiting = start(shop, "early", "wait"), prefetch(shop, "late"), prefetch(shop, "early")
        worker.signal(signal.SIGTERM)
        worker.says("Warm shutdown")
        if pool in ("prefork", "threads"):
            until(lambda: shop.jobs(waiting)[0].state == "queued", "the return")
        shop.release(running)
        assert worker.status() == 0
    assert "not honoured" not in worker.err
    assert [(job.state, job.tries) for job in shop.jobs(running) + shop.jobs(waiting)] == [("done", 1), ("queued", 0)]
    assert shop.sql("TABLE rota.servers") == shop.sql("TABLE rota.celery_subscriptions") == []
    nothing_runs(shop.folder)


@pytest.mark.parametrize(
    ("killed", "pool"),
    [
        ("worker", "prefork"),
        pytest.param("machine", "threads", marks=pytest.mark.ci),
        pytest.param("worker", "gevent", marks=pytest.mark.soak),
        pytest.param("sidecar", "prefork", marks=pytest.mark.soak),
        pytest.param("sidecar", "threads", marks=pytest.mark.soak),
    ],
)
def test_a_killed_worker_loses_only_started_tasks_without_acks_late(shop, killed, pool):
    with shop.celery_worker("-P", pool, "-c", "2") as worker:
        early, late = start(shop, "early", "wait", "ok"), start(shop, "late", "wait", "ok")
        waiting = [prefetch(shop, "early"), prefetch(shop, "late")]
        if killed == "machine":
            kill_tree(worker.pid)
            shop.sql("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() RETURNING id")
        else:
            psutil.Process(worker.pid if killed == "worker" else shop.sql("TABLE rota.servers")[0].pid).kill()
        assert worker.status() != 0
    with shop.celery_worker("-P", "solo", name="next"):
        assert ends(shop, early, late, *waiting) == [("failed", 1, 1), ("done", 2, 2), ("done", 1, 1), ("done", 1, 1)]
        assert outcome(early) == "WorkerLostError"
        shop.saw(early, "errback WorkerLostError")


@pytest.mark.soak
def test_a_cold_shutdown_requeues_a_task_with_acks_late(shop):
    with shop.celery_worker("-c", "2") as worker:
        early, late = start(shop, "early", "wait"), start(shop, "late", "wait")
        worker.signal(signal.SIGQUIT)
        worker.status()
    assert [job.state for job in shop.jobs(early) + shop.jobs(late)] == ["failed", "queued"]


@pytest.mark.soak
def test_leases_outlast_a_task_that_holds_the_gil(shop):
    with shop.celery_worker("-P", "solo", **SHORT_LEASE):
        results = start(shop, "early", "hold the GIL"), prefetch(shop, "early")
        assert [(job.state, job.lease_epoch) for job in map(shop.ended, results)] == [("done", 1)] * 2


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_operators_see_pause_and_cancel_running_and_prefetched_tasks(shop, pool):
    with shop.celery_worker("-P", pool, "-c", "1", "--prefetch-multiplier", "5"):
        running, cancelled, revoked = start(shop, "late", "wait"), prefetch(shop, "early"), prefetch(shop, "early")
        expired, paused = prefetch(shop, "early", expires=600), prefetch(shop, "early")
        until(lambda: shop.sql("TABLE rota.servers")[0].running == {"late": 1}, "the worker's report")
        assert "concurrency" in rota(shop, "jobs", "why", shop.s("echo", 1).delay().id)
        assert "prefetched" in rota(shop, "jobs", "why", paused.id)
        assert shop.sql("SELECT rota.workers_needed('celery')")[0][0] == 6
        shop.sql("UPDATE rota.open_jobs SET expires_at = now() WHERE expires_at IS NOT NULL RETURNING id")
        revoked.revoke()
        rota(shop, "pause", "--queue", "celery")
        rota(shop, "jobs", "cancel", cancelled.id, running.id)
        until(lambda: shop.jobs(paused)[0].state == "queued", "the return")
        rota(shop, "resume", "--queue", "celery")
        assert ends(shop, paused) == [("done", 1, 1)]
        for result, state, events in [
            (running, "cancelled", ["run", "terminated"]),
            (cancelled, "cancelled", ["revoked"]),
            (revoked, "cancelled", ["revoked"]),
            (expired, "expired", ["expired"]),
        ]:
            shop.saw(result, events[-1])
            assert (shop.ended(result).state, outcome(result), shop.events(result)) == (
                state,
                "TaskRevokedError",
                events,
            )


@pytest.mark.soak
def test_a_greenlet_that_is_cut_short_is_not_done(shop):
    with shop.celery_worker("-P", "gevent"):
        timed, revoked = shop.s("late", "wait").apply_async(time_limit=3), start(shop, "late", "wait")
        revoked.revoke(terminate=True)
        assert ends(shop, timed, revoked) == [("failed", 1, 1), ("cancelled", 1, 1)]
        assert [outcome(timed), outcome(revoked)] == ["TimeLimitExceeded", "TaskRevokedError"]


@pytest.mark.soak
def test_a_greenlets_time_limit_begins_with_its_task(shop):
    conf = {"task_ignore_result": True}
    with Shop(shop.folder, shop.dsn, MORE, **conf) as own:
        results = [own.s("early", "block").apply_async(time_limit=2, ignore_result=True) for _ in range(90)]
        with own.celery_worker("-P", "gevent", "-c", "100"):
            assert set(ends(own, *results)) == {("done", 1, 1)}


@pytest.mark.soak
def test_terminating_a_prefetched_task_ends_its_job_and_other_queues_are_left_alone(shop):
    other, long_name = shop.s("echo", 1).apply_async(queue="webhooks"), "q" * 200
    with shop.celery_worker("-P", "threads", "-c", "1", "-Q", f"celery,{long_name}", ROTA_LIMIT_OF_A_ROTA_TASK="1"):
        running, waiting = start(shop, "early", "wait"), prefetch(shop, "early", queue=long_name)
        waiting.revoke(terminate=True, wait=True, timeout=WAIT_S)
        shop.release(running)
        assert (shop.ended(waiting).state, shop.events(waiting).count("run")) == ("cancelled", 0)
    assert shop.jobs(other)[0].lease_epoch == 0


@pytest.mark.ci
def test_commands_and_events_beside_a_rota_worker_of_the_same_name(shop):
    control, seen, replied = shop.app.control, [], {"reply": True, "timeout": WAIT_S}
    with shop.celery_worker("-c", "1", "-E", "-Q", "Mail") as worker, shop.worker("-c", "1"):
        assert control.broadcast("stock", {"item": "tea"}, **replied) == [{NODE: {"tea": 3}}]
        assert control.add_consumer("video", **replied) == [{NODE: {"ok": "add consumer video"}}]
        results = [start(shop, "early", "wait"), shop.s("late", "wait").apply_async(queue="video")]
        shop.saw(results[1], "run")
        inspect = control.inspect(timeout=WAIT_S)
        assert sorted(one["name"] for one in inspect.active()[NODE]) == ["early", "late"]
        assert inspect.query_task(*(one.id for one in results))[NODE].keys() == {one.id for one in results}
        control.cancel_consumer("video", **replied)
        assert [one["name"] for one in inspect.active_queues()[NODE]] == ["Mail", "celery"]
        until(lambda: not shop.sql("SELECT FROM rota.servers WHERE role ~ 'video' AND NOT draining"), "the change")
        left = shop.s("echo", 1).apply_async(queue="video")
        shop.release(results[1])
        assert ends(shop, results[1]) == [("done", 1, 1)]
        with shop.app.connection() as connection:
            receiver = shop.app.events.Receiver(connection, {"*": seen.append}, routing_key="task.#")
            with receiver.consumer_context(wakeup=False) as (own, *_):
                sent = shop.s("echo", 2).apply_async(queue="Mail")
                while len(types := [one["type"] for one in seen if one["uuid"] == sent.id]) < 3:
                    own.drain_events(timeout=WAIT_S)
        assert (types, shop.jobs(left)[0].state) == (["task-received", "task-started", "task-succeeded"], "queued")
        control.shutdown()
        assert worker.status() == 0


@pytest.mark.soak
def test_the_jobs_of_a_batch_end_as_it_does_and_stats_hide_the_password(shop):
    if importlib.util.find_spec("celery_batches") is None:
        unavailable("celery-batches", "celery-batches is not installed")
    with (
        Shop(shop.folder, shop.dsn, BATCHES, broker_url="redis://:hunter2@127.0.0.1:1") as own,
        own.celery_worker("-c", "1"),
    ):
        results = [own.s("batch", number).delay() for number in (1, 2, 3, 0, 1, 2)]
        assert [own.ended(one).state for one in results] == ["done"] * 3 + ["failed"] * 3
        assert own.events("batch") == [[6, 3, 2]]
        assert "hunter2" not in json.dumps(own.app.control.inspect(timeout=WAIT_S).stats()[NODE]["broker"])
