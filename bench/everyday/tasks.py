"""The 40 short tasks that a Celery program and a Rota program share, and the order in which they are called."""

import random
from collections.abc import Callable
from typing import Final

from bench.everyday import job

TASKS: Final = 40
CONCURRENCY: Final = 4
JOBS: Final = 4000
SEED: Final = 1

_ORDER: Final = random.Random(SEED).choices(range(TASKS), k=JOBS)


def index(number: int) -> int:
    """Returns the index of the task that runs the job with this number."""
    return _ORDER[number % JOBS]


def _function(name: str) -> Callable[[int], int]:
    def function(number: int) -> int:
        job.run(number)
        return number + 1

    function.__name__ = function.__qualname__ = name
    return function


FUNCTIONS: Final = [_function(f"task_{number}") for number in range(TASKS)]
"""Each records its run, and returns the next job's number, which a chain passes on."""
