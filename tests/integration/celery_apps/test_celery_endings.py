"""How deliveries end under shutdowns and wrapped tracers, the order of queues, and the options that are ignored."""

import signal
from contextlib import suppress

import psutil
import pytest

from tests.integration.celery_apps.rig import Shop, kill_tree, outcome
from tests.integration.programs import nothing_runs, until

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
MORE = """
import threading
from celery.app import trace
from celery.worker import request, state

def monitored(*args, **kwargs):
    note(args[1], "monitored")
    return trace.trace_task_ret(*args, **kwargs)

request.fast_trace_task = request.trace_task_ret = monitored
ACTIONS["invalid link"] = lambda task: setattr(task.request, "callbacks", 42)
ACTIONS["terminate"] = lambda task: (os.kill(os.getpid(), signal.SIGTERM), wait(task))

def task_ready(one, original=state.task_ready, **options):
    '''Lets the main process get its signal only after it has seen the loss of a task.'''
    original(one, **options)
    with suppress(FileNotFoundError):
        os.remove("follow")
        threading.Timer(0.01, os.kill, (os.getpid(), signal.SIGTERM)).start()

state.task_ready = task_ready

@signals.task_prerun.connect
def on_prerun(task, task_id, **_):
    note(f"redelivered {task_id}", task.request.delivery_info["redelivered"])

@app.task(name="other")
def other(value):
    note("echo", repr(value))
"""


@pytest.fixture
def dsn(default_server):
    with default_server.database(template=default_server.template()) as dsn:
        yield dsn


def ends(shop, *results):
    return [((job := shop.ended(one)).state, job.tries, shop.events(one).count("run")) for one in results]


def started(shop, pool, **environ):
    return shop.worker("-c", "2", **environ) if pool == "rota" else shop.celery_worker("-P", pool, "-c", "2", **environ)


def terminate_all(shop, worker):
    for process in [*psutil.Process(worker.pid).children(recursive=True), psutil.Process(worker.pid)]:
        with suppress(psutil.NoSuchProcess):
            process.terminate()


def terminate_pool_first(shop, worker):
    (shop.folder / "follow").touch()
    for process in psutil.Process(worker.pid).children():
        process.terminate()


def kill_all_later(shop, worker, kill=kill_tree, first=signal.SIGTERM):
    worker.signal(first)
    until(lambda: shop.sql("SELECT FROM rota.open_jobs WHERE interrupted_epoch = lease_epoch"), "the shutdown")
    kill(worker.pid)
    if kill is kill_tree:
        shop.sql(
            "UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE state = 'leased' RETURNING id"
        )


def kill_main_later(shop, worker):
    kill_all_later(shop, worker, lambda pid: psutil.Process(pid).kill())


def cold_then_kill(shop, worker):
    kill_all_later(shop, worker, first=signal.SIGQUIT)


def cold(shop, worker):
    worker.signal(signal.SIGQUIT)


@pytest.mark.parametrize(
    ("pool", "shutdowns"),
    [
        pytest.param("prefork", [terminate_pool_first, kill_all_later], marks=pytest.mark.ci),
        pytest.param("rota", [kill_all_later], marks=pytest.mark.ci),
        pytest.param("gevent", [kill_all_later], marks=pytest.mark.ci),
        pytest.param("threads", [cold_then_kill], marks=pytest.mark.ci),
        pytest.param("solo", [kill_main_later], marks=pytest.mark.ci),
        pytest.param("rota", [terminate_all], marks=pytest.mark.soak),
        pytest.param("prefork", [terminate_all, cold, kill_main_later], marks=pytest.mark.soak),
        pytest.param("gevent", [cold_then_kill, kill_main_later], marks=pytest.mark.soak),
        pytest.param("threads", [kill_main_later, kill_all_later], marks=pytest.mark.soak),
        pytest.param("solo", [kill_all_later], marks=pytest.mark.soak),
    ],
)
def test_a_shutdown_uses_no_try_and_repeats_only_tasks_with_acks_late(tmp_path, dsn, pool, shutdowns):
    environ = {"ROTA_MAX_TRIES": "1", "ROTA_STOP_GRACE_S": "1" if shutdowns == [terminate_all] else "600"}
    with Shop(tmp_path, dsn, MORE, worker_soft_shutdown_timeout=0.5) as shop:
        late, early = shop.s("late", *["wait"] * len(shutdowns), "retry", "ok").delay(), []
        for runs, shut_down in enumerate(shutdowns, 1):
            with started(shop, pool, **environ) as worker:
                until(lambda runs=runs: shop.events(late).count("run") == runs, "the run")
                if pool != "solo":
                    early.append(shop.s("early", "wait", "ok").delay())
                    shop.saw(early[-1], "run")
                shut_down(shop, worker)
                worker.status()
                nothing_runs(shop.folder)
        with started(shop, pool, **environ):
            assert ends(shop, late, *early) == [("done", 2, runs + 2)] + [("failed", 1, 1)] * len(early)
        assert shop.events(f"redelivered {late.id}") == [False, *[True] * runs, False]


@pytest.mark.ci
def test_outcomes_under_a_wrapped_tracer(tmp_path, dsn):
    with Shop(tmp_path, dsn, MORE) as shop, started(shop, "prefork", ROTA_MAX_TRIES="1"):
        running = shop.s("early", "wait").delay()
        shop.saw(running, "run")
        assert shop.sql("SELECT once_epoch FROM rota.open_jobs") == [(1,)]
        shop.release(running)
        others = [shop.s("late", action, "ok").delay() for action in ("invalid link", "requeue", "exit")]
        assert ends(shop, running, *others) == [("done", 1, 1), ("failed", 1, 1), ("done", 2, 2), ("failed", 1, 1)]
        assert "'int'" in shop.ended(others[0]).last_error
        assert "monitored" in shop.events(running)


@pytest.mark.soak
def test_a_task_that_kills_its_own_process_uses_its_tries(tmp_path, dsn):
    with Shop(tmp_path, dsn, MORE) as shop, started(shop, "prefork"):
        results = [shop.s("late", action).delay() for action in ("crash", "terminate")]
        assert ends(shop, *results) == [("failed", 3, 3)] * 2
        assert list(map(outcome, results)) == ["WorkerLostError"] * 2


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["celery_worker", "worker"])
@pytest.mark.parametrize(
    ("strategy", "order"), [("priority", "zam"), pytest.param("sorted", "amz", marks=pytest.mark.soak)]
)
def test_queues_keep_their_order_and_ignored_options_are_named(tmp_path, dsn, kind, strategy, order):
    options = {"queue_order_strategy": strategy, "sentinel_kwargs": {"password": "hunter2"}}
    with Shop(tmp_path, dsn, MORE, broker_transport_options=options) as shop:
        for queue in "maz" * 6:
            shop.s("other" if queue == "z" else "echo", queue).apply_async(queue=queue)
        with getattr(shop, kind)("-c", "1", "-Q", "z,a,m") as worker:
            until(lambda: len(shop.events("echo")) == 18, "the tasks")
        assert shop.events("echo") == [repr(queue) for queue in order for _ in range(6)]
        (warning,) = [line for line in worker.err.splitlines() if "not honoured" in line]
        assert "sentinel_kwargs" in warning and "hunter2" not in worker.err
