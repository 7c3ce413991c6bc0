"""Sends inside kombu's `Producer.batch()` share commits, and a first result takes one statement."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import psycopg
import pytest
from celery import exceptions
from kombu.exceptions import BatchPublishError
from psycopg.conninfo import conninfo_to_dict

from rota.contrib.celery.broker import broker_of, sent_once
from rota.contrib.celery.messaging import publish_batch
from rota.queue.arguments.metadata import metadata_of
from tests.faults.proxy import Proxy
from tests.integration.celery_apps.rig import Shop, outcome
from tests.integration.celery_apps.test_celery_senders import calls_of
from tests.integration.programs import WAIT_S, until


@pytest.fixture
def shop(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn) as shop:
        yield shop


@pytest.fixture
def proxy(shop):
    with Proxy(shop.dsn) as proxy:
        shop.app.conf.broker_url = proxy.dsn
        yield proxy


@pytest.fixture
def producer(shop, proxy):
    with shop.app.producer_or_acquire() as producer:
        yield producer


@pytest.fixture
def send(shop, producer):
    """Sends a task for each letter."""
    return lambda names, **options: [shop.app.send_task(name, producer=producer, **options) for name in names]


def commits(shop):
    """Returns the names of the tasks that each transaction has stored."""
    query = "SELECT string_agg(kind, '' ORDER BY id) FROM rota.open_jobs GROUP BY xmin::text ORDER BY min(id::text)"
    return [names for (names,) in shop.sql(query)]


def test_a_batch_commits_when_it_is_full_or_flushed_and_at_its_end(shop, producer, send, monkeypatch):
    monkeypatch.setattr(publish_batch, "PAYLOAD_CHARS_MAX", 50_000)
    assert producer.supports_batch_publish
    with producer.batch(max_size=3) as batch:
        send("abcd")
        batch.flush(), batch.flush()
        send("e", args=["x" * 50_000])
        with producer.batch():
            send("f")
        send("g")
    assert commits(shop) == ["abc", "d", "e", "fg"]


def test_an_exception_discards_only_the_unsent_tasks_of_its_thread(shop, producer, send):
    with suppress(KeyError), producer.batch(max_size=2), ThreadPoolExecutor() as threads:
        send("abc")
        threads.submit(send, "d").result()
        raise KeyError
    assert commits(shop) == ["ab", "d"]


def test_a_batch_stores_the_same_rows_as_single_sends(shop, producer, send):
    shop.app.AsyncResult("revoked").revoke()
    one = partial(send, "a", args=[{"b": "é\n\\", "a": 2}], priority=3, queue="mail", countdown=3600, time_limit=9)
    one(task_id="kept"), one(task_id="revoked")
    with producer.batch():
        one(task_id="kept"), one(task_id="revoked")
    rows = shop.sql(
        "SELECT (to_jsonb(job) - '{id,created_at,run_after,key_xact}'::text[]) #- '{payload,__sealed__}' AS stored, "
        "trace, run_after <= now() AS is_due FROM rota.open_jobs AS job ORDER BY id"
    )
    assert rows[:2] == rows[2:] and rows[3].is_due and metadata_of(rows[3].trace)["celery_revoked"]


def test_a_flush_that_is_repeated_while_the_first_still_runs_stores_each_task_once(shop, proxy, producer, send):
    def send_batch():
        with producer.batch():
            send("ab")

    def wait_for_blocked(count):
        query = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
        until(lambda: len(shop.sql(query)) == count, "the blocked flush")

    with ThreadPoolExecutor() as threads, psycopg.connect(shop.dsn) as blocker:
        blocker.execute("LOCK rota.open_jobs IN SHARE MODE")
        sending = threads.submit(send_batch)
        wait_for_blocked(1)
        proxy.cut()
        wait_for_blocked(2)
    sending.result()
    assert commits(shop) == ["ab"]


def test_a_failed_flush_fails_the_block_even_if_the_caller_ignores_it(shop, proxy, producer, send):
    with pytest.raises(BatchPublishError, match="earlier flush"), producer.batch(max_size=2):
        send("a")
        proxy.go_down("Couldn't connect to compute node")
        with pytest.raises(exceptions.OperationalError, match="all its tasks or none"):
            send("b")
        proxy.come_back()
    send("c")
    assert commits(shop) == ["c"]


def test_a_key_and_middleware_apply_to_each_send(shop, producer, send):
    for _ in range(2):
        with sent_once("key"), producer.batch():
            send("a")

    @broker_of(producer.connection).app.enqueue_middleware
    def refuse_c(job):
        if job.kind == "c":
            raise KeyError
        yield

    with producer.batch(), pytest.raises(KeyError):
        send("bc")
    assert commits(shop) == ["a", "b"]


VIEW = """
import django
django.setup()
from django.db import transaction

with app.producer_or_acquire() as producer, producer.batch() as batch:
    app.send_task("a", producer=producer)
    with suppress(KeyError), transaction.atomic():
        app.send_task("b", producer=producer)
        batch.flush()
        raise KeyError
    with transaction.atomic():
        app.send_task("c", producer=producer)
"""


@pytest.mark.ci
@pytest.mark.parametrize(("transactional", "expected"), [(True, ["a", "c"]), (False, ["ab", "c"])])
def test_a_task_joins_the_transaction_of_its_send_and_not_of_its_flush(tmp_path, migrated_dsn, transactional, expected):
    database = {key.upper().replace("DB", ""): value for key, value in conninfo_to_dict(migrated_dsn).items()}
    (tmp_path / "settings.py").write_text(
        f"DATABASES = {{'default': {database | {'ENGINE': 'django.db.backends.postgresql'}}}}\n"
        "INSTALLED_APPS = ['rota.contrib.django']\nSECRET_KEY = 'test'\n"
    )
    shop = Shop(tmp_path, migrated_dsn, broker_transport_options={"transactional": transactional})
    shop.environ |= {"ROTA_DSN": "", "DJANGO_SETTINGS_MODULE": "settings"}
    shop.python(VIEW)
    assert commits(shop) == expected


FAN_OUT = """
from celery import chord

@app.task(name="fan_out", bind=True)
def fan_out(self):
    with app.producer_or_acquire() as producer, producer.batch():
        if not self.request.retries:
            echo.apply_async(["discarded"], producer=producer)
            raise self.retry(countdown=0)
        return chord([echo.s(number) for number in range(5)], echo.s()).apply_async(producer=producer).id
"""


@pytest.mark.ci
def test_a_task_retries_and_sends_a_chord_inside_a_batch(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, FAN_OUT) as shop, shop.celery_worker("-c", "2"):
        assert shop.app.AsyncResult(outcome(shop.s("fan_out").delay())).get(WAIT_S) == [0, 1, 2, 3, 4]
        assert len(shop.sql("TABLE rota.jobs")) == 7


def test_a_success_takes_one_statement_and_replaces_any_state_but_a_success(shop):
    backend = shop.app.backend
    with calls_of("fetch_sync") as statements:
        backend.mark_as_done("done", 1)
    assert len(statements) == 1
    backend.mark_as_started("started")
    for task_id in ("done", "started"):
        backend.mark_as_done(task_id, 2)
        backend.mark_as_failure(task_id, KeyError())
    assert (backend.get_result("done"), backend.get_result("started")) == (1, 2)
    assert not shop.sql("SELECT key FROM rota.celery_values WHERE expires_at IS NULL")
