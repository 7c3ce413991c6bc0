"""Runs one role of an adapter in its own process, on uvloop: python -m bench.queue.host ADAPTER ROLE DSN [ARGS]

If the role has a result, it is printed as one line of JSON. The roles are:

    setup                       installs the schema
    one COUNT WARMUP            enqueues jobs one at a time
    bulk METHOD COUNT WARMUP    enqueues jobs in bulk
    worker FOLDER WAITS         signals readiness in FOLDER, waits for the start file, then works until SIGTERM
    wake COUNT EVERY_S WARMUP   enqueues jobs at a fixed interval
"""

import asyncio
import importlib
import json
import os
import sys
import time
from pathlib import Path
from typing import Any

import uvloop

from bench.queue.meter import Meter

START_POLL_S = 0.001
PAUSE_AFTER_WARMUP_S = 0.5
"""The pause between the warm-up jobs and the measured jobs. It lets the worker become idle again."""


async def one(adapter: Any, dsn: str, count: int, warmup: int) -> dict[str, float]:
    """Times enqueueing `count` jobs one at a time."""
    client = await adapter.open(dsn)
    for number in range(warmup):
        await adapter.enqueue_one(client, number, 0.0)
    start = time.perf_counter()
    for number in range(count):
        await adapter.enqueue_one(client, number, 0.0)
    seconds = time.perf_counter() - start
    await adapter.close(client)
    return {"seconds": seconds}


async def bulk(adapter: Any, dsn: str, method: str, count: int, warmup: int) -> dict[str, float]:
    """Times enqueueing `count` jobs in bulk."""
    client = await adapter.open(dsn)
    if warmup:
        await (await adapter.bulks[method](client, warmup))()
    add = await adapter.bulks[method](client, count)
    start = time.perf_counter()
    await add()
    seconds = time.perf_counter() - start
    await adapter.close(client)
    return {"seconds": seconds}


async def worker(adapter: Any, dsn: str, folder: Path, waits: int) -> None:
    """Runs the adapter's worker once the start file exists."""
    meter = Meter(folder / f"meter.{os.getpid()}", waits=waits)
    _wait_for_start(folder)
    await adapter.worker(dsn, meter)


def _wait_for_start(folder: Path) -> None:
    # Blocking is harmless here, because nothing else runs in this process yet.
    (folder / f"ready.{os.getpid()}").touch()
    while not (folder / "start").exists():
        time.sleep(START_POLL_S)


async def wake(adapter: Any, dsn: str, count: int, every_s: float, warmup: int) -> None:
    """Enqueues jobs that carry the time at which they were sent. Warm-up jobs have negative numbers."""
    client = await adapter.open(dsn)
    for number in range(-warmup, 0):
        await adapter.enqueue_one(client, number, time.monotonic())
        await asyncio.sleep(every_s)
    due = time.monotonic() + PAUSE_AFTER_WARMUP_S
    for number in range(count):
        await asyncio.sleep(max(0.0, due - time.monotonic()))
        await adapter.enqueue_one(client, number, time.monotonic())
        due += every_s
    await adapter.close(client)


async def main() -> None:
    """Parses the arguments and runs the role."""
    name, role, dsn, *args = sys.argv[1:]
    adapter = importlib.import_module(f"bench.queue.adapters.{name}")
    result: Any = None
    match role, args:
        case "setup", []:
            await adapter.setup(dsn)
        case "one", [count, warmup]:
            result = await one(adapter, dsn, int(count), int(warmup))
        case "bulk", [method, count, warmup]:
            result = await bulk(adapter, dsn, method, int(count), int(warmup))
        case "worker", [folder, waits]:
            await worker(adapter, dsn, Path(folder), int(waits))
        case "wake", [count, every_s, warmup]:
            await wake(adapter, dsn, int(count), float(every_s), int(warmup))
        case _:
            raise SystemExit(f"unknown role or wrong arguments: {role} {args}")
    if result is not None:
        print(json.dumps(result), flush=True)


if __name__ == "__main__":
    uvloop.run(main())
