"""The tasks that the guides declare behave as their pages say."""

import importlib.util
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from rota.testing import drain, in_memory
from tests.pages import ROOT, blocks_of


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Imports a program of a guide in an empty folder."""
    monkeypatch.chdir(tmp_path)

    def load(page, name):
        (text,) = (block.text for block in blocks_of(ROOT / f"docs/guide/{page}.md") if block.program == f"{name}.py")
        path = tmp_path / f"{name}.py"
        path.write_text(text)
        spec = importlib.util.spec_from_file_location(name, path)
        module = importlib.util.module_from_spec(spec)
        monkeypatch.setitem(sys.modules, name, module)
        spec.loader.exec_module(module)
        return module

    return load


@pytest.fixture
def failing_url(monkeypatch):
    """The URL of a local server that answers every request with status 501."""
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_task_runs_as_a_job_and_as_a_function(load):
    page = load("tasks", "exports")
    Path("invoices").mkdir()
    with in_memory(page.app) as queue:
        job = page.archive.enqueue(Path("invoices"), format="tar")
        queue.sync.drain()
        assert Path(page.app.sync.result(job)).samefile("invoices.tar")
    assert Path(page.archive(Path("invoices"))).samefile("invoices.zip")


def test_retries_back_off_until_the_job_fails(load, failing_url):
    page = load("retries", "webhooks")
    with in_memory(page.app) as queue:
        page.deliver.enqueue(failing_url, "")
        *retried, last = queue.sync.drain(for_s=3600)
    for run in (*retried, last):
        run.error.close()  # an HTTPError holds its connection
    assert [run.wait_s for run in retried] == pytest.approx([10, 20, 40], rel=0.1)
    assert last.state == "failed" and "501" in str(last.error)


def test_the_last_failure_runs_the_alert(load, capsys):
    page = load("retries", "billing")

    @page.app.middleware
    def decline(ctx):
        yield
        if ctx.job.task == "charge":
            raise ValueError("declined")

    with in_memory(page.app) as queue:
        job = page.charge.enqueue(7)
        queue.sync.drain(for_s=3600)
    assert capsys.readouterr().out.count(f"Job {job.id} failed: ValueError: declined") == 1


def test_the_timeout_of_a_job_stops_a_hung_program(load, tmp_path, monkeypatch):
    page = load("timeouts-and-cancellation", "reports")
    Path("pandoc").write_text("#!/bin/sh\nexec sleep 30\n")
    Path("pandoc").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with in_memory(page.app) as queue:
        page.build_report.using(timeout_s=0.2).enqueue("annual.md")
        (run,) = queue.sync.drain()
    assert (run.state, str(run.error)) == ("queued", "The job exceeded its timeout of 0.2 s")


def test_schedules_run_at_their_times(load, capsys):
    page = load("periodic-tasks", "schedules")
    with in_memory(page.app, schedules=True) as queue:
        # The clock starts at noon UTC in winter, so it is 03:00 in Berlin after 14 hours.
        assert [run.job.kind for run in queue.sync.drain(for_s=14 * 3600 - 1)] == ["clean_up"] * 2
        assert [run.job.kind for run in queue.sync.drain(for_s=2)] == ["report"]
    assert "the report for 2030-01-02" in capsys.readouterr().out


def test_a_rate_limit_delays_the_jobs_above_it(load):
    page = load("concurrency-and-rate-limits", "limited")
    with in_memory(page.app) as queue:
        page.app.sync.enqueue_many([page.send_sms.new(str(number), "Hello") for number in range(101)])
        assert len(queue.sync.drain(for_s=59)) == 100
        assert len(queue.sync.drain(for_s=30)) == 1


def test_middleware_carries_the_request_id_to_the_job(load):
    page = load("hooks", "hooks")

    @page.app.task
    def read_request_id():
        return page.request_id.get()

    with in_memory(page.app) as queue:
        token = page.request_id.set("request-7")
        read_request_id.enqueue()
        page.request_id.reset(token)
        assert [run.result for run in queue.sync.drain()] == ["request-7"]


def test_a_task_uses_the_client_of_a_lifespan_hook(load, failing_url):
    page = load("hooks", "links")
    with in_memory(page.app) as queue:
        page.check_link.enqueue(failing_url)
        assert [run.result for run in queue.sync.drain()] == [501]


async def test_a_job_finishes_in_the_transaction_of_its_write(load, migrated_dsn, psql, monkeypatch):
    monkeypatch.setenv("ROTA_DSN", migrated_dsn)
    psql(migrated_dsn, "CREATE TABLE ledger (amount integer)")
    page = load("delivery-guarantees", "ledger")
    async with page.app:
        job = await page.credit.aenqueue(100)
        await drain(page.app)
        assert await page.app.result(job, timeout_s=30) == "booked"
    assert psql(migrated_dsn, "SELECT amount FROM ledger") == "100"
