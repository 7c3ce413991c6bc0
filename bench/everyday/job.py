"""The settings that the benchmark passes to a program, and the job that every program runs.

Each run appends one record to a file that all processes share. A write in append mode is atomic.
"""

import asyncio
import functools
import json
import os
import struct
import time
from typing import Final

RECORD: Final = struct.Struct("=Idd")
"""The job's number, and the start and the end of its run on the monotonic clock, which all processes share."""

ADDRESS: Final = os.environ.get("BENCH_ADDRESS", "")
"""The address of PostgreSQL or of Redis."""
STYLE: Final = os.environ.get("BENCH_STYLE", "thread")
"""Where handlers run: `async`, `thread` or `process`."""
REDIS: Final = os.environ.get("BENCH_REDIS", "")
"""The socket of the Redis server, if one runs."""
VARIANT: Final = os.environ.get("BENCH_VARIANT", "")
"""Selects among the forms of a program that has several."""
SLEEP_S: Final = float(os.environ.get("BENCH_SLEEP_S", "0"))
CALLS: Final[dict[str, int]] = json.loads(os.environ.get("BENCH_CALLS", "{}"))
"""The jobs of each selected workload that waits for results. With any, the Celery program has a result backend."""
SLOTS: Final = 10
"""Rota's default limit, which the peers are given too."""
PROCESSES: Final = 2


def run(number: int) -> None:
    """The body of a plain handler."""
    started_at = time.monotonic()
    if SLEEP_S:
        time.sleep(SLEEP_S)
    os.write(_records(), RECORD.pack(number, started_at, time.monotonic()))


async def arun(number: int) -> None:
    """The body of an asynchronous handler."""
    started_at = time.monotonic()
    if SLEEP_S:
        await asyncio.sleep(SLEEP_S)
    os.write(_records(), RECORD.pack(number, started_at, time.monotonic()))


@functools.cache
def _records() -> int:
    return os.open(os.environ["BENCH_RECORDS"], os.O_WRONLY | os.O_APPEND)
