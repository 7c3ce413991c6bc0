"""Runs the middleware of a chunk task, so that code after `yield` sees each job without a second call of the task.

Once the task has returned, a read of a value on which the jobs differ gets that of the first job. Raising there would
roll back a middleware's transaction, or else repeat the task's writes. The middleware then runs again for each other
job, and its `yield` returns that job's entry.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from rota.worker.chunks.call_job import call_job
from rota.worker.chunks.entries import entries_of
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.ctx.chunk_context import ChunkContext
from rota.worker.io.execution.current import CURRENT

type _Wrapped = Callable[[Handler, ChunkContext, Any], Awaitable[Any]]
"""Calls a handler inside the middleware."""


async def call_chunk(wrapped: _Wrapped, handler: Handler, context: ChunkContext, payloads: Sequence[Any]) -> Any:
    """Calls a chunk task inside the middleware, and returns its result."""
    reads, jobs = context._reads, context.job._chunk or ()
    results: list[list[Any] | None] = []

    def note(returned: Any) -> Any:
        # An invalid result fails the call later, unless a middleware replaces it.
        with suppress(Exception):
            results.extend(None if returned is None else [entry] for entry in entries_of(returned, len(jobs)))
            reads.has_returned = True
        return returned

    def call(*args: Any) -> Any:
        return note(handler.call(*args))

    async def call_async(*args: Any) -> Any:
        return note(await handler.call(*args))

    try:
        value = await wrapped(replace(handler, call=call_async if handler.is_async else call), context, payloads)
    finally:
        reads.has_returned = False
    if not reads.saw_only_first or reads.regroup is not None:
        return value
    entries = [entries_of(value, len(jobs))[0]]
    for job, payload, result in zip(jobs[1:], payloads[1:], results[1:], strict=True):
        alone = ChunkContext(call_job([job], handler.kind), [payload], context._host)
        entries.append(await _entry_of(wrapped, _returning(result, handler), alone))
    return entries


def _returning(result: Any, handler: Handler) -> Handler:
    """Returns a handler that only returns this result."""

    async def call_async(*_args: Any) -> Any:
        return result

    return replace(handler, call=call_async if handler.is_async else lambda *_args: result)


async def _entry_of(wrapped: _Wrapped, handler: Handler, context: ChunkContext) -> Any:
    """Returns what the middleware makes of one job's result. An exception affects only that job."""
    token = CURRENT.set(context)
    try:
        return entries_of(await wrapped(handler, context, context.payload), 1)[0]
    except Exception as error:
        return error
    finally:
        CURRENT.reset(token)
