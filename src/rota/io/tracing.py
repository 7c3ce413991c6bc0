"""Traces from an enqueue to its runs, by W3C trace context, where the program has set up OpenTelemetry; else nothing.

An enqueue keeps the `traceparent` of the span that it stands in, followed by a space and the `tracestate` if there is
one. Each try of the job becomes a span of that trace, with the attributes of the messaging conventions: a
child of the enqueue's, and from the second try on with a link to it, so that the tries of one job are found side by
side. What a handler enqueues stands in its try's span again.

A program that never imported OpenTelemetry pays one look into a dict for it.
"""

import sys
import threading
from contextvars import Context as Variables
from types import ModuleType
from typing import Any, Final

from rota.io.logs.redaction import redact_whole

TRACEPARENT: Final = "traceparent"
"""The name that W3C Trace Context gives the header, and propagators the key."""
TRACESTATE: Final = "tracestate"
ERROR_MAX: Final = 500
"""Characters of an error that a span keeps."""
EXPORT_S: Final = 0.5
"""How long a collector is waited for."""
EXPORTER: Final = "rota-spans"
"""The name of the thread that asks it."""


def current() -> str | None:
    """The trace context of the span that the caller stands in; None without one."""
    context = sys.modules.get("opentelemetry.context")
    if context is None or not context.get_current():
        return None
    return _injected(None)


def error_type(error: BaseException) -> str:
    """Returns the `error.type` of an exception: its class, with the module unless it is built in."""
    kind = type(error)
    module = "__main__" if kind.__module__ == "__rota_child__" else kind.__module__
    return kind.__qualname__ if module == "builtins" else f"{module}.{kind.__qualname__}"


def stand_in(trace: str | None, variables: Variables) -> None:
    """Puts a span of another process around what runs with these variables, if this program traces at all."""
    context = sys.modules.get("opentelemetry.context")
    if context is not None and trace is not None:
        variables.run(context.attach, _extracted(trace))


def export() -> None:
    """Has the program's SDK send the spans that it keeps back, unless the last such call is still under way."""
    trace = sys.modules.get("opentelemetry.trace")
    flush = None if trace is None else getattr(trace.get_tracer_provider(), "force_flush", None)
    if flush is None or any(thread.name == EXPORTER for thread in threading.enumerate()):
        return
    # In a thread: the SDK does not keep the time limit that it takes.
    exporting = threading.Thread(target=flush, name=EXPORTER, daemon=True)
    exporting.start()
    exporting.join(EXPORT_S)


def tracer() -> "Tracer | None":
    """What makes the spans of runs; None if this program has not set up OpenTelemetry."""
    trace = sys.modules.get("opentelemetry.trace")
    if trace is None or isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider):
        return None
    return Tracer(trace)


class Tracer:
    """Makes a span for each try.

    Args:
        trace: the module `opentelemetry.trace`.
    """

    def __init__(self, trace: ModuleType) -> None:
        self._trace = trace
        self._tracer = trace.get_tracer("rota")

    def begin(self, kind: str, *, trace: str | None, tries: int, facts: dict[str, str | int]) -> "RunSpan":
        """Begins the span of a try.

        Args:
            kind: the job's.
            trace: what its enqueue kept.
            tries: which try it is.
            facts: attributes.

        Returns: the span; its caller ends it.
        """
        parent = _extracted(trace)
        enqueued = self._trace.get_current_span(parent).get_span_context()
        links = [self._trace.Link(enqueued)] if tries > 1 and enqueued.is_valid else []
        attributes = {
            "messaging.system": "rota", "messaging.system.name": "rota", "messaging.destination.name": kind,
            "messaging.operation.name": "process", "messaging.operation.type": "process",
            "rota.tries": tries, **facts,
        }  # fmt: skip
        span = self._tracer.start_span(
            f"{kind} run", context=parent, kind=self._trace.SpanKind.CONSUMER, links=links, attributes=attributes
        )
        return RunSpan(span, self._trace)


class RunSpan:
    """The span of one try.

    Attributes:
        error_type: the class of the exception that has ended the try, if one has.
    """

    def __init__(self, span: Any, trace: ModuleType) -> None:
        self.error_type: str | None = None
        self._span = span
        self._trace = trace

    @property
    def trace(self) -> str:
        """Names this span to another process."""
        return _injected(self._trace.set_span_in_context(self._span)) or ""

    def around(self, variables: Variables) -> None:
        """Makes it the current span of what runs with these variables."""
        context = sys.modules["opentelemetry.context"]
        variables.run(context.attach, self._trace.set_span_in_context(self._span))

    def end(self, outcome: str, *, error: str | None) -> None:
        """Ends the span.

        Args:
            outcome: how the try ended.
            error: what went wrong, if anything did.
        """
        self._span.set_attribute("rota.outcome", str(outcome))
        if error is not None:
            self._span.set_attribute("error.type", self.error_type or str(outcome))
            self._span.set_status(self._trace.StatusCode.ERROR, redact_whole(error)[:ERROR_MAX])
        self._span.end()


def _injected(context: Any) -> str | None:
    carrier: dict[str, str] = {}
    _propagator().inject(carrier, context)
    return " ".join(carrier[key] for key in (TRACEPARENT, TRACESTATE) if carrier.get(key)) or None


def _extracted(trace: str | None) -> Any:
    values = (trace or "").split(maxsplit=1)
    return _propagator().extract(dict(zip((TRACEPARENT, TRACESTATE), values, strict=False)))


def _propagator() -> Any:
    # Only a program that has imported OpenTelemetry comes here.
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator  # noqa: PLC0415

    return TraceContextTextMapPropagator()
