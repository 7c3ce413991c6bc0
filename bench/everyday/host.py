"""Runs one step of a program in its system's environment: `python -m bench.everyday.host PROGRAM STEP COUNT`."""

import importlib
import json
import sys
import time
from types import ModuleType
from typing import Final

from bench.everyday import job

WARM_UP: Final = 50
"""Untimed enqueues, which open the connection and let the driver and the server prepare their statements."""


def fill(program: ModuleType, count: int) -> None:
    """Creates the tables and adds the jobs 0 to `count - 1`."""
    if hasattr(program, "setup"):
        program.setup()
    if count and hasattr(program, "fill"):
        program.fill(count)
    else:
        for number in range(count):
            program.enqueue(number)


def enqueue(program: ModuleType, count: int) -> None:
    """Adds jobs one by one, and prints the seconds that this took, and the CPU seconds of all threads."""
    for number in range(WARM_UP):
        program.enqueue(number)
    started_at, cpu_s = time.perf_counter(), time.process_time()
    for number in range(WARM_UP, WARM_UP + count):
        program.enqueue(number)
    print(json.dumps([time.perf_counter() - started_at, time.process_time() - cpu_s]))


def call(program: ModuleType, _count: int) -> None:
    """Runs those of the program's `get`, `chain` and `chord` that are selected, and prints their jobs per second."""
    # The untimed chord waits for the worker's start, and makes it start its child processes.
    numbers, rates = range(WARM_UP), {}
    program.chord(numbers)
    for name, count in job.CALLS.items():
        numbers = range(numbers.stop, numbers.stop + count)
        started_at = time.perf_counter()
        getattr(program, name)(numbers)
        rates[name] = count / (time.perf_counter() - started_at)
    print(json.dumps(rates))


def work(program: ModuleType, _count: int) -> None:
    """Runs the program's worker until the process is killed."""
    program.work()


if __name__ == "__main__":
    step = {"fill": fill, "enqueue": enqueue, "work": work, "call": call}[sys.argv[2]]
    step(importlib.import_module(f"bench.everyday.programs.{sys.argv[1]}"), int(sys.argv[3]))
