"""Enqueues many jobs with COPY, which takes a quarter of the time of the SQL function.

COPY is used only for jobs that need no decision: they have no key, dependency or relative time, and are certain to
pass the schema's `job_ok` check. Everything else, including short lists and connections of other drivers than asyncpg,
goes to the SQL function `add_jobs`, which validates the jobs. The result is the same either way.

The rows are encoded here in COPY's binary format. That way they are sent while later ones are being encoded, and a
jsonb codec on the caller's connection cannot alter them. Timestamps come from the table's defaults, and so from the
database's clock.
"""

import os
import struct
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import chain
from typing import Any, Final

from asyncpg.pgproto.pgproto import UUID
from msgspec import Struct, structs

from rota.model.ids import JobId
from rota.model.stored_options import CHECKS, COLUMNS
from rota.queue.client.io.adapters import fetch_on, fetch_on_sync, is_asyncpg, translate_error, uses_utf8
from rota.queue.client.io.transactions import atomic, atomic_sync
from rota.queue.client.placeholders import numbered
from rota.queue.conditions import Conditions
from rota.queue.io.rows import in_statements, many_jobs
from rota.queue.io.statements import queue_sql
from rota.queue.job import Enqueued, NewJob

COPY_JOBS_MIN: Final = 50
"""From this many jobs on, COPY is faster despite its three extra round trips (measured on one machine)."""

COPY_PAYLOAD_CHARS_MAX: Final = 1024 * 1024
"""The longest JSON text that is certain to stay below the 32 MiB of jsonb that `job_ok` allows.

A character takes up to 4 bytes, and jsonb needs up to 8 bytes for each byte of text (as in `[[[` or `1,1,1`).
"""

CHUNK_BYTES: Final = 32 * 1024
"""The bytes of rows in one message. Several messages fit into a socket's buffer, so the server never waits."""

_SIGNATURE: Final = b"PGCOPY\n\xff\r\n\0" + bytes(8)
_END: Final = b"\xff\xff"
_NULL: Final = b"\xff\xff\xff\xff"
_JSONB_VERSION: Final = b"\1"
_UNSET: Final = {"after": (), "runs_after_failure": False}
_TIMES_FROM: Final = datetime(2000, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)

_size: Final = struct.Struct(">i").pack
_int4: Final = struct.Struct(">ii").pack
_int8: Final = struct.Struct(">iq").pack
_float8: Final = struct.Struct(">id").pack


@dataclass(frozen=True, slots=True)
class _Plan:
    """The values of each optional column that a job sets, and the earliest due time of each kind."""

    columns: Mapping[str, Sequence[Any]]
    first_due: Mapping[str, datetime | None]


async def copy_on(conn: Any, jobs: Sequence[NewJob], *, schema: str) -> list[Enqueued]:
    """Adds jobs atomically on the caller's connection, by the fastest method that the connection and the jobs allow.

    If the caller has a transaction open, the jobs are part of it, and after an error it can only be rolled back.
    Otherwise they are committed before this function returns. It raises the same errors as `fetch_on`.

    Args:
        conn: An asynchronous connection that `fetch_on` accepts. COPY is used only with asyncpg.
        jobs: Any number of jobs.
        schema: Rota's schema in that database.

    Returns:
        For each job in order, its id and whether it was created. A duplicate gets the id of the job that has its key.
    """
    parts = in_statements(jobs)
    if len(parts) <= 1:
        return await _add_part(conn, jobs, schema=schema) if jobs else []
    async with atomic(conn):
        return [added for part in parts for added in await _add_part(conn, part, schema=schema)]


def add_on_sync(conn: Any, jobs: Sequence[NewJob], *, schema: str) -> list[Enqueued]:
    """Like `copy_on`, on a synchronous connection."""
    parts, text = in_statements(jobs), queue_sql("enqueue_many.sql", schema)
    with atomic_sync(conn) if len(parts) > 1 else nullcontext():
        rows = [row for part in parts for row in fetch_on_sync(conn, text, many_jobs(part), schema=schema)]
    return [Enqueued(JobId(row["id"]), row["created"]) for row in rows]


async def _add_part(conn: Any, jobs: Sequence[NewJob], *, schema: str) -> list[Enqueued]:
    plan = _plan(jobs) if len(jobs) >= COPY_JOBS_MIN and _supports_binary_copy(conn) else None
    if plan is None:
        rows = await fetch_on(conn, queue_sql("enqueue_many.sql", schema), many_jobs(jobs), schema=schema)
        return [Enqueued(JobId(row["id"]), row["created"]) for row in rows]
    added: list[Enqueued] = []

    def ids(unix_us: int) -> Iterator[bytes]:
        # Generate ids and results along with their rows, while the server stores the previous rows.
        for new in _new_ids(len(jobs), unix_us=unix_us):
            added.append(Enqueued(JobId(UUID(new)), True))
            yield new

    try:
        async with atomic(conn):
            unix_us = time.time_ns() // 1000
            if "order_key" in plan.columns:
                # Such jobs run in the order of their ids, so all producers must take them from the same clock.
                unix_us = round((await conn.fetch(numbered(queue_sql("clock.sql", schema))))[0]["unix_s"] * 1e6)
            await conn.copy_to_table(
                "open_jobs",
                schema_name=schema,
                columns=["id", "kind", "payload", *plan.columns],
                source=_stream(jobs, ids(unix_us), plan.columns),
                format="binary",
            )
            routed = {job.kind for queue, job in zip(plan.columns.get("queue", ()), jobs, strict=False) if queue}
            wake = numbered(queue_sql("wake.sql", schema))
            await conn.fetch(wake, list(plan.first_due), list(plan.first_due.values()), list(routed) or None)
    except Exception as error:
        translated = translate_error(error, schema=schema)
        if translated is None:
            raise
        raise translated from error
    return added


def _supports_binary_copy(conn: Any) -> bool:
    # The server decodes binary text in the connection's client encoding.
    return is_asyncpg(conn) and uses_utf8(conn)


def _plan(jobs: Sequence[NewJob]) -> _Plan | None:
    """Returns None if any of the jobs needs the SQL function, for a decision or an error."""
    columns = _columns(jobs)
    if conditions := columns.pop("conditions", None):
        columns |= _columns([one or Conditions() for one in conditions])
    kinds, payloads, due_times = columns.pop("kind"), columns.pop("payload"), columns.get("run_after", ())
    if not any(columns.get("priority", ())):
        columns.pop("priority", None)
    first_due: dict[str, datetime | None] = dict.fromkeys(kinds)
    numbers = ((check, set(columns.get(name, ())) - {None}) for name, check in CHECKS.items() if check.type is not str)
    if not (
        columns.keys() <= _FIELDS.keys()
        and max(map(len, payloads)) <= COPY_PAYLOAD_CHARS_MAX
        and all(1 <= len(kind) <= 200 for kind in first_due)
        and all(check.lowest <= value <= check.highest for check, values in numbers for value in values)
        # COPY applies a default only to a whole column.
        and all(due is not None and due.tzinfo is not None for due in due_times)
    ):
        return None
    first_due.update(sorted(zip(kinds, due_times, strict=False), reverse=True))
    return _Plan(columns, first_due)


def _columns(rows: Sequence[Struct]) -> dict[str, list[Any]]:
    """Returns the values of each field that some row sets."""
    names, cells = rows[0].__struct_fields__, list(chain.from_iterable(map(structs.astuple, rows)))
    columns = {name: cells[index :: len(names)] for index, name in enumerate(names)}
    return {name.lstrip("_"): one for name, one in columns.items() if one.count(_UNSET.get(name)) < len(rows)}


async def _stream(jobs: Sequence[NewJob], ids: Iterable[bytes], columns: Mapping[str, Any]) -> AsyncIterator[bytes]:
    """Yields the COPY data in the form that asyncpg expects. It is encoded only as fast as the socket accepts it."""
    for chunk in _chunks(jobs, ids, columns):
        yield chunk


def _new_ids(count: int, *, unix_us: int) -> Iterator[bytes]:
    """Like `rota.model.ids.uuid_v7s`, but yields bytes and takes a fifth of the time."""
    tail = (0x8000_0000_0000_0000 | int.from_bytes(os.urandom(8), "big") >> 2).to_bytes(8, "big")
    suffixes = [(0x7000 | us * 4096 // 1000).to_bytes(2, "big") + tail for us in range(1000)]
    return ((us // 1000).to_bytes(6, "big") + suffixes[us % 1000] for us in range(unix_us, unix_us + count))


def _chunks(jobs: Sequence[NewJob], ids: Iterable[bytes], columns: Mapping[str, Any]) -> Iterator[bytes]:
    """Encodes rows in COPY's binary format: a field count, then the size and bytes of each field."""
    start = struct.pack(">hi", 3 + len(columns), 16)
    kinds = {kind: _text(kind) for kind in {job.kind for job in jobs}}
    fields = [map(_FIELDS[name], values) for name, values in columns.items()]
    rows, size = [_SIGNATURE], 0
    for job, new in zip(jobs, ids, strict=True):
        payload = job.payload.encode()
        row = start + new + kinds[job.kind] + _size(len(payload) + 1) + _JSONB_VERSION + payload
        for field in fields:
            row += next(field)
        rows.append(row)
        size += len(row)
        if size >= CHUNK_BYTES:
            yield b"".join(rows)
            rows, size = [], 0
    rows.append(_END)
    yield b"".join(rows)


def _text(value: str | None) -> bytes:
    if value is None:
        return _NULL
    raw = value.encode()
    return _size(len(raw)) + raw


def _integer(value: int | None) -> bytes:
    return _NULL if value is None else _int4(4, value)


def _seconds(value: float | None) -> bytes:
    return _NULL if value is None else _float8(8, value)


def _priority(value: int | None) -> bytes:
    return _int4(4, value or 0)


def _id(value: UUID | None) -> bytes:
    return _NULL if value is None else _size(16) + value.bytes


def _instant(value: datetime | None) -> bytes:
    return _NULL if value is None else _int8(8, (value - _TIMES_FROM) // _MICROSECOND)


_TYPES: Final[Mapping[str, Callable[[Any], bytes]]] = {
    "integer": _integer,
    "double precision": _seconds,
    "text": _text,
    "timestamptz": _instant,
    "uuid": _id,
}
_FIELDS: Final[Mapping[str, Callable[[Any], bytes]]] = {
    **{column.name: _TYPES[column.type] for column in COLUMNS},
    "priority": _priority,
    "batch_id": _id,
    "tenant_from": _id,
    "baggage": _text,
    "payload_notes": _text,
}
"""The encoder of each optional column."""
