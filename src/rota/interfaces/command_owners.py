"""How a workspace learns whose work a command is, and what has become of that work.

A command's changes last as long as the code that ran it will not run again. See docs/guide/workspaces.md.
"""

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from enum import Enum, auto
from typing import Protocol


@dataclass(frozen=True, slots=True)
class Owner:
    """One try of a step, the code outside steps in one run of a job, or a block outside jobs.

    Attributes:
        id: Distinguishes it from all other owners of the execution.
        run: The epoch of the job's lease. None outside jobs.
        step: The step's name, if it is one.
        tries: The number of the step's try.
        generation: How often the job's steps had been cleared.
    """

    id: str
    run: int | None = None
    step: str | None = None
    tries: int = 0
    generation: int = 0


class Fate(Enum):
    """What has become of an owner."""

    RUNNING = auto()
    FINISHED = auto()
    AHEAD = auto()
    """It is a finished step that the replay has not reached."""
    FAILED = auto()
    """It has ended without finishing, so it runs again or never counts."""
    UNRECORDED = auto()
    """The job has no record of it: it is a step that was cleared, or a block outside jobs."""


class Owners(Protocol):
    """The owners of one execution, as one of its runs knows them."""

    def current(self) -> Owner:
        """Returns the owner of the caller's commands."""
        ...

    def before_finish(self, owner: Owner, key: str, action: Callable[[], Awaitable[object]]) -> None:
        """Has `action` called, once for each key, when a running owner has succeeded but is not yet recorded."""
        ...

    def fate(self, owner: Owner) -> Awaitable[Fate]:
        """Returns what has become of an owner."""
        ...

    def starts_over(self) -> Awaitable[bool]:
        """Returns whether this run repeats all the work of the earlier ones."""
        ...


class JobRecords(Protocol):
    """What the database keeps about the job that has a workspace."""

    def repeated_steps(self) -> Awaitable[Collection[str]]:
        """Returns the finished steps that manual retries have cleared, each as `EPOCH:NAME`."""
        ...

    def interrupted_runs(self) -> Awaitable[Collection[int]]:
        """Returns the epochs of the recent runs that ended in another way than by `Snooze`, `Yield` or `Again`."""
        ...
