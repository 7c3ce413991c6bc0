"""Surrounds the enqueue of jobs with the enqueue middleware and, inside that, a producer span."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext

from msgspec import structs

from rota.io import tracing
from rota.queue.arguments.metadata import trace_context_of, with_trace_context
from rota.queue.declarations.registry import Registry
from rota.queue.job import NewJob
from rota.worker.completions.tracebacks import class_name
from rota.worker.io.hooks.enqueueing import Enqueueing, enqueueing
from rota.worker.io.hooks.registry import Hook


@contextmanager
def sending(middleware: Sequence[Hook], jobs: Sequence[NewJob], registry: Registry) -> Iterator[Enqueueing]:
    """Like `enqueueing`, and gives the jobs the span of the block and the current baggage, if tracing is in use."""
    tracer = tracing.tracer() if jobs else None
    # Read it first, because a middleware may start a span.
    caller = None if tracer is None else tracing.current()
    with (
        enqueueing(middleware, jobs, registry) if middleware else nullcontext(Enqueueing(list(jobs))) as current,
        nullcontext() if tracer is None else _in_span(tracer, current, caller),
    ):
        yield current


@contextmanager
def _in_span(tracer: tracing.Tracer, current: Enqueueing, caller: str | None) -> Iterator[None]:
    jobs, baggage = current.jobs, tracing.current_baggage()
    kinds, queues = {job.kind for job in jobs}, {job.conditions and job.conditions.queue for job in jobs}
    facts: dict[str, str | int] = {"messaging.batch.message_count": len(jobs)} if len(jobs) > 1 else {}
    if len(queues) == 1 and (queue := queues.pop()):
        facts["rota.queue"] = queue
    # A job that was built in another span stays in that trace, which may belong to another request.
    others = {trace_context_of(job.trace) for job in jobs} - {None, caller}
    span = tracer.begin_enqueue(kinds.pop() if len(kinds) == 1 else None, facts=facts, created_in=others)
    try:
        if context := span.trace:
            current.jobs = [_traced(job, context, baggage, others) for job in jobs]
        yield
        if len(jobs) == len(current.results) == 1:
            span.set("messaging.message.id", str(current.results[0].id))
    except Exception as error:
        span.fail(class_name(error), str(error))
        raise
    finally:
        span.leave()


def _traced(job: NewJob, context: str, baggage: str | None, others: set[str | None]) -> NewJob:
    if (own := trace_context_of(job.trace)) is not None and own in others:
        return structs.replace(job, _baggage=baggage) if own.split("-")[:2] == context.split("-")[:2] else job
    return structs.replace(job, trace=with_trace_context(job.trace, context), _baggage=baggage)
