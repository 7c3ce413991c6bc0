"""Spans, baggage and metrics reach a collector, however the application sets up OpenTelemetry."""

import json
import signal
import sys
from collections import Counter
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from tests.integration.collectors import attributes, otlp_server
from tests.integration.programs import ROTA, run, running, until

pytestmark = pytest.mark.ci

AGENT = Path(sys.executable).with_name("opentelemetry-instrument")
PRODUCER, CONSUMER, ERROR = 4, 5, 2
TASKS = """
import time
from opentelemetry import baggage, context, metrics, trace
from opentelemetry.instrumentation.auto_instrumentation import initialize
import rota

app = APP
tracer, orders = trace.get_tracer("shop"), metrics.get_meter("shop").create_counter("orders")

def work():
    with tracer.start_as_current_span("work"):
        orders.add(1)
    return baggage.get_baggage("customer")

@app.task(name="coroutine")
async def coroutine():
    return work()

@app.task(name="thread")
def thread():
    return work()

@app.task(name="child", isolation="process", limit=1)
def child():
    return work()
"""
LIFESPAN = """
@app.lifespan
def start():
    initialize()
    yield
"""
MANAGE = "import sys\nfrom django.core.management import execute_from_command_line as main\nmain(sys.argv)\n"
DJANGO = [AGENT, sys.executable, "manage.py", "rota", "worker"]


@pytest.fixture
def collector(migrated_dsn):
    with otlp_server() as server:
        server.environ["ROTA_DSN"] = migrated_dsn
        yield server


@pytest.fixture
def drain(tmp_path, migrated_dsn, psql, collector):
    def drain(argv, environ=None):
        with running(argv, folder=tmp_path, environ=collector.environ | (environ or {})) as worker:
            until(lambda: psql(migrated_dsn, "SELECT count(*) FROM rota.open_jobs") == "0", "the jobs end")
            worker.signal(signal.SIGTERM)
            assert worker.status() == 0, worker.err
        assert "Failed to detach" not in worker.err

    return drain


@pytest.mark.soak
@pytest.mark.parametrize(
    ("argv", "setup", "environ"),
    [
        pytest.param(DJANGO, "", {}, id="agent"),
        pytest.param(DJANGO, "", {"ROTA_FORK": "false"}, id="agent without forks"),
        pytest.param([*ROTA, "worker", "shop:app"], LIFESPAN, {}, id="lifespan"),
        pytest.param([*ROTA, "worker", "shop:app"], "initialize()", {"ROTA_MAX_JOBS_PER_CHILD": "1"}, id="recycled"),
    ],
)
def test_all_spans_and_metrics_are_exported(tmp_path, migrated_dsn, psql, collector, drain, *, argv, setup, environ):
    if argv is DJANGO:
        database = {key.upper().replace("DB", ""): value for key, value in conninfo_to_dict(migrated_dsn).items()}
        (tmp_path / "manage.py").write_text(MANAGE)
        (tmp_path / "settings.py").write_text(
            f"DATABASES = {{'default': {database | {'ENGINE': 'django.db.backends.postgresql'}}}}\n"
            "INSTALLED_APPS = ['rota.contrib.django']\nSECRET_KEY = 'test'\n"
        )
        source = "from rota.contrib.django import make_app\n" + TASKS.replace("APP", "make_app()")
        environ = {**environ, "ROTA_DSN": "", "DJANGO_SETTINGS_MODULE": "settings", "ROTA_APP": "shop:app"}
    else:
        source = TASKS.replace("APP", "rota.App()")
    (tmp_path / "shop.py").write_text(source + setup)
    psql(migrated_dsn, "SELECT rota.enqueue(kind, '{}') FROM unnest('{coroutine,thread,child,child}'::text[]) AS kind")
    drain(argv, environ)
    names = {span.span_id: span.name for span in collector.spans}
    assert Counter((span.name, names.get(span.parent_span_id)) for span in collector.spans) == {
        ("coroutine run", None): 1,
        ("thread run", None): 1,
        ("child run", None): 2,
        ("work", "coroutine run"): 1,
        ("work", "thread run"): 1,
        ("work", "child run"): 2,
    }
    assert sum(collector.counters["orders"].values()) == 4


WORKFLOW = """
initialize()

@app.task
def sorry(failure: rota.JobFailure):
    return work()

@app.task(max_tries=1, on_failure=sorry, isolation="process")
def broken():
    raise ValueError("postgresql://app:hunter" + "2@db")

@app.job
def summary(ctx, payload: dict):
    return work()

def flaky():
    if rota.current().current_step.tries == 1:
        raise ConnectionError("down")
    return work()

@app.task(retry=rota.Fixed(0))
async def workflow():
    ctx = rota.current()
    await ctx.join("joined", [await ctx.spawn("part", child.new())])
    await ctx.enqueue(thread.new())
    return await ctx.step("charge", flaky)

@app.task
async def own_commit():
    ctx = rota.current()
    async with ctx.connection() as conn, conn.transaction():
        await ctx.finish_with(conn, result=work())

if __name__ == "__main__":
    with tracer.start_as_current_span("other request"):
        early = thread.using(tenant="other").new()
    context.attach(baggage.set_baggage("customer", "Zoë, a=b"))
    with tracer.start_as_current_span("request"):
        workflow.enqueue()
        own_commit.enqueue()
        broken.using(queue="mail", dedupe=rota.open_key("one")).enqueue()
        app.sync.enqueue_many([coroutine.new() for _ in range(100)])
        app.sync.enqueue_batch([early, child.new()], then=app.new(summary, {}))
"""


def test_a_trace_and_its_baggage_follow_every_way_to_enqueue(tmp_path, migrated_dsn, psql, collector, drain):
    (tmp_path / "shop.py").write_text(TASKS.replace("APP", "rota.App()") + WORKFLOW)
    done = run([sys.executable, "shop.py"], folder=tmp_path, environ=collector.environ)
    assert done.status == 0, done.err
    drain([*ROTA, "worker", "--alone", "--role", "all", "shop:app"])
    results = "SELECT json_agg(DISTINCT jsonb_build_array(tenant, result)) FROM rota.jobs WHERE state = 'done'"
    assert json.loads(psql(migrated_dsn, results)) == [[None, "Zoë, a=b"], ["other", None]]

    by_id = {span.span_id: span for span in collector.spans}

    def path(span):
        return f"{path(by_id[span.parent_span_id])} > {span.name}" if span.parent_span_id else span.name

    def named(name):
        return [span for span in collector.spans if span.name == name]

    assert set(map(path, named("work"))) == {
        "other request > thread run > work",
        "request > broken enqueue > sorry run > work",
        "request > coroutine enqueue > coroutine run > work",
        "request > enqueue > child run > work",
        "request > enqueue > summary run > work",
        "request > own_commit enqueue > own_commit run > work",
        "request > workflow enqueue > workflow run > child enqueue > child run > work",
        "request > workflow enqueue > workflow run > thread enqueue > thread run > work",
        "request > workflow enqueue > workflow run > workflow step > work",
    }
    (sent,), (broken,), (batch,), (own,) = map(named, ("broken enqueue", "broken run", "enqueue", "own_commit run"))
    assert (sent.kind, broken.kind) == (PRODUCER, CONSUMER)
    assert attributes(sent)["messaging.message.id"] == attributes(broken)["messaging.message.id"]
    assert [attributes(span)["rota.queue"] for span in (sent, broken, own)] == ["mail", "mail", "default"]
    assert attributes(own)["rota.outcome"] == "done"
    assert attributes(batch)["messaging.batch.message_count"] == 3
    assert [by_id[link.span_id].name for link in batch.links] == ["other request"]
    (exception,) = map(attributes, broken.events)
    assert exception["exception.type"] == "ValueError" and "in broken" in exception["exception.stacktrace"]
    assert "hunter2" not in str(broken)
    assert [(attributes(span), span.status.code, len(span.events)) for span in named("workflow step")] == [
        ({"rota.step": "charge", "rota.tries": 1, "error.type": "ConnectionError"}, ERROR, 1),
        ({"rota.step": "charge", "rota.tries": 2}, 0, 0),
    ]


def test_a_child_that_times_out_exports_its_metrics(tmp_path, migrated_dsn, psql, collector, drain):
    slow = "initialize()\n@app.task(timeout_s=1, max_tries=1)\ndef slow():\n    orders.add(7)\n    time.sleep(600)\n"
    (tmp_path / "shop.py").write_text(TASKS.replace("APP", "rota.App()") + slow)
    psql(migrated_dsn, "SELECT rota.enqueue('slow', '{}')")
    drain([*ROTA, "worker", "--alone", "shop:app"])
    assert list(collector.counters["orders"].values()) == [7]
