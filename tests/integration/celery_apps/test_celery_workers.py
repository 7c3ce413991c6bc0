"""How a worker starts, stops and dies with a Celery app, and what becomes of the app's settings."""

import signal
from itertools import pairwise
from random import Random

import psutil
import pytest

import rota
from rota.contrib.celery import versions
from tests.integration.celery_apps.rig import CELERY, Shop, outcome
from tests.integration.programs import ROTA, running, until

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
SIGNALS = [
    "celeryd_init", "worker_init", "after_setup_logger", "celeryd_after_setup", "worker_ready", "worker_process_init",
    "task_received", "task_prerun", "worker_shutting_down", "task_success", "task_postrun", "worker_process_shutdown",
    "worker_shutdown",
]  # fmt: skip
RECEIVERS = f"""
for name in {SIGNALS}:
    getattr(signals, name).connect(lambda name=name, **_: note("signal", name), weak=False)
signals.heartbeat_sent.connect(lambda sender, **_: note("heartbeat", sender.app.main), weak=False)
"""
OWN_TASKS = """
import rota
jobs = rota.App(defaults={"max_tries": 9, "timeout_s": 0.001})

@jobs.task(timeout_s=None)
def native(value: int):
    echo.delay(value)
"""
TICKS = {"tick": {"task": "echo", "schedule": 1.0, "args": ["tick"]}}


@pytest.mark.ci
def test_signals_and_a_warm_shutdown(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, RECEIVERS) as shop, shop.worker() as worker:
        result = shop.s("early", "wait").delay()
        shop.saw(result, "run")
        shop.saw("heartbeat", "shop")
        worker.signal(signal.SIGTERM)
        shop.saw("signal", "worker_shutting_down")
        shop.release(result)
        assert (worker.status(), outcome(result), shop.events("signal")) == (0, 0, SIGNALS)
        assert shop.app.control.ping() == []


@pytest.mark.ci
def test_both_kinds_of_worker_name_a_renamed_beat_entry_and_agree_on_their_settings(tmp_path, migrated_dsn):
    schedule = {"tick": {"task": "renamed", "schedule": 1.0}}
    with (
        Shop.on_url(tmp_path, migrated_dsn, beat_schedule=schedule) as shop,
        shop.celery_worker("-P", "solo") as celerys,
        shop.worker("--beat", "-c", "1") as rotas,
    ):
        shop.s("elsewhere").apply_async(queue="other")
        for worker in (celerys, rotas):
            worker.says("Import the task")
            (line,) = (line for line in worker.err.splitlines() if "no live server takes this kind" in line)
            assert "renamed" in line
        doctor = " ".join(shop.run(*ROTA, "doctor", "--dsn", migrated_dsn).out.split())
    assert "workers of the queue celery are running, but none has the task renamed" in doctor
    assert "rota worker --queue other" in doctor
    assert "rota worker --queue celery" not in doctor
    assert "different settings" not in doctor


@pytest.mark.soak
@pytest.mark.parametrize("flags", [(), ("--pool", "thread"), ("--max-jobs-per-worker", "1")], ids=" ".join)
@pytest.mark.parametrize("fork", ["always", "false"])
def test_rotas_tasks_run_beside_celerys(tmp_path, migrated_dsn, fork, flags):
    with Shop(tmp_path, migrated_dsn, OWN_TASKS) as shop, shop.worker(*flags, ROTA_FORK=fork):
        shop.sql("""SELECT rota.enqueue('native', '{"value": 7}')""")
        shop.saw("echo", "7")
        job = shop.ended(shop.s("late", "fail").delay())
        assert (job.tries, job.last_error.partition(":")[0]) == (1, "ValueError")


@pytest.mark.soak
def test_an_idle_child_keeps_what_it_has_loaded(tmp_path, migrated_dsn):
    code = RECEIVERS + "from rota.worker.io.children import process_pool\nprocess_pool.IDLE_S = -60"
    with Shop(tmp_path, migrated_dsn, code) as shop, shop.worker():
        assert [shop.ended(shop.s("echo", number).delay()).result for number in (1, 2)] == [1, 2]
        assert shop.events("signal").count("worker_process_init") == 1


@pytest.mark.soak
def test_a_killed_worker_loses_no_task(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn) as shop:
        with shop.worker("-c", "2") as worker:
            results = [shop.s(task, "wait", "ok").delay() for task in ("early", "late")]
            for result in results:
                shop.saw(result, "run")
            results += [shop.s("early", "ok").delay() for _ in range(5)]
            for process in (psutil.Process(worker.pid), *psutil.Process(worker.pid).children(recursive=True)):
                process.suspend()
        shop.sql(
            "UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE state = 'leased' RETURNING id"
        )
        with shop.worker():
            assert list(map(outcome, results)) == ["WorkerLostError"] + [0] * 6
            assert [shop.ended(result).state for result in results] == ["failed"] + ["done"] * 6
        assert [shop.events(result).count("run") for result in results] == [1, 2, 1, 1, 1, 1, 1]


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("conf", "order"),
    [
        ({}, "0369"),
        ({"broker_url": "amqp://127.0.0.1:1"}, "9630"),
        ({"broker_url": None}, "3906"),
        ({"broker_url": None, "broker_transport_options": {"priority_order": "lowest_first"}}, "0369"),
    ],
)
def test_priorities_keep_the_order_of_the_old_broker(tmp_path, migrated_dsn, conf, order):
    with Shop(tmp_path, migrated_dsn, worker_concurrency=1, task_routes={"echo": {"queue": "Mail"}}, **conf) as shop:
        sent = shop.python("for n in (3, 9, 0, 6): echo.apply_async([n], priority=n)")
        assert ("priority_order" in sent.err) is (order == "3906")
        with shop.worker("-Q", "Mail"):
            until(lambda: len(shop.events("echo")) == 4, "the tasks")
        assert "".join(shop.events("echo")) == order


@pytest.mark.soak
def test_a_pool_of_one_runs_different_tasks_in_the_order_of_their_calls(tmp_path, any_migrated_dsn):
    names = Random(1).choices(["echo", "show", "early", "late"], weights=[6, 1, 1, 2], k=60)
    with Shop(tmp_path, any_migrated_dsn) as shop:
        shop.s("show").apply_async(queue="unserved")
        results = [shop.s(name, "ok").delay() for name in names]
        with shop.worker("-c", "1"):
            shop.ended(results[-1])
            results += [shop.s(name, "ok").delay() for name in names]
            starts = [shop.ended(result).started_at for result in results]
    assert starts == sorted(starts)


@pytest.mark.soak
def test_the_backlog_of_one_queue_does_not_hold_up_another(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn) as shop:
        bulk = [shop.s("show").apply_async(queue="bulk") for _ in range(50)]
        mail = shop.s("echo", 1).apply_async(queue="mail")
        with shop.worker("-c", "1", "-Q", "bulk,mail"):
            assert shop.ended(mail).started_at < shop.ended(bulk[-1]).started_at


PREFORK_HABITS = """
import billiard, logging
from celery import bootsteps

logging.basicConfig()

class Setup(bootsteps.Step):
    def __init__(self, worker, **options):
        signals.task_prerun.connect(self.on_prerun, weak=False)

    def on_prerun(self, task_id, **_):
        note(task_id, billiard.current_process().index)
        logging.getLogger("library").info("starting %s", task_id)

class Probe(bootsteps.StartStopStep): ...

app.steps["worker"] |= {Setup, Probe}

from rota.contrib.celery import Backend

class OwnBackend(Backend):
    def __init__(self, *args, **options):
        super().__init__(*args, **options)
        note("backend", billiard.current_process().name)

app.conf.result_backend = "shop:OwnBackend"
"""


@pytest.mark.ci
def test_bootsteps_the_root_logger_and_the_index_of_a_child(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, PREFORK_HABITS) as shop, shop.worker("-c", "3") as worker:
        results = [shop.s("early", "wait").delay() for _ in range(3)]
        for result in results:
            worker.says(f"starting {result.id}")
        assert sorted(shop.events(result)[0] for result in results) == [0, 1, 2]
        (warning,) = [line for line in worker.err.splitlines() if "not honoured" in line]
        assert "shop.Probe" in warning
        shop.release(results[0])
        assert outcome(results[0]) == 0
        assert set(shop.events("backend")) == {"MainProcess"}


def test_settings_apply_or_are_named(tmp_path, migrated_dsn):
    conf = {
        "worker_max_tasks_per_child": 1,
        "task_annotations": {"echo": {"rate_limit": "60/m"}},
        "task_time_limit": 3,
        "worker_pool": "gevent",
        "task_send_sent_event": True,
        "broker_password": "s3cret",
        "broker_transport_options": {"visibility_timeout": 1},
    }
    with Shop(tmp_path, migrated_dsn, RECEIVERS, **conf) as shop, shop.worker() as worker:
        slow, results = shop.s("late", "stubborn").delay(), [shop.s("echo", number).delay() for number in range(3)]
        starts = sorted(shop.ended(result).started_at.timestamp() for result in results)
        assert min(second - first for first, second in pairwise(starts)) > 0.9
        assert (outcome(slow), shop.events("signal").count("worker_process_init")) == ("TimeLimitExceeded", 4)
        warnings = [line for line in worker.err.splitlines() if "not honoured" in line]
    names = ["broker_password", "task_send_sent_event", "worker_pool", "visibility_timeout", "rate_limit"]
    assert all(name in line for name, line in zip(names, warnings, strict=True))
    assert "s3cret" not in worker.err


@pytest.mark.ci
@pytest.mark.parametrize(
    ("conf", "message"),
    [
        ({"broker_transport": None}, "Set broker_url"),
        ({"broker_url": "redis+socket://nothing.sock"}, "with a + in its scheme"),
        ({"task_protocol": 1}, "task_protocol"),
        ({"broker_transport_options": {"priority_order": "up"}}, "lowest_first or highest_first"),
        ({"imports": ["missing"]}, "it needs the module 'missing'"),
        ({"code": OWN_TASKS.replace("App(", "App(schema='other', ")}, '{"app": "shop.jobs:app"}'),
    ],
)
def test_a_worker_refuses_settings_that_would_lose_tasks(tmp_path, migrated_dsn, conf, message):
    with Shop(tmp_path, migrated_dsn, **conf) as shop:
        done = shop.run(*ROTA, "worker", "shop:app")
    assert done.status == 2 and message in " ".join(done.err.split()), done.err


def test_a_missing_internal_name_is_reported():
    with pytest.raises(rota.SettingsError, match=r"celery\.app\.trace lacks gone"):
        versions.check({"celery.app.trace": "trace_task gone"})


@pytest.mark.ci
def test_a_chain_continues_after_an_outage(tmp_path, migrated_dsn, dsn, psql):
    with Shop(tmp_path, migrated_dsn) as shop, shop.worker() as worker:
        result, name = (
            (shop.s("early", "wait", value=7) | shop.s("echo")).delay(),
            psql(migrated_dsn, "SELECT current_database()"),
        )
        shop.saw(result.parent, "run")
        psql(dsn, f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
        psql(dsn, f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'")
        shop.release(result.parent)
        worker.says("Celery's housekeeping waits", count=2)
        psql(dsn, f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")
        assert (outcome(result), shop.ended(result.parent).state) == (7, "done")
        assert (shop.events(result.parent), shop.events("echo")) == (["run", "on_success"], ["7"])


LOST_REPLY = """
import rota
jobs, sent = rota.App(), set()

@jobs.enqueue_middleware
def lose_the_first_reply(job):
    yield
    if job.metadata["celery_id"] not in sent:
        sent.add(job.metadata["celery_id"])
        note("lost", job.kind)
        raise rota.DatabaseAway("The connection broke.")
"""


@pytest.mark.ci
def test_a_send_that_loses_its_reply_adds_one_job(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, LOST_REPLY, broker_transport_options={"app": "shop:jobs"}) as shop, shop.worker():
        shop.python("(echo.s(1) | show.s())().get()")
        until(lambda: not shop.sql("TABLE rota.open_jobs"), "the jobs")
        assert [job.kind for job in shop.sql("TABLE rota.jobs ORDER BY id")] == ["echo", "show"]
        assert sorted(shop.events("lost")) == ["echo", "show"]


def await_ticks(shop, count):
    wanted = len(shop.events("echo")) + count
    until(lambda: len(shop.events("echo")) >= wanted, "more runs")


@pytest.mark.ci
def test_a_schedule_runs_once_across_workers_and_celery_beat(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, beat_schedule=TICKS) as shop, shop.worker() as first:
        await_ticks(shop, 1)
        with shop.worker(name="second"):
            await_ticks(shop, 3)
            first.signal(signal.SIGTERM)
            assert first.status() == 0
            await_ticks(shop, 2)
            with running([*CELERY, "--quiet", "beat"], folder=tmp_path, environ=shop.environ):
                until(lambda: not shop.sql("TABLE rota.celery_schedules")[0].ran_in_worker, "celery beat")
                await_ticks(shop, 4)
                assert not shop.sql("TABLE rota.celery_schedules")[0].ran_in_worker
            shop.sql("UPDATE rota.celery_schedules SET held_until = now() RETURNING name")
            await_ticks(shop, 2)
        sent = [job.created_at.timestamp() for job in shop.sql("SELECT created_at FROM rota.jobs ORDER BY 1")]
    # One slow send shortens one gap, but a second sender would double the rate.
    assert all(later - earlier > 2.5 for earlier, later in zip(sent, sent[4:], strict=False)), sent


CRONTABS = """
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo
from celery.schedules import crontab, schedule

class Broken(schedule):
    def is_due(self, last_run_at):
        raise ValueError("broken")

def tokyo():
    return datetime.now(ZoneInfo("Asia/Tokyo")).replace(tzinfo=None)

@app.on_after_finalize.connect
def add_entries(sender, **_):
    here = app.now() - timedelta(hours=3)
    for name, timing in {
        "broken": Broken(1),
        "both days": crontab(0, here.hour, day_of_month=here.day, day_of_week=here.isoweekday() % 7),
        "one day": crontab(0, here.hour, day_of_month=here.day, day_of_week=(here.isoweekday() + 3) % 7),
        "utc": crontab(0, (here.hour + 5) % 24),
        "tokyo": schedule(3600, nowfun=tokyo),
        "tick": 1,
    }.items():
        sender.add_periodic_task(timing, echo.s(name), name=name)
"""


@pytest.mark.ci
def test_crontabs_follow_celerys_rules_and_a_missed_run_is_sent_once(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, CRONTABS, timezone="America/Lima", enable_utc=False) as shop:
        for expected in ([], ["'both days'", "'tokyo'"]):
            with shop.worker() as worker:
                await_ticks(shop, 2 + len(expected))
                worker.signal(signal.SIGTERM)
                assert worker.status() == 0
            assert sorted(one for one in shop.events("echo") if one != "'tick'") == expected
            shop.sql("UPDATE rota.celery_schedules SET last_run_at = now() - interval '5 hours' RETURNING name")


@pytest.mark.ci
def test_a_custom_scheduler_is_left_to_celery_beat(tmp_path, migrated_dsn):
    code = "\nfrom celery.beat import Scheduler\nclass Own(Scheduler): ...\n"
    with Shop(tmp_path, migrated_dsn, code, beat_schedule=TICKS, beat_scheduler="shop:Own") as shop:
        with shop.worker() as worker, running([*CELERY, "beat"], folder=tmp_path, environ=shop.environ):
            await_ticks(shop, 2)
        assert "Run celery beat" in worker.err and shop.sql("TABLE rota.celery_schedules") == []


def test_expired_results_are_not_read_and_are_pruned(tmp_path, any_migrated_dsn):
    with Shop(tmp_path, any_migrated_dsn) as shop:
        backend = shop.app.backend
        backend.mark_as_done("old", 1)
        shop.sql("UPDATE rota.celery_values SET expires_at = expires_at - interval '1 day' RETURNING key")
        backend.mark_as_done("new", 2)
        assert (backend.get_result("old"), backend.get_result("new")) == (None, 2)
        backend._broker.fetch("prune.sql", 100)
        assert [row.key for row in shop.sql("TABLE rota.celery_values")] == ["celery-task-meta-new"]
