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
        entries.append(await _repeat(wrapped, handler, alone, result))
    return entries


async def _repeat(wrapped: _Wrapped, handler: Handler, context: ChunkContext, result: list[Any] | None) -> Any:
    """Returns the entry that the middleware makes of one job's result. An exception affects only that job."""
    has_yielded = False

    def call(*_args: Any) -> Any:
        nonlocal has_yielded
        has_yielded = True
        return result

    async def call_async(*_args: Any) -> Any:
        return call()

    token = CURRENT.set(context)
    try:
        value = await wrapped(replace(handler, call=call_async if handler.is_async else call), context, context.payload)
        entry = entries_of(value, 1)[0]
    except Exception as error:
        entry = error
    finally:
        CURRENT.reset(token)
    # The guards have let the call pass. It is too late for one of them to keep the job from running.
    return entry if has_yielded else entries_of(result, 1)[0]
