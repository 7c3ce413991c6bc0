"""Trace propagation from an enqueue to its runs, in every isolation and across retries."""

import json
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.integration.programs import clean_environment, running, until

pytestmark = pytest.mark.soak

PROGRAM = """
import asyncio
import json
import sys

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import rota
from rota.queue.job import JobFilter

spans = InMemorySpanExporter()
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(spans))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("shop")
app = rota.App()
ENDED = JobFilter(states=(rota.State.DONE, rota.State.FAILED))


def here():
    context = trace.get_current_span().get_span_context()
    return [f"{context.trace_id:032x}", f"{context.span_id:016x}"]


@app.job(retry=rota.Fixed(0))
async def coroutine(ctx):
    if ctx.job.tries == 1:
        raise ValueError("once more")
    await ctx.enqueue(follow_up)
    return here()


@app.job()
def follow_up(ctx):
    return here()


@app.job(isolation="process")
def child(ctx):
    return here()


async def main():
    async with app:
        with tracer.start_as_current_span("request") as request:
            await app.enqueue(coroutine)
            await app.enqueue_many([app.new(child)])
        await app.enqueue("coroutine", max_tries=1, priority=-1)
        worker = app.worker()
        running = asyncio.ensure_future(worker.run())
        store = await app._store()
        async with asyncio.timeout(60):
            while len(ended := await store.page(ENDED, limit=9)) < 4:
                await asyncio.sleep(0.02)
        worker.stop()
        await running
        results = {}
        for row in ended:
            (whole,) = await store.show(row.id)
            results[whole.kind + (" failed" if whole.state == "failed" else "")] = json.loads(whole.result or "null")
    finished = [json.loads(span.to_json()) for span in spans.get_finished_spans()]
    print(json.dumps({"results": results, "spans": finished}))


if __name__ == "__main__":
    asyncio.run(main())
"""


def hexed(text: str) -> str:
    return text.removeprefix("0x")


def test_each_try_is_a_span_of_its_enqueues_trace(tmp_path: Path, migrated_dsn: str) -> None:
    (tmp_path / "shop.py").write_text(PROGRAM)
    done = subprocess.run(
        [sys.executable, "shop.py"],
        cwd=tmp_path,
        env=clean_environment({"ROTA_DSN": migrated_dsn}),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    output = json.loads(done.stdout)
    enqueues = {span["context"]["span_id"]: span for span in output["spans"] if span["kind"] == "SpanKind.PRODUCER"}
    spans: list[dict[str, Any]] = [span for span in output["spans"] if span not in enqueues.values()]

    def caller_of(run: dict[str, Any]) -> str | None:
        return enqueues[run["parent_id"]]["parent_id"]

    (request,) = [span for span in spans if span["name"] == "request"]
    trace, top = hexed(request["context"]["trace_id"]), request["context"]["span_id"]

    runs = [span for span in spans if hexed(span["context"]["trace_id"]) == trace and span is not request]
    by_name = {(span["name"], span["attributes"]["rota.tries"]): span for span in runs}
    assert set(by_name) == {("coroutine run", 1), ("coroutine run", 2), ("child run", 1), ("follow_up run", 1)}
    first, second = by_name["coroutine run", 1], by_name["coroutine run", 2]
    assert caller_of(first) == caller_of(second) == caller_of(by_name["child run", 1]) == top
    assert first["links"] == [] and [link["context"]["span_id"] for link in second["links"]] == [first["parent_id"]]
    assert first["status"]["status_code"] == "ERROR" and "once more" in first["status"]["description"]
    assert second["attributes"]["rota.outcome"] == "done" and second["status"]["status_code"] == "UNSET"
    assert second["kind"] == "SpanKind.CONSUMER"

    def ids_of(name: str, tries: int) -> list[str]:
        context = by_name[name, tries]["context"]
        return [hexed(context["trace_id"]), hexed(context["span_id"])]

    results = output["results"]
    assert results["coroutine"] == ids_of("coroutine run", 2), "a coroutine runs in its try's span"
    assert results["follow_up"] == ids_of("follow_up run", 1), "so does a thread"
    assert results["child"] == ids_of("child run", 1), "so does a child process, where the program traces"
    assert caller_of(by_name["follow_up run", 1]) == second["context"]["span_id"], "a follow-up is its child"

    (alone,) = [span for span in spans if hexed(span["context"]["trace_id"]) != trace]
    assert alone["name"] == "coroutine run" and caller_of(alone) is None and "coroutine failed" in results


def test_a_program_that_does_not_trace_never_loads_opentelemetry() -> None:
    script = (
        "import asyncio, sys, rota\n"
        "app = rota.App(dsn='postgresql://127.0.0.1:1/none')\n"
        "app.job('a')(lambda ctx: 1)\n"
        "assert app.new('a').trace is None and app.worker() is not None\n"
        "assert not [name for name in sys.modules if name.startswith('opentelemetry')]\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], env=clean_environment(), capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr


DEPLOYED = """
import sys
import threading

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter

import rota


class NeverAnswers(SpanExporter):
    def export(self, spans):
        sys.stderr.write("".join(f"exported {span.name}\\n" for span in spans))
        threading.Event().wait()


provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(NeverAnswers(), schedule_delay_millis=3_600_000))
trace.set_tracer_provider(provider)
app = rota.App()


@app.job(isolation="process", limit=1)
def child(ctx):
    with trace.get_tracer("shop").start_as_current_span("step"):
        print("printed in the child", end=";")
    return sum(thread.name == "rota-spans" for thread in threading.enumerate())
"""


def test_shutdown_flushes_output_and_spans_without_waiting_for_the_collector(tmp_path, migrated_dsn, psql) -> None:
    """Workers and their children exit without running the hooks with which Python and the SDK normally flush."""
    (tmp_path / "shop.py").write_text(DEPLOYED)
    psql(migrated_dsn, "SELECT rota.enqueue('child', '{}') FROM generate_series(1, 3)")
    argv = [sys.executable, "-m", "rota.cli.main", "worker", "shop:app", "--alone"]
    with running(argv, folder=tmp_path, environ={"ROTA_DSN": migrated_dsn, "PYTHONUNBUFFERED": ""}) as worker:
        until(lambda: psql(migrated_dsn, "SELECT count(*) FROM rota.open_jobs") == "0", "the jobs are done")
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0
    assert worker.out == "printed in the child;" * 3
    assert re.findall("exported (.*)", worker.err) == ["step", *["child run"] * 3]
    assert psql(migrated_dsn, "SELECT max(result::integer) FROM rota.jobs") == "1", "threads that export pile up"
