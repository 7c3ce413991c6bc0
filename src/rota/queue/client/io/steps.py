"""Records steps, sends signals and messages, and ends sleeps, on the caller's own connection and in its transaction."""

from collections.abc import Sequence
from typing import Any

from rota.errors import EnqueueError
from rota.model.ids import Holder, JobId
from rota.queue.arguments.wakes import wake_result
from rota.queue.client.io import adapters
from rota.queue.io.statements import queue_arguments, queue_sql
from rota.queue.io.steps import LEASE_LOST, record_parameters, recorded_step, signal_from_row
from rota.queue.job import Dedupe, FoundJob
from rota.queue.payloads.noted import with_its_notes
from rota.queue.steps import Rejected, Step, Succeeded


async def record_on(conn: Any, write: Succeeded, *, holder: Holder | None, schema: str) -> Step | Rejected:
    """Records a step in the transaction of an asynchronous connection, which must be rolled back if it is rejected.

    Until the transaction ends, the job's lease can be renewed, but not ended.
    """
    text = queue_sql("record_steps.sql", schema)
    args = queue_arguments("record_steps.sql", **record_parameters([write], holder=holder))
    return _recorded(write, await adapters.fetch_on(conn, text, args, schema=schema))


def record_on_sync(conn: Any, write: Succeeded, *, holder: Holder | None, schema: str) -> Step | Rejected:
    """The synchronous version of `record_on`."""
    text = queue_sql("record_steps.sql", schema)
    args = queue_arguments("record_steps.sql", **record_parameters([write], holder=holder))
    return _recorded(write, adapters.fetch_on_sync(conn, text, args, schema=schema))


def _recorded(write: Succeeded, rows: list[adapters.Row]) -> Step | Rejected:
    if not rows:
        return LEASE_LOST
    if rows[0]["state"] is None:
        return Rejected("it is already recorded")
    return recorded_step(write, list(rows[0].values()))


async def signal_on(conn: Any, job_id: JobId, name: str, value: str, *, schema: str) -> bool:
    """Like `SqlSteps.signal`, in the transaction of an asynchronous connection. A refusal does not abort it."""
    rows = await _fetch(conn, "signal", (str(job_id), name, *with_its_notes(value), None), schema)
    return signal_from_row(rows[0], job_id, name)


def signal_on_sync(conn: Any, job_id: JobId, name: str, value: str, *, schema: str) -> bool:
    """The synchronous version of `signal_on`."""
    return signal_from_row(
        _fetch_sync(conn, "signal", (str(job_id), name, *with_its_notes(value), None), schema)[0], job_id, name
    )


async def send_on(conn: Any, job_id: JobId, name: str, value: str, key: str | None, *, schema: str) -> bool:
    """Like `signal_on`, for a message."""
    rows = await _fetch(conn, "send", (str(job_id), name, *with_its_notes(value), key, None), schema)
    return signal_from_row(rows[0], job_id, name, what="message")


def send_on_sync(conn: Any, job_id: JobId, name: str, value: str, key: str | None, *, schema: str) -> bool:
    """The synchronous version of `send_on`."""
    rows = _fetch_sync(conn, "send", (str(job_id), name, *with_its_notes(value), key, None), schema)
    return signal_from_row(rows[0], job_id, name, what="message")


async def end_sleeps_on(conn: Any, job_id: JobId, name: str | None, *, schema: str) -> bool:
    """Like `SqlSteps.end_sleeps`, in the transaction of an asynchronous connection."""
    rows = await _fetch(conn, "wake", (str(job_id), name, None), schema, file="end_sleeps")
    return wake_result(rows[0]["ended"], job_id)


def end_sleeps_on_sync(conn: Any, job_id: JobId, name: str | None, *, schema: str) -> bool:
    """The synchronous version of `end_sleeps_on`."""
    rows = _fetch_sync(conn, "wake", (str(job_id), name, None), schema, file="end_sleeps")
    return wake_result(rows[0]["ended"], job_id)


async def find_on(conn: Any, key: Dedupe, *, schema: str) -> FoundJob | None:
    """Like `Store.find`, in the transaction of an asynchronous connection."""
    rows = await _fetch(conn, "find", (key.key, key.word, None), schema)
    return FoundJob(JobId(rows[0]["id"]), rows[0]["tenant"]) if rows else None


def find_on_sync(conn: Any, key: Dedupe, *, schema: str) -> FoundJob | None:
    """The synchronous version of `find_on`."""
    rows = _fetch_sync(conn, "find", (key.key, key.word, None), schema)
    return FoundJob(JobId(rows[0]["id"]), rows[0]["tenant"]) if rows else None


async def _fetch(conn: Any, name: str, args: Sequence[Any], schema: str, *, file: str = "") -> list[adapters.Row]:
    """Runs the statement of a method of the app, whose `file` has the same name by default."""
    if adapters.is_sync(conn):
        raise EnqueueError(f"This connection is synchronous. Use app.sync.{name}(…) with it, without await.")
    return await adapters.fetch_on(conn, queue_sql(f"{file or name}.sql", schema), args, schema=schema)


def _fetch_sync(conn: Any, name: str, args: Sequence[Any], schema: str, *, file: str = "") -> list[adapters.Row]:
    if adapters.is_async(conn):
        raise EnqueueError(f"This connection is asynchronous. Use `await app.{name}(…)` with it.")
    return adapters.fetch_on_sync(conn, queue_sql(f"{file or name}.sql", schema), args, schema=schema)
