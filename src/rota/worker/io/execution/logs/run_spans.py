"""Describes a run and its completion in the span of its try."""

from rota.io.tracing import Span, Tracer
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, Finish, Outcome
from rota.worker.completions.transitions import Write


def begin_span(tracer: Tracer, job: ClaimedJob, kind: KindSettings) -> Span:
    """Starts the span of a run."""
    queue = job._queue or kind.queue
    facts: dict[str, str | int] = {
        "messaging.message.id": str(job.id),
        "messaging.consumer.group.name": queue,
        "rota.queue": queue,
        "rota.epoch": job.lease.epoch,
    }
    return tracer.begin(job.kind, trace=job.trace, tries=job.tries, facts=facts, baggage=job._baggage)


def end_span(span: Span, write: Write | None) -> None:
    """Ends the span of a run. `write` is None if the lease was lost."""
    if isinstance(write, Finish):
        error = (write.error or "") if write.outcome in (Outcome.FAILED, Outcome.RETRY) else None
        if error is not None and write.failure is not None and write.failure.traceback:
            span.add_exception(write.failure.error_class or "", error, write.failure.traceback)
        span.end(write.outcome, error=error)
    elif write is None:
        span.end("lost", error="The lease was lost")
    elif write.waits_for:
        span.error_type = None if write.failure is None else write.failure.error_class
        span.end("suspended", error=write.reason)
    else:
        span.end("returned", error=None)
