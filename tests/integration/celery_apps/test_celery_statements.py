"""The statements that a sender and the result backend send, without a worker."""

import json
import math
import shutil
import tempfile
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import psycopg
import pytest
from celery import chain, exceptions

from bench.everyday.redis_server import private_redis
from rota.contrib.celery import backend
from rota.contrib.celery.broker import IN_TASK, broker_of, sent_once
from rota.contrib.celery.messages import JSON, Call, message_of
from rota.io import sync_bridge
from rota.io.postgres import bursts, shortage
from rota.io.postgres.database import Database
from rota.io.postgres.direct import DirectConnection
from rota.queue.arguments.metadata import metadata_of
from tests.claims import AS_WORKER
from tests.integration.celery_apps.rig import Shop
from tests.integration.programs import WAIT_S, until
from tests.integration.queue.test_app_anywhere import OTHERS
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


@pytest.fixture
def shop(tmp_path, any_migrated_dsn, monkeypatch):
    monkeypatch.setattr(bursts, "WINDOW_S", 3600)
    monkeypatch.setattr(sync_bridge, "IDLE_S", 3600)
    with Shop(tmp_path, any_migrated_dsn) as shop:
        yield shop
    sync_bridge._Process.at_exit()


@pytest.fixture
def sent(monkeypatch):
    """Lists the class of the connection that runs each statement with parameters."""
    classes = []
    for owner in (Database, DirectConnection):

        def fetch(self, text, *args, original=owner.fetch, **options):
            if "$1" in text:
                classes.append(type(self))
            return original(self, text, *args, **options)

        monkeypatch.setattr(owner, "fetch", fetch)
    return classes


def begin_burst(shop, sent):
    until(lambda: shop.s("filler").delay() and DirectConnection in sent, "a direct connection")
    shop.sql("DELETE FROM rota.open_jobs WHERE kind = 'filler' RETURNING id")
    sent.clear()


def test_a_send_is_one_statement_that_stores_the_same_row_on_each_connection(shop, sent):
    send = partial(shop.s("echo", {"b": 1, "a": 2}).apply_async, task_id="same", priority=3, queue="mail")
    send()
    assert sent == [Database]
    begin_burst(shop, sent)
    send()
    assert sent == [DirectConnection]
    first, second = shop.sql(
        "SELECT (to_jsonb(job) - '{id,created_at,run_after,key_xact}'::text[]) #- '{payload,__sealed__}' AS stored "
        "FROM rota.open_jobs AS job"
    )
    assert first == second


@pytest.fixture
def in_task():
    sync_bridge._Process.at_exit()
    token = IN_TASK.set(True)
    yield
    IN_TASK.reset(token)


def test_a_task_uses_one_direct_connection_for_its_sends_and_results(shop, sent, in_task, psql):
    result = shop.s("echo").delay()
    with shop.app.producer_or_acquire() as producer, producer.batch():
        later = [shop.s("echo").apply_async(producer=producer) for _ in range(2)]
    shop.app.backend.mark_as_done(result.id, 7)
    assert shop.app.backend.get_task_meta(result.id)["result"] == 7
    assert sent == [DirectConnection] * 4
    assert psql(shop.dsn, OTHERS) == "1"
    assert [len(shop.jobs(one)) for one in (result, *later)] == [1, 1, 1]


def test_the_only_connection_stays_open_at_any_rate():
    calls = [0, 1, bursts.BURST_CALLS - 1, bursts.BURST_CALLS]
    assert [bursts.is_worth_keeping(one, pool_is_open=False) for one in calls] == [False, True, True, True]
    assert [bursts.is_worth_keeping(one, pool_is_open=True) for one in calls] == [False, False, False, True]


def test_the_idle_connection_of_a_task_is_closed(shop, sent, in_task, monkeypatch, psql):
    windows = []
    monkeypatch.setattr(bursts, "WINDOW_S", 0.1)
    monkeypatch.setattr(bursts, "is_worth_keeping", lambda _, pool_is_open: windows.append(pool_is_open))
    broker_of(shop.app.connection_for_write())._call(lambda: None)
    until(lambda: psql(shop.dsn, OTHERS) == "0", "the connection is closed")
    assert windows == [False]


@pytest.mark.parametrize("reason", ["the pool is open", "the server is full", "connecting fails"])
def test_a_task_falls_back_to_the_pool(shop, sent, in_task, monkeypatch, reason):
    if reason == "the pool is open":
        broker_of(shop.app.connection_for_write()).run(lambda sql: sql.fetch("get.sql", []))
        sent.clear()
    elif reason == "the server is full":
        monkeypatch.setattr(shortage._Process, "refused_at", math.inf)
    else:
        monkeypatch.setattr(bursts, "DirectConnection", None)
    shop.s("echo").delay()
    assert sent == [Database]


@pytest.mark.timeout(30, func_only=True)
def test_a_task_uses_a_pool_that_has_no_room_for_a_direct_connection(shop, sent, in_task, monkeypatch):
    monkeypatch.setenv("ROTA_POOL_SIZE", "1")
    result = shop.s("echo").delay()
    assert sent == [Database]
    assert len(shop.jobs(result)) == 1


def test_an_expired_result_is_not_read(shop):
    keys = [b"old", b"new"]
    for key in keys:
        shop.app.backend.set(key, b"value")
    shop.sql("UPDATE rota.celery_values SET expires_at = now() WHERE key = 'old' RETURNING key")
    assert shop.app.backend.mget(keys) == list(map(shop.app.backend.get, keys)) == [None, b"value"]


@pytest.mark.parametrize(
    ("later", "has_copy"),
    [("plain", True), ("é", True), (math.nan, True), ("\0", False), ("x" * 70_000, False)],
    ids=type,
)
def test_a_job_has_a_copy_of_its_arguments_if_its_whole_message_is_readable(shop, later, has_copy):
    first = chain(shop.s("echo", 1, b=[2.5]), shop.s("echo", later), app=shop.app).delay().parent
    payload = shop.jobs(first)[0].payload
    assert (payload.get("args"), payload.get("kwargs")) == (([1], {"b": [2.5]}) if has_copy else (None, None))


@pytest.mark.parametrize("is_expired", [False, pytest.param(True, marks=pytest.mark.ci)])
def test_every_way_to_send_marks_an_id_while_it_is_revoked(shop, sent, is_expired):
    other, signature = shop.s("echo").delay(), shop.s("echo")
    result = signature.freeze()
    result.revoke()
    if is_expired:
        shop.sql("UPDATE rota.celery_values SET expires_at = now() RETURNING key")
    signature.delay()
    begin_burst(shop, sent)
    signature.delay()
    with sent_once("key"):
        signature.apply_async(countdown=3600)
    assert [job.run_after > job.created_at for job in shop.jobs(result)] == [False, False, is_expired]

    @broker_of(shop.app.connection_for_write()).app.enqueue_middleware
    def after_the_other(job):
        job.after = [shop.jobs(other)[0].id]
        yield

    signature.delay()
    expected = {"celery_id": result.id} | ({} if is_expired else {"celery_revoked": True})
    assert [metadata_of(job.trace) for job in shop.jobs(result)] == [expected] * 4


class PlainBackend(backend.Backend):
    """Gets no batch, so Celery's own code marks its results."""


def revoke_a_mixture(shop, sent, size):
    """Revokes tasks in each state. Returns the number of statements, and what has become of each task."""
    shop.sql("WITH jobs AS (DELETE FROM rota.open_jobs) DELETE FROM rota.celery_values RETURNING key")
    stored = {"retrying": "RETRY", "done": "SUCCESS", "failed": "FAILURE", "started": "STARTED", "custom": "PROGRESS"}
    ids = {case: [f"{case}-{n}" for n in range(size)] for case in ("queued", "running", "unknown", *stored)}
    for task_id in ids["queued"] + ids["running"] + ids["retrying"]:
        shop.s("echo").apply_async(task_id=task_id)
    shop.sql(
        "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = 'w', tries = 1, started_at = now(), "
        f"lease_until = now() + '1 hour' WHERE starts_with(execution_id, 'running') AND {AS_WORKER} RETURNING id"
    )
    for case, state in stored.items():
        for task_id in ids[case]:
            shop.app.backend.store_result(task_id, ValueError() if state in ("RETRY", "FAILURE") else 1, state)
    sent.clear()
    shop.app.control.revoke([task_id for some in ids.values() for task_id in some])
    statements = len(sent)
    found = {}
    for task_id in (task_id for some in ids.values() for task_id in some):
        meta = shop.app.backend.get_task_meta(task_id, cache=False)
        found[task_id] = meta | {"result": repr(meta["result"]), "date_done": bool(meta.get("date_done"))}
    for job in shop.sql("SELECT execution_id, state, trace FROM rota.jobs"):
        found[job.execution_id]["job"] = (job.state, metadata_of(job.trace))
    shop.sql("DELETE FROM rota.ended_jobs RETURNING id")
    return statements, found


def test_revoking_many_tasks_takes_as_few_statements_as_one_with_the_same_outcome(shop, sent, tmp_path):
    revoke_a_mixture(shop, sent, 1)
    few, _ = revoke_a_mixture(shop, sent, 1)
    many, together = revoke_a_mixture(shop, sent, 3)
    assert many == few <= 8
    revoked = {task_id.partition("-")[0] for task_id, meta in together.items() if meta["status"] == "REVOKED"}
    assert revoked == {"queued", "unknown", "retrying"}
    assert together["running-2"]["job"] == ("leased", {"celery_id": "running-2", "celery_revoked": True})
    assert shop.sql("SELECT key FROM rota.celery_values WHERE expires_at IS NULL") == []
    with Shop(tmp_path, shop.dsn, result_backend=f"{__name__}:PlainBackend") as plain:
        statements, one_by_one = revoke_a_mixture(plain, sent, 3)
    assert statements > many
    assert together == one_by_one


@pytest.mark.ci
def test_revoking_many_tasks_reads_and_writes_redis_once(shop, sent, tmp_path, fast_place):
    if not shutil.which("redis-server"):
        unavailable("redis", "redis-server is not installed")
    _, expected = revoke_a_mixture(shop, sent, 3)
    with (
        tempfile.TemporaryDirectory(dir=fast_place) as folder,
        private_redis(Path(folder)) as server,
        Shop(tmp_path, shop.dsn, result_backend=f"redis+socket://{server.path}") as on_redis,
    ):
        assert revoke_a_mixture(on_redis, sent, 3)[1] == expected
        client = on_redis.app.backend.client
        client.config_resetstat()
        on_redis.app.control.revoke(["a", "b", "c"])
        calls = {name.removeprefix("cmdstat_"): one["calls"] for name, one in client.info("commandstats").items()}
        assert (calls.get("get"), calls["mget"], calls["exec"], calls["publish"]) == (None, 1, 1, 3)
        assert client.ttl("celery-task-meta-a") > 0


def test_a_send_notifies_an_idle_worker_even_if_it_has_muted_the_task(shop, sent):
    begin_burst(shop, sent)
    with psycopg.connect(shop.dsn, autocommit=True) as listener:
        listener.execute("LISTEN rota_wake")
        listener.execute(
            "INSERT INTO rota.waiting (holder, kinds, no_slot, until, muted, muted_until) "
            "VALUES ('w', '{idle,muted}', '{}', now() + '1 hour', '{muted}', now() + '1 hour')"
        )
        for name in ("other", "muted", "idle", "idle"):
            shop.s(name).delay()
        offers = [json.loads(note.payload) for note in listener.notifies(timeout=WAIT_S, stop_after=2)]
        assert [(task, workers) for task, workers, _ in offers[:2]] == [("muted", ["w"]), ("idle", ["w"])]


def test_polls_open_no_connection_and_call_on_interval_at_its_own_interval(shop, monkeypatch):
    slept, called_at = [], []
    monkeypatch.setattr(backend, "time", SimpleNamespace(monotonic=lambda: sum(slept), sleep=slept.append))
    monkeypatch.setattr(bursts.Bursts, "count", None)
    with pytest.raises(exceptions.TimeoutError):
        list(shop.app.backend.get_many(["unknown"], 2.5, interval=1, on_interval=lambda: called_at.append(sum(slept))))
    assert list(map(int, called_at)) == [0, 1, 2, 2]


@pytest.mark.parametrize("has_last_failed", [False, True])
def test_the_error_of_an_earlier_task_precedes_a_timeout_and_a_later_error(shop, monkeypatch, has_last_failed):
    result, slept = chain(shop.s("echo"), shop.s("echo"), app=shop.app).delay(), []

    def sleep(seconds):
        slept.append(seconds)
        shop.app.backend.mark_as_failure(result.parent.id, ValueError("no stock"))
        if has_last_failed:
            shop.app.backend.mark_as_failure(result.id, KeyError())

    monkeypatch.setattr(backend, "time", SimpleNamespace(monotonic=lambda: sum(slept), sleep=sleep))
    with pytest.raises(ValueError, match="no stock"):
        result.get(timeout=0.01)


@pytest.mark.parametrize("argument", [1.0, True])
def test_a_correction_applies_even_if_python_finds_it_equal(shop, argument):
    result = shop.s("echo", 1).delay()
    call = Call([argument], {}, message=shop.jobs(result)[0].payload["__sealed__"])
    _, body = message_of(call, task="echo", task_id=result.id, accept={JSON}, tries=1)
    assert repr(body[0]) == repr([argument])
