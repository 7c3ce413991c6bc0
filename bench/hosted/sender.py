"""Sends the program's jobs. Each request on its socket names a function of this module, and gets the result."""

import fcntl
import json
import random
import socket
import sys
import time
from pathlib import Path
from typing import Any, Final

import celery

from bench.application import records
from bench.everyday.job import RECORD
from bench.everyday.runs import Run, rate
from bench.hosted.program import GATE, READY, app, block, task

POLL_S: Final = 0.05
BLOCKERS: Final = 24
"""Enough to fill four slots and their prefetch window."""
RUNS: Final = Path(records.RUNS)


def wait_for_workers(count: int) -> None:
    """Waits until this many workers have started."""
    Path(READY).touch()
    while records.count(Path(READY)) < count:
        time.sleep(POLL_S)


def arrivals(jobs: int, seconds: float, seed: int) -> list[float]:
    """Sends jobs at random times, and returns the seconds from each call to the start of its job."""
    draw, began, sent_at = random.Random(seed), time.monotonic(), []
    for number, offset_s in enumerate(sorted(draw.uniform(0, seconds) for _ in range(jobs))):
        time.sleep(max(0, began + offset_s - time.monotonic()))
        sent_at.append(time.monotonic())
        task(number).delay(number)
    return [run.started_at - sent_at[run.number] for run in _runs(jobs)]


def burst(jobs: int, sleep_s: float) -> None:
    """Sends jobs that sleep, and waits for them."""
    for number in range(jobs):
        task(number).delay(number, sleep_s)
    _runs(jobs)


def get(jobs: int) -> float:
    """Returns the calls of `delay().get()` per second."""
    began = time.monotonic()
    for number in range(jobs):
        _check(task(number).delay(number), number + 1)
    return _checked_rate(jobs, began)


def chain(jobs: int) -> float:
    """Returns the tasks per second of a chain, from building it to its result."""
    began = time.monotonic()
    _check(celery.chain(*(task(number).s() for number in range(jobs))).delay(0), jobs)
    return _checked_rate(jobs, began)


def drain(jobs: int, sleep_s: float) -> tuple[float, float]:
    """Sends a backlog while the worker's slots are blocked, and returns the rates of the send and of the drain."""
    group = celery.group([task(number).s(number, sleep_s) for number in range(jobs)])
    with open(GATE, "w") as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        for _ in range(BLOCKERS):
            block.delay()
        time.sleep(4 * POLL_S)
        began = time.monotonic()
        with app.producer_or_acquire() as producer, producer.batch():
            group.apply_async(producer=producer)
        sent_per_s = jobs / (time.monotonic() - began)
    return sent_per_s, rate(sorted(_runs(jobs), key=lambda run: run.started_at))


def _check(result: Any, expected: int) -> None:
    if (value := result.get()) != expected:
        raise SystemExit(f"The result is {value!r}, but should be {expected}.")


def _checked_rate(jobs: int, began: float) -> float:
    duration_s = time.monotonic() - began
    return len(_runs(jobs)) / duration_s


def _runs(jobs: int) -> list[Run]:
    """Waits for the jobs, and checks that each has run once."""
    while records.count(RUNS) < jobs:
        time.sleep(POLL_S)
    runs = [Run(*record) for record in RECORD.iter_unpack(RUNS.read_bytes())]
    if sorted(run.number for run in runs) != list(range(jobs)):
        raise SystemExit("A job ran twice.")
    return runs


def main() -> None:
    """Answers requests, which are lines of JSON."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(sys.argv[1])
        for line in connection.makefile():
            name, *args = json.loads(line)
            RUNS.write_bytes(b"")
            connection.sendall(json.dumps(globals()[name](*args)).encode() + b"\n")


if __name__ == "__main__":
    main()
