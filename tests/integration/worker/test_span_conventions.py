"""The spans of tries have the attributes of OpenTelemetry's messaging conventions, and keep `tracestate`."""

import json
import sys

import pytest

from tests.integration.programs import run

pytestmark = pytest.mark.ci

PROGRAM = """
import asyncio, json
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
import rota

spans, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(spans))
trace.set_tracer_provider(provider)
app = rota.App()
HEADERS = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-01", "tracestate": "shop=a b,vendor=7"}

@app.job(isolation="process")
def child(ctx):
    return trace.get_current_span().get_span_context().trace_state.to_header()

@app.job(max_tries=1)
async def raises(ctx):
    raise ValueError("postgresql://app:hunter2@db")

@app.job(max_tries=1, isolation="process")
def child_raises(ctx):
    json.loads("")

@app.job()
async def gives_up(ctx):
    return rota.Fail("no stock")

async def main():
    async with app:
        caller = TraceContextTextMapPropagator().extract(HEADERS)
        with trace.get_tracer("shop").start_as_current_span("request", caller):
            first = await app.enqueue(child)
            await app.enqueue_many([app.new(one) for one in (raises, child_raises, gives_up)])
        spans.clear()
        worker = app.worker()
        running = asyncio.ensure_future(worker.run())
        in_child = await app.result(first.id, timeout_s=100)
        while len(spans.get_finished_spans()) < 4:
            await asyncio.sleep(0.02)
        worker.stop()
        await running
    print(json.dumps([in_child, {
        span.name: [span.context.trace_state.to_header(), span.status.description, dict(span.attributes)]
        for span in spans.get_finished_spans()
    }]))

if __name__ == "__main__":
    asyncio.run(main())
"""


def test_spans_have_messaging_attributes_error_types_and_the_tracestate(tmp_path, migrated_dsn):
    (tmp_path / "shop.py").write_text(PROGRAM)
    done = run([sys.executable, "shop.py"], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})
    assert done.status == 0, done.err
    in_child, spans = json.loads(done.out)
    assert {in_child, *(state for state, _, _ in spans.values())} == {"shop=a b,vendor=7"}
    assert {name: attributes.get("error.type") for name, (_, _, attributes) in spans.items()} == {
        "child run": None,
        "raises run": "ValueError",
        "child_raises run": "json.decoder.JSONDecodeError",
        "gives_up run": "failed",
    }
    for name, (_, _, attributes) in spans.items():
        assert attributes["messaging.operation.name"] == attributes["messaging.operation.type"] == "process"
        assert attributes["messaging.system"] == attributes["messaging.system.name"] == "rota"
        assert attributes["messaging.destination.name"] == name.removesuffix(" run")
    assert "app:…@db" in spans["raises run"][1]
