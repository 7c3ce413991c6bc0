"""The settings that the benchmark passes to a program, and the call that every program makes with its items."""

import asyncio
import functools
import os
import time
from collections.abc import Sequence
from typing import Any, Final, TypedDict

from bench.everyday.job import RECORD, SLOTS

SIZE: Final = 100
"""The most items in one call."""
WAIT_S: Final = 0.1
"""How long an item waits for others."""
SERVICE_S: Final = 0.02

DSN: Final = os.environ.get("BENCH_DSN", "")
REDIS: Final = os.environ.get("BENCH_REDIS", "")
"""The socket of the Redis server, if one runs."""
WORKLOAD: Final = os.environ.get("BENCH_WORKLOAD", "")
CALLS: Final = int(os.environ.get("BENCH_CALLS", SLOTS))
"""The most calls at once."""

UPSERT: Final = """
    INSERT INTO documents (id, text) SELECT * FROM unnest({}::int[], {}::text[])
    ON CONFLICT (id) DO UPDATE SET text = excluded.text
"""


class Item(TypedDict):
    """The payload of one job."""

    id: int
    text: str


def item(number: int) -> Item:
    """Returns the item with this number."""
    return {"id": number, "text": f"This is the new text of the document with the number {number}."}


def run(items: Sequence[Item], connection: Any) -> None:
    """Makes one call. Only the upsert uses `connection`, which is psycopg's."""
    started_at = time.monotonic()
    if WORKLOAD == "upsert":
        connection.execute(UPSERT.format("%s", "%s"), _columns(items))
    else:
        time.sleep(SERVICE_S)
    _record(items, started_at)


async def arun(items: Sequence[Item], connection: Any) -> None:
    """Makes one call. Only the upsert uses `connection`, which is a connection or a pool of asyncpg."""
    started_at = time.monotonic()
    if WORKLOAD == "upsert":
        await connection.execute(UPSERT.format("$1", "$2"), *_columns(items))
    else:
        await asyncio.sleep(SERVICE_S)
    _record(items, started_at)


def _columns(items: Sequence[Item]) -> tuple[list[int], list[str]]:
    return [each["id"] for each in items], [each["text"] for each in items]


def _record(items: Sequence[Item], started_at: float) -> None:
    ended_at = time.monotonic()
    os.write(_records(), b"".join([RECORD.pack(each["id"], started_at, ended_at) for each in items]))


@functools.cache
def _records() -> int:
    return os.open(os.environ["BENCH_RECORDS"], os.O_WRONLY | os.O_APPEND)
