"""What is counted, and the budgets. `./dev budgets` prints the current counts in the format of `RECORDED`."""

from typing import NamedTuple


class Work(NamedTuple):
    """The work for one enqueue, job or step."""

    calls: float
    statements: float
    buffers: float
    wal_bytes: float
    files: float
    """How many of Rota's modules the workload runs through. It is not divided."""


RECORDED = {
    "enqueue": Work(calls=77.78, statements=1.0, buffers=4.22, wal_bytes=407.8, files=20),
    "plain job": Work(calls=33.25, statements=0.036, buffers=27.37, wal_bytes=956.4, files=42),
    "job among 200 kinds": Work(calls=72.06, statements=0.084, buffers=33.74, wal_bytes=1057.0, files=44),
    "refill among 100 kinds": Work(calls=412.9, statements=1.036, buffers=61.74, wal_bytes=1128.0, files=43),
    "step": Work(calls=197.4, statements=1.01, buffers=10.18, wal_bytes=402.6, files=60),
}
"""The counts on PostgreSQL 15."""
ROOM = 0.03
"""The share by which a count may exceed the recorded one. It covers the versions of Python and PostgreSQL."""
LOWEST = Work(calls=0.9, statements=0.9, buffers=0.6, wal_bytes=0.9, files=0.9)
"""A count below this share must be recorded too, or it would hide the next loss. PostgreSQL 18 reads fewer buffers."""


class Workload(NamedTuple):
    """Jobs that one worker drains or, without `backlog`, that a program enqueues one by one."""

    jobs: int
    kinds: int = 1
    steps: int = 0
    backlog: bool = True
    slots: int = 10
    run_s: float = 0.0

    @property
    def units(self) -> int:
        """The number by which the totals are divided."""
        return self.jobs * (self.steps or 1)


WORKLOADS = {
    "enqueue": Workload(jobs=500, backlog=False),
    "plain job": Workload(jobs=2000),
    "job among 200 kinds": Workload(jobs=1000, kinds=200),
    "refill among 100 kinds": Workload(jobs=500, kinds=100, slots=1, run_s=0.01),
    "step": Workload(jobs=1, steps=1000),
}
