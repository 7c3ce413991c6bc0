"""The demo's own record of every call of a step's function, and its comparison with the steps that Rota has stored."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from rota.model.ids import JobId
from rota.queue.steps import Step, StepState


class Call(msgspec.Struct, frozen=True):
    """A step's function was called in a worker, during the run of a job that has this lease epoch."""

    job_id: JobId
    step: str
    epoch: int
    worker: str
    killed: bool = False
    """Whether this is the note that the worker is being killed during that call."""


class CallLog:
    """A file to which all workers append. A line is written at once, so it survives the death of its worker."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "calls.jsonl"

    def append(self, call: Call) -> None:
        """Adds a line."""
        with self.path.open("ab") as file:
            file.write(msgspec.json.encode(call) + b"\n")

    def read(self) -> list[Call]:
        """Returns all complete lines."""
        return [msgspec.json.decode(line, type=Call) for line in self.path.read_bytes().split(b"\n")[:-1]]


@dataclass(frozen=True, slots=True)
class Tally:
    """The calls of one step's function.

    Attributes:
        calls: All calls, in order.
        unfinished: How many of them were interrupted or failed before the step finished.
        repeated: How many of them came after the step had finished. It must be 0.
    """

    calls: list[Call]
    unfinished: int
    repeated: int


def tally(job_id: JobId, step: Step, log: Sequence[Call]) -> Tally:
    """Compares the calls of a step's function with the run in which Rota stored its result."""
    calls = [call for call in log if (call.job_id, call.step) == (job_id, step.name) and not call.killed]
    if step.state is not StepState.DONE or step.epoch is None:
        return Tally(calls, unfinished=len(calls), repeated=0)
    unfinished = sum(call.epoch < step.epoch for call in calls)
    return Tally(calls, unfinished, repeated=max(0, len(calls) - unfinished - 1))
