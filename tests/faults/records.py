"""A timeline of handler steps, which worker processes write and the test checks afterwards.

Each process appends one line per step to its own file, so a killed process leaves a record of what it had done. Times
are on the system's monotonic clock, which all processes of a machine share.

A `Run` is one try of one job. `faults_of` searches for two violations: overlapping runs of one job, and a step under an
old epoch after a newer one has started.
"""

import os
import threading
import time
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from uuid import UUID

from rota.queue.job import ClaimedJob

START, MOVE, END, STOPPED = "start", "move", "end", "stopped"
"""The types of step: the handler started, did a piece of work, finished, or cleaned up after being stopped."""

SUFFIX = ".steps"
PULSE = ".pulse"
"""The suffix of the file in which a handler that holds the GIL continuously writes the time."""


class Recorder:
    """Writes the steps of this process.

    Args:
        folder: The folder with the files of all processes.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._files: dict[int, int] = {}

    @property
    def _file(self) -> int:
        """Opened on first use, because a file of its own at import would keep the process from being forked."""
        if (pid := os.getpid()) not in self._files:
            path = self._folder / f"{pid}-{os.urandom(3).hex()}{SUFFIX}"
            self._files.setdefault(pid, os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC))
        return self._files[pid]

    def record(self, what: str, job: ClaimedJob) -> None:
        """Writes one step. The clock is read first, so that a slow write does not affect the step's time."""
        at_ns = time.monotonic_ns()
        line = f"{at_ns} {what} {job.id} {job.lease.epoch} {job.tries} {threading.get_native_id()}\n"
        os.write(self._file, line.encode())


@dataclass(slots=True)
class Step:
    """One recorded step.

    Attributes:
        taken_ns: The time that counts when checking for overlaps. See `backdate_interrupted_steps`.
    """

    at_ns: int
    what: str
    job_id: UUID
    epoch: int
    tries: int
    pid: int
    thread: int
    taken_ns: int


@dataclass(frozen=True, slots=True)
class Pause:
    """A process was suspended (SIGSTOP) from before `from_ns` until after `to_ns`."""

    pid: int
    from_ns: int
    to_ns: int


@dataclass(slots=True)
class Faults:
    """The suspensions and kills that the test caused, by process ID."""

    pauses: list[Pause] = field(default_factory=list)
    killed_ns: dict[int, int] = field(default_factory=dict)


@dataclass(slots=True)
class Run:
    """One try of one job, with its steps in order."""

    job_id: UUID
    epoch: int
    pid: int
    steps: list[Step]

    @property
    def start_ns(self) -> int:
        return self.steps[0].at_ns

    @property
    def ended(self) -> bool:
        """Whether the handler finished."""
        return any(step.what == END for step in self.steps)

    def until_ns(self, faults: Faults) -> int:
        """Returns until when the run was active: its last step if it finished, or else its stop or kill."""
        last = max(step.taken_ns for step in self.steps if step.what != STOPPED)
        if self.ended:
            return last
        end = next((step.at_ns for step in self.steps if step.what == STOPPED), faults.killed_ns.get(self.pid, last))
        # A suspended process was not running, and may have found its lease expired when it resumed.
        return max(last, min([end, *(p.from_ns for p in faults.pauses if p.pid == self.pid and last < p.to_ns)]))


def read_steps(folder: Path) -> list[Step]:
    """Returns the complete lines of all processes, ordered by time."""
    steps = []
    for path in folder.glob(f"*{SUFFIX}"):
        pid = int(path.name.partition("-")[0])
        for line in path.read_text().splitlines(keepends=True):
            if line.endswith("\n"):
                at_ns, what, job_id, epoch, tries, thread = line.split()
                when = int(at_ns)
                steps.append(Step(when, what, UUID(job_id), int(epoch), int(tries), pid, int(thread), when))
    return sorted(steps, key=lambda step: step.at_ns)


def backdate_interrupted_steps(steps: Iterable[Step], pauses: Iterable[Pause]) -> None:
    """Backdates each thread's first step after a suspension to the start of that suspension.

    A process can be suspended between checking its lease and taking a step, and cannot prevent that. It affects one
    step per thread, because the lease is checked again before the next.
    """
    by_process: dict[int, list[Step]] = defaultdict(list)
    for step in steps:
        by_process[step.pid].append(step)
    for pause in pauses:
        seen = set()
        for step in by_process[pause.pid]:
            if step.at_ns > pause.to_ns and step.thread not in seen:
                seen.add(step.thread)
                step.taken_ns = pause.from_ns


def runs_of(steps: Iterable[Step]) -> Mapping[UUID, list[Run]]:
    """Returns the runs of each job, ordered by epoch."""
    found: dict[tuple[UUID, int, int], list[Step]] = defaultdict(list)
    for step in steps:
        found[step.job_id, step.epoch, step.pid].append(step)
    runs: dict[UUID, list[Run]] = defaultdict(list)
    for (job_id, epoch, pid), own in found.items():
        runs[job_id].append(Run(job_id, epoch, pid, sorted(own, key=lambda step: step.at_ns)))
    for each in runs.values():
        each.sort(key=lambda run: (run.epoch, run.start_ns))
    return runs


def faults_of(runs: Mapping[UUID, list[Run]], faults: Faults) -> list[str]:
    """Returns a description of each violation, or an empty list."""
    found = []
    for job_id, tries in runs.items():
        for run in tries:
            starts = sum(step.what == START for step in run.steps)
            if starts != 1 or run.steps[0].what != START:
                found.append(f"job {job_id}: {starts} starts under one epoch: {_shown(run)}")
        before = tries[0]
        for run in tries[1:]:
            if run.epoch == before.epoch:
                found.append(f"job {job_id}: one epoch in two processes: {_shown(before)} and {_shown(run)}")
            over_ms = (before.until_ns(faults) - run.start_ns) / 1e6
            if over_ms > 0:
                found.append(f"job {job_id}: two runs at once for {over_ms:.3f} ms: {_shown(before)} and {_shown(run)}")
            if run.until_ns(faults) > before.until_ns(faults):
                before = run
    return found


def _shown(run: Run) -> str:
    steps = ", ".join(f"{step.what} {step.at_ns / 1e9:.6f} (thread {step.thread})" for step in run.steps)
    return f"[epoch {run.epoch}, process {run.pid}: {steps}]"
