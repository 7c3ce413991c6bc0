"""OpenTelemetry tracing from an enqueue to the job's tries and steps, with W3C Trace Context and Baggage.

An enqueue stores the `traceparent` of its span, followed by a space and the `tracestate` if there is one. Each try
becomes a child of that span, with the attributes of the messaging conventions. Retries also get a link to it, so that
all tries of a job can be found together. Steps, and the jobs that a handler enqueues, belong to the span of its try.

Tracing is active only if the application has set up OpenTelemetry. Otherwise it costs one dict lookup.
"""

import importlib
import sys
import threading
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from contextvars import Context as Variables
from contextvars import Token
from types import ModuleType
from typing import Any, Final

lazy from rota.formats.redaction import redact_whole

API: Final = "opentelemetry.trace"
"""Code that runs for every job looks for this name in `sys.modules` before it calls anything here."""
TRACEPARENT: Final = "traceparent"
"""The header name in W3C Trace Context, which propagators use as the key."""
TRACESTATE: Final = "tracestate"
BAGGAGE: Final = "baggage"
BAGGAGE_CHARS_MAX: Final = 8192
"""The limit of W3C Baggage. The SDK would discard a longer header when the job runs."""
ERROR_MAX: Final = 500
"""How many characters of an error message a span keeps."""
EXPORT_S: Final = 0.5
"""How long to wait for the collector when spans or metrics are flushed."""
EXPORTER: Final = "rota-spans"
"""The name of the thread that flushes spans."""

Attributes = Mapping[str, str | int]
_SYSTEM: Final = {"messaging.system": "rota", "messaging.system.name": "rota"}
_TRACERS: Final[dict[int, Tracer]] = {}
"""By the identity of their provider. OpenTelemetry allows one for each process, but tests replace it."""


def current() -> str | None:
    """Returns the trace context of the current span, or None if there is none."""
    context = sys.modules.get("opentelemetry.context")
    if context is None or not context.get_current():
        return None
    return _injected(None)


def current_baggage() -> str | None:
    """Returns the current baggage as a header, or None if there is none or the application does not propagate it."""
    if not importlib.import_module("opentelemetry.baggage").get_all():
        return None
    carrier: dict[str, str] = {}
    with suppress(Exception):  # OTEL_PROPAGATORS may be invalid, or a value impossible to encode.
        if BAGGAGE in importlib.import_module("opentelemetry.propagate").get_global_textmap().fields:
            _baggage_propagator().inject(carrier)
    return f"{carrier.get(BAGGAGE, '')},"[: BAGGAGE_CHARS_MAX + 1].rpartition(",")[0] or None


def attach_trace(trace: str | None, variables: Variables, baggage: str | None = None) -> None:
    """Makes a span from another process the current span in a `contextvars.Context`, if tracing is in use."""
    context = sys.modules.get("opentelemetry.context")
    if context is not None and trace is not None:
        variables.run(context.attach, _with_baggage(_extracted(trace), baggage))


def export() -> None:
    """Flushes the spans that the SDK has buffered."""
    if (trace := sys.modules.get(API)) is not None:
        _flush(trace.get_tracer_provider(), thread_name=EXPORTER)


def export_metrics() -> None:
    """Exports the metrics ahead of their interval, for a process that ends without the SDK's exit hook."""
    if (metrics := sys.modules.get("opentelemetry.metrics")) is not None:
        _flush(metrics.get_meter_provider(), thread_name="rota-metrics")


def _flush(provider: Any, *, thread_name: str) -> None:
    flush: Callable[[], object] | None = getattr(provider, "force_flush", None)
    if flush is None or any(thread.name == thread_name for thread in threading.enumerate()):
        return
    # Use a thread, because the SDK ignores its own timeout argument.
    exporting = threading.Thread(target=flush, name=thread_name, daemon=True)
    exporting.start()
    exporting.join(EXPORT_S)


def tracer() -> Tracer | None:
    """Returns Rota's tracer, or None if the application has not set up OpenTelemetry yet."""
    trace = sys.modules.get(API)
    # Another thread may be in the middle of importing the module.
    if trace is None or not hasattr(trace, "get_tracer_provider"):
        return None
    provider = trace.get_tracer_provider()
    if isinstance(provider, trace.ProxyTracerProvider):
        return None
    # The tracer keeps its provider alive, so no other can get that ID.
    return _TRACERS.get(id(provider)) or _TRACERS.setdefault(id(provider), Tracer(trace, provider))


class Tracer:
    """Starts the spans of enqueues, tries and steps. The caller must end each.

    Args:
        trace: The module `opentelemetry.trace`.
        provider: The application's tracer provider.
    """

    def __init__(self, trace: ModuleType, provider: Any) -> None:
        self._provider = provider
        self._trace = trace
        self._tracer = provider.get_tracer("rota")

    def begin(self, kind: str, *, trace: str | None, tries: int, facts: Attributes, baggage: str | None = None) -> Span:
        """Starts the span of a try.

        Args:
            kind: The job's kind.
            trace: The trace context that was stored when the job was enqueued.
            tries: The number of this try.
            facts: Additional span attributes.
            baggage: The baggage that was stored with the job.
        """
        attributes = {
            **_SYSTEM,
            "messaging.destination.name": kind,
            "messaging.operation.name": "process",
            "messaging.operation.type": "process",
            "rota.tries": tries,
            **facts,
        }
        span = self._tracer.start_span(
            f"{kind} run",
            context=_with_baggage(_extracted(trace), baggage),
            kind=self._trace.SpanKind.CONSUMER,
            links=self._links([trace] if tries > 1 else []),
            attributes=attributes,
        )
        return Span(span, self._trace, baggage)

    def begin_enqueue(self, kind: str | None, *, facts: Attributes, created_in: Iterable[str | None]) -> Span:
        """Starts the span of an enqueue, and makes it the current one.

        Args:
            kind: The kind of the jobs, or None if they have several.
            facts: Additional span attributes.
            created_in: The trace contexts of those jobs that were built in other spans.
        """
        attributes = {**_SYSTEM, "messaging.operation.name": "enqueue", "messaging.operation.type": "send", **facts}
        if kind is not None:
            attributes["messaging.destination.name"] = kind
        span = self._tracer.start_span(
            "enqueue" if kind is None else f"{kind} enqueue",
            kind=self._trace.SpanKind.PRODUCER,
            links=self._links(created_in),
            attributes=attributes,
        )
        return Span(span, self._trace).enter()

    def begin_step(self, kind: str, name: str, *, tries: int) -> Span:
        """Starts the span of a step's try, and makes it the current one."""
        # A step's name often holds an ID, and backends expect few distinct span names.
        span = self._tracer.start_span(f"{kind} step", attributes={"rota.step": name, "rota.tries": tries})
        return Span(span, self._trace).enter()

    def _links(self, traces: Iterable[str | None]) -> list[Any]:
        contexts = (self._trace.get_current_span(_extracted(trace)).get_span_context() for trace in traces)
        return [self._trace.Link(context) for context in contexts if context.is_valid]


class Span:
    """The span of an enqueue, a try or a step.

    Attributes:
        error_type: The class of the exception that ended the try, if any.
    """

    def __init__(self, span: Any, trace: ModuleType, baggage: str | None = None) -> None:
        self.error_type: str | None = None
        self._span = span
        self._trace = trace
        self._baggage = baggage
        self._context = sys.modules["opentelemetry.context"]
        self._token: Token[Any] | None = None

    @property
    def trace(self) -> str:
        """The trace context of this span, for passing to another process."""
        return _injected(self._trace.set_span_in_context(self._span)) or ""

    def make_current(self, variables: Variables) -> None:
        """Makes this the current span in a `contextvars.Context`."""
        variables.run(self._context.attach, _with_baggage(self._trace.set_span_in_context(self._span), self._baggage))

    def enter(self) -> Span:
        """Makes this the current span until `leave`."""
        self._token = self._context.attach(self._trace.set_span_in_context(self._span))
        return self

    def leave(self) -> None:
        """Ends a span that was entered."""
        # The garbage collector closes a stopped handler in another context.
        if not isinstance(sys.exception(), GeneratorExit):
            self._context.detach(self._token)
        self._span.end()

    def set(self, name: str, value: str) -> None:
        """Sets an attribute."""
        self._span.set_attribute(name, value)

    def fail(self, error_type: str, error: str) -> None:
        """Gives the span the status of an error."""
        self._span.set_attribute("error.type", error_type)
        self._span.set_status(self._trace.StatusCode.ERROR, redact_whole(error)[:ERROR_MAX])

    def add_exception(self, error_class: str, error: str, traceback: str) -> None:
        """Adds an exception event. Unlike `record_exception`, it takes the stored texts, which have no secrets."""
        details = {"type": error_class, "message": redact_whole(error)[:ERROR_MAX], "stacktrace": traceback}
        self._span.add_event("exception", {f"exception.{name}": value for name, value in details.items()})

    def end(self, outcome: str, *, error: str | None) -> None:
        """Ends the span of a try.

        Args:
            outcome: How the try ended.
            error: The error message, if it failed.
        """
        self.set("rota.outcome", str(outcome))
        if error is not None:
            self.fail(self.error_type or str(outcome), error)
        self._span.end()


def _injected(context: Any) -> str | None:
    carrier: dict[str, str] = {}
    _propagator().inject(carrier, context)
    return " ".join(carrier[key] for key in (TRACEPARENT, TRACESTATE) if carrier.get(key)) or None


def _extracted(trace: str | None) -> Any:
    # A second line holds the job's metadata.
    values = (trace or "").partition("\n")[0].split(maxsplit=1)
    return _propagator().extract(dict(zip((TRACEPARENT, TRACESTATE), values, strict=False)))


def _with_baggage(context: Any, baggage: str | None) -> Any:
    return context if baggage is None else _baggage_propagator().extract({BAGGAGE: baggage}, context)


def _propagator() -> Any:
    # This is reached only if the application has imported OpenTelemetry.
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator  # noqa: PLC0415

    return TraceContextTextMapPropagator()


def _baggage_propagator() -> Any:
    return importlib.import_module("opentelemetry.baggage.propagation").W3CBaggagePropagator()
