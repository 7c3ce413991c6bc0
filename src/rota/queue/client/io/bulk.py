"""Enqueues many jobs with COPY, which takes a quarter of the time of the SQL function.

COPY is used only for jobs that need no decision: they have no key, delay, dependency or start condition, and are
certain to pass the schema's `job_ok` check. Everything else, including short lists and connections of other drivers
than asyncpg, goes to the SQL function `enqueue_many`, which validates the jobs. The result is the same either way.

The rows are encoded here in COPY's binary format. That way they are sent while later ones are being encoded, and a
jsonb codec on the caller's connection cannot alter them. Timestamps come from the table's defaults, and so from the
database's clock.
"""

import os
import struct
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from operator import attrgetter
from typing import Any, Final

from asyncpg.pgproto.pgproto import UUID

from rota.ids import JobId
from rota.queue.client.io.adapters import fetch_on, is_asyncpg, translate_error
from rota.queue.client.io.transactions import atomic
from rota.queue.client.placeholders import numbered
from rota.queue.io.rows import enqueue_many_statement
from rota.queue.io.statements import queue_sql
from rota.queue.job import Enqueued, NewJob
from rota.stored_options import STORED_OPTIONS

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
_INT4_MIN: Final = -(2**31)
_INT4_MAX: Final = 2**31 - 1
_TIMES_FROM: Final = datetime(2000, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)

_size: Final = struct.Struct(">i").pack
_int4: Final = struct.Struct(">ii").pack
_int8: Final = struct.Struct(">iq").pack
_float8: Final = struct.Struct(">id").pack


@dataclass(frozen=True, slots=True)
class _Plan:
    """The optional columns that at least one job sets, and the earliest due time of each kind."""

    columns: tuple[str, ...]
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
    if not jobs:
        return []
    plan = _plan(jobs) if len(jobs) >= COPY_JOBS_MIN and _supports_binary_copy(conn) else None
    if plan is None:
        name, args = enqueue_many_statement(jobs)
        rows = await fetch_on(conn, queue_sql(name, schema), args, schema=schema)
        return [Enqueued(JobId(row["id"]), row["created"]) for row in rows]
    added: list[Enqueued] = []

    def ids() -> Iterator[bytes]:
        # Generate ids and results along with their rows, while the server stores the previous rows.
        for new in _new_ids(len(jobs), unix_us=time.time_ns() // 1000):
            added.append(Enqueued(JobId(UUID(new)), True))
            yield new

    try:
        async with atomic(conn):
            await conn.copy_to_table(
                "open_jobs",
                schema_name=schema,
                columns=["id", "kind", "payload", *(name.lstrip("_") for name in plan.columns)],
                source=_stream(jobs, ids(), plan.columns),
                format="binary",
            )
            await conn.fetch(
                numbered(queue_sql("wake.sql", schema)), list(plan.first_due), list(plan.first_due.values())
            )
    except Exception as error:
        translated = translate_error(error, schema=schema)
        if translated is None:
            raise
        raise translated from error
    return added


def _supports_binary_copy(conn: Any) -> bool:
    # The server decodes binary text in the connection's client encoding, which the caller may have changed.
    return is_asyncpg(conn) and conn.get_settings().client_encoding.lower().replace("-", "") == "utf8"


def _plan(jobs: Sequence[NewJob]) -> _Plan | None:
    """Inspects each job once. Returns None if any of them needs the SQL function, for a decision or an error."""
    if any(map(attrgetter("conditions"), jobs)):
        return None
    kinds: set[str] = set()
    priorities: set[int] = set()
    tries: set[int] = set()
    due_times: list[tuple[str, datetime]] = []
    columns: set[str] = set()
    for job in jobs:
        if job.dedupe is not None or job.delay_s is not None or job.after or len(job.payload) > COPY_PAYLOAD_CHARS_MAX:
            return None
        kinds.add(job.kind)
        if job.priority:
            priorities.add(job.priority)
        if job.max_tries is not None:
            tries.add(job.max_tries)
        if job.run_after is not None:
            due_times.append((job.kind, job.run_after))
        if job.tenant is not None:
            columns.add("tenant")
        if job.trace is not None:
            columns.add("trace")
        if job.parent_id is not None:
            columns.add("parent_id")
        if job.batch_id is not None:
            columns.add("batch_id")
    columns.update(name for name in ("_needs", "_tenant_from") if any(map(attrgetter(name), jobs)))
    options = {option.name: set(map(attrgetter(option.name), jobs)) - {None} for option in STORED_OPTIONS}
    if not (
        all(1 <= len(kind) <= 200 for kind in kinds)
        and all(_INT4_MIN <= priority <= _INT4_MAX for priority in priorities)
        and all(1 <= count <= 1000 for count in tries)
        and all(option.is_valid(value) for option in STORED_OPTIONS for value in options[option.name])
        # COPY applies a default only to a whole column. A naive datetime is left for the driver to reject.
        and len(due_times) in (0, len(jobs))
        and all(due.tzinfo is not None for _, due in due_times)
    ):
        return None
    set_by_some = {"priority": priorities, "max_tries": tries, "run_after": due_times, **options}
    columns.update(name for name, values in set_by_some.items() if values)
    first_due: dict[str, datetime | None] = dict.fromkeys(kinds)
    first_due.update(sorted(due_times, reverse=True))
    return _Plan(tuple(sorted(columns)), first_due)


async def _stream(jobs: Sequence[NewJob], ids: Iterable[bytes], columns: Sequence[str]) -> AsyncIterator[bytes]:
    """Yields the COPY data in the form that asyncpg expects. It is encoded only as fast as the socket accepts it."""
    for chunk in _chunks(jobs, ids, columns):
        yield chunk


def _new_ids(count: int, *, unix_us: int) -> Iterator[bytes]:
    """Like `rota.ids.uuid_v7s`, but yields bytes and takes a fifth of the time."""
    tail = (0x8000_0000_0000_0000 | int.from_bytes(os.urandom(8), "big") >> 2).to_bytes(8, "big")
    suffixes = [(0x7000 | us * 4096 // 1000).to_bytes(2, "big") + tail for us in range(1000)]
    return ((us // 1000).to_bytes(6, "big") + suffixes[us % 1000] for us in range(unix_us, unix_us + count))


def _chunks(jobs: Sequence[NewJob], ids: Iterable[bytes], columns: Sequence[str]) -> Iterator[bytes]:
    """Encodes rows in COPY's binary format: a field count, then the size and bytes of each field."""
    start = struct.pack(">hi", 3 + len(columns), 16)
    kinds = {kind: _text(kind) for kind in {job.kind for job in jobs}}
    fields = [(attrgetter(name), _FIELDS[name]) for name in columns]
    rows, size = [_SIGNATURE], 0
    for job, new in zip(jobs, ids, strict=True):
        payload = job.payload.encode()
        row = start + new + kinds[job.kind] + _size(len(payload) + 1) + _JSONB_VERSION + payload
        for value_of, field in fields:
            row += field(value_of(job))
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
}
_FIELDS: Final[Mapping[str, Callable[[Any], bytes]]] = {
    "priority": _priority,
    "tenant": _text,
    "run_after": _instant,
    "max_tries": _integer,
    "trace": _text,
    "parent_id": _id,
    "batch_id": _id,
    "_needs": _text,
    "_tenant_from": _id,
    **{option.name: _TYPES[option.type] for option in STORED_OPTIONS},
}
"""The encoder of each optional column. The keys are fields of `NewJob`, and name the columns without a leading `_`."""
