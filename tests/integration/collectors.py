"""Loopback servers that receive what the SDKs of Sentry and OpenTelemetry send."""

import gzip
import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace


@contextmanager
def _server(receive):
    class Ingest(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if self.headers["Content-Encoding"] == "br":
                import brotli

                body = brotli.decompress(body)
            elif self.headers["Content-Encoding"] == "gzip":
                body = gzip.decompress(body)
            receive(self.path, body)
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_): ...

    class Server(ThreadingHTTPServer):
        request_queue_size = 100

    with Server(("127.0.0.1", 0), Ingest) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def sentry_server():
    """Provides a DSN, and the list of the events that were sent to it."""
    events = []

    def receive(_path, body):
        _, header, item, *_ = body.splitlines()
        if json.loads(header)["type"] == "event":
            events.append(json.loads(item))

    with _server(receive) as address:
        yield f"http://key@{address}/1", events


def attributes(message):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in message.attributes}


@contextmanager
def otlp_server():
    """Provides `environ` for the SDK, the `spans`, and in `counters` each one's value by name and process."""
    from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
    from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

    spans, counters = [], {}

    def receive(path, body):
        if path == "/v1/traces":
            for process in ExportTraceServiceRequest.FromString(body).resource_spans:
                spans.extend(span for scope in process.scope_spans for span in scope.spans)
        elif path == "/v1/metrics":
            for process in ExportMetricsServiceRequest.FromString(body).resource_metrics:
                for metric in (metric for scope in process.scope_metrics for metric in scope.metrics):
                    instance = attributes(process.resource)["service.instance.id"]
                    counters.setdefault(metric.name, {})[instance] = sum(one.as_int for one in metric.sum.data_points)

    with _server(receive) as address:
        environ = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{address}",
            "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
            "OTEL_LOGS_EXPORTER": "none",
            "OTEL_METRIC_EXPORT_INTERVAL": "3600000",
            "no_proxy": "127.0.0.1",
            "OTEL_PYTHON_DISABLED_INSTRUMENTATIONS": "celery",
            "PYTHONWARNINGS": "ignore",
        }
        yield SimpleNamespace(environ=environ, spans=spans, counters=counters)
