"""Runs one role of a program in its system's environment: `python -m bench.steps.host PROGRAM ROLE [ARGS]`.

fill KIND JOBS SIZE   creates the tables, and adds the jobs 0 to JOBS - 1
work NAME             creates the file NAME.ready, waits for the file `start`, and works until it is killed
signal JOBS           sends a signal to each job
"""

import importlib
import sys
import time
from pathlib import Path
from random import Random
from types import ModuleType
from typing import Final

from bench.steps import job

START_POLL_S: Final = 0.002
SIGNAL_GAPS_S: Final = (0.015, 0.025)
"""The range of the pauses between signals. They vary, so that signals do not keep in step with a worker's polls."""


def fill(program: ModuleType, kind: str, jobs: str, size: str) -> None:
    """Creates the tables and adds the jobs."""
    program.fill(kind, int(jobs), int(size))


def work(program: ModuleType, name: str) -> None:
    """Runs a worker once all workers have been imported."""
    Path(f"{name}.ready").touch()
    while not Path("start").exists():
        time.sleep(START_POLL_S)
    program.work()


def signal(program: ModuleType, jobs: str) -> None:
    """Sends each job its own number, and records the time just before the call."""
    send, random = program.sender(), Random(0)
    for number in range(int(jobs)):
        time.sleep(random.uniform(*SIGNAL_GAPS_S))
        job.run(number, job.SENT)
        send(number)


if __name__ == "__main__":
    role = {"fill": fill, "work": work, "signal": signal}[sys.argv[2]]
    role(importlib.import_module(f"bench.steps.programs.{sys.argv[1]}"), *sys.argv[3:])
