"""Records steps and sends signals on the caller's own connection, so that they commit with the caller's changes."""

from typing import Any

from rota.errors import EnqueueError
from rota.ids import Holder, JobId
from rota.queue.client.io import adapters
from rota.queue.io.statements import queue_sql
from rota.queue.io.steps import LEASE_LOST, record_parameters, recorded_step, signal_from_row
from rota.queue.steps import Rejected, Step, Succeeded


async def record_on(conn: Any, write: Succeeded, *, holder: Holder | None, schema: str) -> Step | Rejected:
    """Records a step in the transaction of an asynchronous connection, which must be rolled back if it is rejected.

    Until the transaction ends, the job's lease can be renewed, but not ended.
    """
    text, args = queue_sql("record_steps.sql", schema), record_parameters([write], holder=holder)
    return _recorded(write, await adapters.fetch_on(conn, text, args, schema=schema))


def record_on_sync(conn: Any, write: Succeeded, *, holder: Holder | None, schema: str) -> Step | Rejected:
    """The synchronous version of `record_on`."""
    text, args = queue_sql("record_steps.sql", schema), record_parameters([write], holder=holder)
    return _recorded(write, adapters.fetch_on_sync(conn, text, args, schema=schema))


def _recorded(write: Succeeded, rows: list[adapters.Row]) -> Step | Rejected:
    if not rows:
        return LEASE_LOST
    if rows[0]["state"] is None:
        return Rejected("it is already recorded")
    return recorded_step(write, list(rows[0].values()))


async def signal_on(conn: Any, job_id: JobId, name: str, value: str, *, schema: str) -> bool:
    """Like `StepStore.signal`, in the transaction of an asynchronous connection. A refusal does not abort it."""
    if adapters.is_sync(conn):
        raise EnqueueError("This connection is synchronous. Use app.sync.signal(…) with it, without await.")
    text, args = queue_sql("signal.sql", schema), (str(job_id), name, value, None)
    return signal_from_row((await adapters.fetch_on(conn, text, args, schema=schema))[0], job_id, name)


def signal_on_sync(conn: Any, job_id: JobId, name: str, value: str, *, schema: str) -> bool:
    """The synchronous version of `signal_on`."""
    if adapters.is_async(conn):
        raise EnqueueError("This connection is asynchronous. Use `await app.signal(…)` with it.")
    text, args = queue_sql("signal.sql", schema), (str(job_id), name, value, None)
    return signal_from_row(adapters.fetch_on_sync(conn, text, args, schema=schema)[0], job_id, name)
