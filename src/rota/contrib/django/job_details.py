"""Reads what the view `jobs` does not say about a job, on Django's connection.

A database role may have a grant for that view alone, and then gets no details.
"""

from typing import Any, Final

from django.db import connections

from rota.contrib.django import conf
from rota.queue.admin.io.statements import admin_sql
from rota.queue.client.io.adapters import fetch_on_sync
from rota.queue.declarations.queues import DEFAULT_QUEUE
from rota.queue.io.statements import queue_sql
from rota.queue.payloads.signatures import Signature, read_signature

ENDED_READ: Final = 1000
"""How many of the newest ended jobs are read for the tasks that no worker declares."""


def queues_of(job: Any) -> list[str]:
    """Returns the queue that a job names, or else those of its task. A runner's job has none."""
    if job.queue:
        return [job.queue]
    if job.place != "worker" or not _may_read(_connection(job), "declared_kinds"):
        return []
    rows = _fetch(_connection(job), admin_sql("default_queues.sql", conf.schema()), [job.kind])
    return list(rows[0]["queues"]) if rows else [DEFAULT_QUEUE]


def last_traceback(job: Any) -> str | None:
    """Returns the traceback of the last try that ended with an error, if it has one."""
    if not _may_read(_connection(job), "tries"):
        return None
    tries = _fetch(_connection(job), queue_sql("tries.sql", conf.schema()), [str(job.pk)], None)
    return next((one["traceback"] for one in reversed(tries) if one["error"]), None)


def signatures(connection: Any) -> dict[str, Signature]:
    """Returns the parameters of the tasks that workers have declared."""
    if not _may_read(connection, "declared_kinds"):
        return {}
    rows = _fetch(connection, queue_sql("signatures.sql", conf.schema()), None)
    return {row["kind"]: read_signature(row["signature"]) for row in rows}


def kinds_in_use(connection: Any) -> list[str]:
    """Returns the kinds that workers have declared, and those of the open and the newest ended jobs."""
    if not all(
        _may_read(connection, table) for table in ("declared_kinds", "open_jobs", "ended_jobs", "servers", "passes")
    ):
        return []
    rows = _fetch(connection, queue_sql("known_kinds.sql", conf.schema()), ENDED_READ)
    rows += _fetch(connection, queue_sql("declared_names.sql", conf.schema()))
    return [row["kind"] for row in rows]


def _may_read(connection: Any, table: str) -> bool:
    rows = _fetch(connection, "SELECT has_table_privilege($1::text, 'SELECT') AS may", f'"{conf.schema()}".{table}')
    return bool(rows[0]["may"])


def _connection(job: Any) -> Any:
    return connections[job._state.db or conf.alias()]


def _fetch(connection: Any, sql: str, *args: Any) -> list[Any]:
    return fetch_on_sync(connection, sql, args, schema=conf.schema())
