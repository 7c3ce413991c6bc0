"""Makes the requests of `rota.queue.recorded_calls` on any backend, and records them on a connection."""

from collections.abc import Sequence
from contextlib import AsyncExitStack, ExitStack, suppress
from typing import Any

from msgspec import structs

from rota.errors import EnqueueError
from rota.queue.client.io import adapters
from rota.queue.client.io.transactions import atomic, atomic_sync
from rota.queue.io.statements import queue_sql
from rota.queue.recorded_calls import (
    Emit,
    RecordedCall,
    Reply,
    Request,
    Send,
    decode_reply,
    different_call,
    encode_reply,
)


async def perform(backend: Any, request: Request, *, conn: Any) -> Reply:
    """Makes a request with the methods of a `Backend`."""
    if isinstance(request, Emit):
        return await request.make(conn)
    if isinstance(request, Send):
        return Reply(was_sent=await getattr(backend, request.method)(request.job_id, *request.args, conn=conn))
    if request.method == "enqueue_batch":
        batch = await backend.enqueue_batch(request.jobs, then=request.then, conn=conn)
        return Reply(batch.jobs, batch.id)
    if request.method == "enqueue":
        return Reply([await backend.enqueue(request.jobs[0], conn=conn)])
    return Reply(await backend.enqueue_many(request.jobs, conn=conn))


def perform_sync(backend: Any, request: Request, *, conn: Any) -> Reply:
    """The synchronous version of `perform`."""
    if isinstance(request, Emit):
        assert request.make_sync is not None, "only a synchronous call is made synchronously"
        return request.make_sync(conn)
    if isinstance(request, Send):
        return Reply(was_sent=getattr(backend, f"{request.method}_sync")(request.job_id, *request.args, conn=conn))
    if request.method == "enqueue_batch":
        batch = backend.enqueue_batch_sync(request.jobs, then=request.then, conn=conn)
        return Reply(batch.jobs, batch.id)
    if request.method == "enqueue":
        return Reply([backend.enqueue_sync(request.jobs[0], conn=conn)])
    return Reply(backend.enqueue_many_sync(request.jobs, conn=conn))


async def once_on(backend: Any, request: Request, call: RecordedCall, *, conn: Any, schema: str) -> Reply:
    """Makes and records a request in the transaction of an asynchronous connection, unless an earlier run has.

    Raises:
        StepError: An earlier run has made a different call.
    """
    async with AsyncExitStack() as stack:
        # SQLAlchemy's AUTOCOMMIT allows no transaction. A crash before the last statement then repeats the call.
        with suppress(EnqueueError):
            await stack.enter_async_context(atomic(conn))
        rows = await adapters.fetch_on(conn, queue_sql("begin_call.sql", schema), _begin_args(call), schema=schema)
        if (earlier := _earlier_reply(rows, request, call)) is not None:
            return earlier
        reply = call.reply or await perform(backend, request, conn=conn)
        rows = await adapters.fetch_on(conn, queue_sql("end_call.sql", schema), _end_args(call, reply), schema=schema)
    return _as_stored(reply, rows)


def once_on_sync(backend: Any, request: Request, call: RecordedCall, *, conn: Any, schema: str) -> Reply:
    """The synchronous version of `once_on`."""
    with ExitStack() as stack:
        with suppress(EnqueueError):
            stack.enter_context(atomic_sync(conn))
        rows = adapters.fetch_on_sync(conn, queue_sql("begin_call.sql", schema), _begin_args(call), schema=schema)
        if (earlier := _earlier_reply(rows, request, call)) is not None:
            return earlier
        reply = call.reply or perform_sync(backend, request, conn=conn)
        rows = adapters.fetch_on_sync(conn, queue_sql("end_call.sql", schema), _end_args(call, reply), schema=schema)
    return _as_stored(reply, rows)


def _begin_args(call: RecordedCall) -> tuple[Any, ...]:
    place = str(call.lease.job_id), call.lease.epoch, call.after_step, call.position
    return *place, call.digest, call.since, call.is_strict, call.keys, *_likeness_args(call), call.likeness.size


def _end_args(call: RecordedCall, reply: Reply) -> tuple[Any, ...]:
    proof = reply.proof and str(reply.proof)
    place = str(call.lease.job_id), call.after_step, call.position
    return *place, call.digest, encode_reply(reply), proof, *_likeness_args(call)


def _likeness_args(call: RecordedCall) -> tuple[str, str, str | None]:
    return " ".join(call.likeness.digests), " ".join(call.likeness.outlines), call.likeness.version


def _earlier_reply(rows: Sequence[adapters.Row], request: Request, call: RecordedCall) -> Reply | None:
    (row,) = rows
    if row["differs"]:
        raise different_call(request, call)
    return None if row["earlier"] is None else decode_reply(row["earlier"])


def _as_stored(reply: Reply, rows: Sequence[adapters.Row]) -> Reply:
    return structs.replace(reply, proof=None) if all(row["is_confirmed"] for row in rows) else reply
