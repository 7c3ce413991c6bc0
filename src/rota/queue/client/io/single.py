"""Chooses the statement that adds one job on a connection that keeps its statements prepared."""

from typing import Any

from rota.queue.client.io.bulk import COPY_PAYLOAD_CHARS_MAX
from rota.queue.io.rows import enqueue_statement
from rota.queue.job import NewJob


def statement_for(job: NewJob) -> tuple[str, tuple[Any, ...]]:
    """Returns the name of a .sql file and its parameters.

    A job that needs a decision or a check goes to the SQL function, and so does one with any field that the plain
    `INSERT` lacks.
    """
    plain = NewJob(
        job.kind,
        job.payload,
        priority=job.priority,
        tenant=job.tenant,
        trace=job.trace,
        _tenant_from=job._tenant_from,
        _payload_notes=job._payload_notes,
    )
    if job == plain and 1 <= len(job.kind) <= 200 and len(job.payload) <= COPY_PAYLOAD_CHARS_MAX:
        origin = job._tenant_from and str(job._tenant_from)
        return "enqueue_plain.sql", (
            job.kind,
            job.payload,
            job.priority,
            job.tenant,
            job.trace,
            origin,
            job._payload_notes,
        )
    return enqueue_statement(job)
