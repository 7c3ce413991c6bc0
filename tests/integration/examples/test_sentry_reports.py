"""The Sentry example, with the real SDK and a loopback server in place of Sentry's."""

import signal
from pathlib import Path

import pytest

import rota
from rota.io import sync_bridge
from tests.integration.collectors import sentry_server
from tests.integration.programs import ROTA, WAIT_S, running, until

pytestmark = pytest.mark.soak

EXAMPLE = Path(__file__).parents[3] / "examples" / "sentry_reports.py"
ERRORS = {"fetch_prices": "ConnectionError", "send_invoice": "ValueError", "render_report": "OSError"}
CAPTURES = """
import rota, sentry_sdk
from sentry_reports import app

@app.middleware
def own_scope(ctx):
    with sentry_sdk.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_tags({"job_id": str(ctx.id), "kind": ctx.job.kind, "try": ctx.job.tries})
        yield

@app.middleware
def capture(ctx):
    try:
        yield
    except (rota.Retry, rota.Snooze, rota.NotNow):
        raise
    except Exception:
        sentry_sdk.capture_exception()
        raise
"""
PLAIN_INIT = f"{CAPTURES}\nsentry_sdk.init()\n"
FORWARDS = """
import logging, sys
from sentry_reports import app

if "worker" in sys.argv:
    logging.basicConfig()
"""
"""A child process lacks this log handler, so it sends its records to the worker."""


@pytest.fixture
def sentry():
    with sentry_server() as server:
        yield server


@pytest.mark.parametrize(
    "source", [None, CAPTURES, PLAIN_INIT, FORWARDS], ids=["example", "captures", "plain init", "forwards"]
)
def test_each_failed_try_is_one_event_with_its_tags(tmp_path, migrated_dsn, sentry, source):
    sentry_dsn, events = sentry
    program = str(EXAMPLE) if source is None else "main:app"
    (tmp_path / "main.py").write_text(source or "")
    app = rota.App(dsn=migrated_dsn)
    jobs = {kind: app.sync.enqueue(kind).id for kind in ERRORS}
    environ = {
        "ROTA_DSN": migrated_dsn,
        "SENTRY_DSN": sentry_dsn,
        "PYTHONPATH": str(EXAMPLE.parent),
        "no_proxy": "127.0.0.1",
        "PYTHONWARNINGS": "ignore",
    }
    with running([*ROTA, "worker", "--alone", program], folder=tmp_path, environ=environ) as worker:
        for job in jobs.values():
            with pytest.raises(rota.JobFailed):
                app.sync.result(job, timeout_s=WAIT_S)
        sync_bridge.wait_for(app.stop())
        until(lambda: len(events) >= 6, "the events arrive")
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0
    assert worker.err.count("try failed") == 6
    found = [
        (
            *map(event["tags"].get, ("kind", "job_id")),
            int(event["tags"]["try"]),
            event["exception"]["values"][-1]["type"],
        )
        for event in events
    ]
    assert sorted(found) == sorted((kind, str(jobs[kind]), tries, ERRORS[kind]) for kind in ERRORS for tries in (1, 2))
