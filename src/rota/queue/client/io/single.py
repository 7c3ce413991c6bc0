"""Chooses the statement that adds one job on a connection that keeps its statements prepared."""

from typing import Any

from rota.queue.arguments.metadata import as_revoked
from rota.queue.client.io.bulk import COPY_PAYLOAD_CHARS_MAX
from rota.queue.conditions import Conditions
from rota.queue.io.rows import enqueue_statement
from rota.queue.job import NewJob


def statement_for(job: NewJob) -> tuple[str, tuple[Any, ...]]:
    """Returns the name of a .sql file and its parameters.

    A job that needs a decision or a check goes to the SQL function, and so does one with any field that the plain
    `INSERT` lacks.
    """
    # Only the Celery adapter sets an execution ID, and it has validated the queue.
    queue = None if job._execution_id is None or job.conditions is None else job.conditions.queue
    plain = NewJob(
        job.kind,
        job.payload,
        priority=job.priority,
        tenant=job.tenant,
        trace=job.trace,
        conditions=None if queue is None else Conditions(queue),
        _tenant_from=job._tenant_from,
        _execution_id=job._execution_id,
        _payload_notes=job._payload_notes,
    )
    if job != plain or not 1 <= len(job.kind) <= 200 or len(job.payload) > COPY_PAYLOAD_CHARS_MAX:
        return enqueue_statement(job)
    origin = job._tenant_from and str(job._tenant_from)
    args = (job.kind, job.payload, job.priority, job.tenant, job.trace, origin, job._payload_notes)
    if job._execution_id is None:
        return "enqueue_plain.sql", args
    return "enqueue_celery_plain.sql", (*args, queue, job._execution_id, as_revoked(job.trace))
