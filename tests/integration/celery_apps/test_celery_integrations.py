"""A Celery app together with Django, Sentry, OpenTelemetry and the console."""

import json
import signal
from fractions import Fraction

import celery
import pytest
from psycopg.conninfo import conninfo_to_dict

import rota
from tests.integration.celery_apps.rig import Shop, outcome
from tests.integration.console.sites import check_page, serving
from tests.integration.programs import run_rota, until

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
DJANGO_TASKS = """
from celery import shared_task
from django.db import transaction
from rota.contrib.django import make_app
from shop import note

jobs = make_app()

@jobs.task
def native():
    note("native", "run")

@shared_task(bind=True)
def book(self, name):
    with transaction.atomic():
        if not self.request.retries:
            raise self.retry(countdown=0)
    note("book", name)
"""
VIEW = """
import django
django.setup()
from orders.tasks import *

with suppress(ValueError), transaction.atomic():
    book.delay("rolled back")
    raise ValueError
with transaction.atomic():
    book.delay("committed")
book.delay("outside")
native.enqueue()
"""


@pytest.mark.parametrize(("transactional", "installed"), [(False, False), (True, True)])
def test_a_django_project_sends_at_once_or_with_its_transaction(tmp_path, migrated_dsn, transactional, installed):
    database = {key.upper().replace("DB", ""): value for key, value in conninfo_to_dict(migrated_dsn).items()}
    (tmp_path / "settings.py").write_text(
        f"DATABASES = {{'default': {database | {'ENGINE': 'django.db.backends.postgresql'}}}}\n"
        f"INSTALLED_APPS = {['orders'] + ['rota.contrib.django'] * installed}\nSECRET_KEY = 'test'\n"
    )
    (tmp_path / "orders").mkdir()
    (tmp_path / "orders" / "__init__.py").touch()
    (tmp_path / "orders" / "tasks.py").write_text(DJANGO_TASKS)
    options = {"transactional": transactional}
    with Shop(tmp_path, migrated_dsn, "\napp.autodiscover_tasks()\n", broker_transport_options=options) as shop:
        shop.environ |= {"ROTA_DSN": "", "DJANGO_SETTINGS_MODULE": "settings", "ROTA_APP": "shop:app"}
        shop.python(VIEW)
        with shop.worker() as worker:
            until(lambda: not shop.sql("TABLE rota.open_jobs"), "the jobs")
        assert "not honoured" not in worker.err
        assert sorted(shop.events("book")) == ["committed", "outside"] + ["rolled back"] * (not transactional)
        assert shop.events("native") == ["run"]


SENTRY = """
import sentry_sdk

class Recorder(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            error = event["exception"]["values"][-1]
            note("sentry", [error["type"], error["mechanism"]["type"], event["transaction"]])

@signals.celeryd_init.connect
def start_sentry(**_):
    sentry_sdk.init("http://key@127.0.0.1:1/1", transport=Recorder)
"""


@pytest.mark.soak
def test_sentry_gets_a_failure_once_and_no_retry_or_expected_error(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, SENTRY) as shop, shop.worker() as worker:
        for end in ("fail", "expected", "ignore", "ok"):
            assert shop.ended(shop.s("early", "flaky", end).delay()).tries == 2
        worker.signal(signal.SIGTERM)
        assert (worker.status(), shop.events("sentry")) == (0, [["ValueError", "celery", "early"]])


TRACING = """
from opentelemetry import trace
from opentelemetry.instrumentation.celery import CeleryInstrumentor
from opentelemetry.sdk.trace import TracerProvider, export

class Recorder(export.SpanExporter):
    def export(self, spans):
        for span in spans:
            note(span.name, [span.context.span_id, span.parent and span.parent.span_id])

@signals.worker_process_init.connect
def start_tracing(**_):
    trace.set_tracer_provider(provider := TracerProvider())
    provider.add_span_processor(export.BatchSpanProcessor(Recorder()))
    CeleryInstrumentor().instrument()
"""


@pytest.mark.soak
def test_opentelemetry_links_a_run_to_its_sender(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, TRACING) as shop, shop.worker() as worker:
        shop.python("start_tracing(); echo.delay(1).get()")
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0
        ((sender, _),), ((_, parent),) = shop.events("apply_async/echo"), shop.events("run/echo")
        assert parent == sender


@pytest.mark.soak
async def test_the_console_neither_shows_nor_accepts_a_pickle(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn, accept_content=["json", "pickle"]) as shop, shop.worker():
        result = shop.s("show", Fraction(1, 3)).apply_async(serializer="pickle")
        assert outcome(result) == "((Fraction(1, 3),), {})"
        job, failed = shop.ended(result), shop.ended(shop.s("early", "fail").delay())
        async with serving(rota.App(dsn=migrated_dsn)) as site:
            client = await site.client("operator")
            shown = (await client.get(f"/api/jobs/{job.id}")).text
            assert "(hidden 1)" in shown and json.loads(job.payload["__sealed__"])["body"] not in shown
            for path, fields in (
                ("/api/jobs", {"kind": "show"}),
                (f"/api/jobs/{failed.id}/correct", {}),
                ("/api/schedules", {"kind": "show", "name": "daily", "cron": "@daily"}),
            ):
                for name in ("__sealed__", r"\u005f_sealed__"):
                    text = json.dumps(fields | {"payload": job.payload}).replace("__sealed__", name)
                    refusal = await client.post(path, content=text, headers={"content-type": "application/json"})
                    assert (refusal.status_code, "Only the application" in refusal.text) == (400, True), refusal.text
            fields = {"kind": "show", "payload": {"__sealed__": "(hidden 1)"}, "hidden_from": str(job.id)}
            copy = await client.post("/api/jobs", json=fields)
            assert copy.is_success, copy.text
            assert outcome(shop.app.AsyncResult(copy.json()["id"])) == "((Fraction(1, 3),), {})"


@pytest.mark.ci
def test_a_retry_names_the_chord_of_a_task(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn) as shop, shop.worker():
        part = shop.s("early", "fail")
        header = celery.chord([part, part.clone()], shop.s("early"), app=shop.app).delay().parent
        job = shop.ended(header.results[0])
    done = run_rota(["jobs", "retry", str(job.id)], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    assert f"Celery group {header.id}" in done.out


@pytest.mark.soak
async def test_the_console_finds_a_dead_letter_by_its_celery_id(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn) as shop, shop.worker():
        job = shop.ended(result := shop.s("early", "flaky", "fail", value={"order": 7}).delay())
    async with serving(rota.App(dsn=migrated_dsn)) as site:
        page = await site.page(f"/jobs/find?id={result.id}", "operator")
        await check_page(page, "celery-job")
        text = await page.locator("main").inner_text()
        assert page.url.endswith(str(job.id))
        assert all(part in text for part in ('"order": 7', "ConnectionError: down", "ValueError: no stock", result.id))
