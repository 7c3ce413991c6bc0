"""Sends the program's jobs. Each request on its socket names a function of this module, and gets the result."""

import json
import random
import socket
import sys
import time
from pathlib import Path
from typing import Final

from bench.application import records
from bench.everyday.job import RECORD
from bench.everyday.runs import Run
from bench.hosted.program import READY, task

POLL_S: Final = 0.05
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
