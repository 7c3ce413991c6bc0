"""The jobs that are related to one job, which `JobInspector.related` reads."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rota.model.ids import JobId
from rota.queue.job import State
from rota.queue.monitor.waits import Waiting

JOBS_SHOWN: Final = 10
"""The default number of jobs that are listed of each group."""
COUNTED_MAX: Final = 50_000
"""The most jobs of a group that are counted. Spawned children and joins never have more."""
JOINS_MAX: Final = 20
"""The most joins of a job that are listed. Those that are waiting come first, and then the latest."""


@dataclass(frozen=True, slots=True)
class RelatedJob:
    """A job that is related to another.

    Attributes:
        state: Its current state. For a job that has been deleted, the state in which it ended.
        exists: False if it has been deleted.
        step: For a child, also in a join, the spawn that added it. For a dependent, the join in which it waits, or None
            for `after`.
        waits: What it is waiting for, if anything.
        error: Why it failed or was cancelled.
    """

    id: JobId
    kind: str
    state: State
    exists: bool = True
    step: str | None = None
    waits: Sequence[Waiting] = ()
    error: str | None = None


@dataclass(frozen=True, slots=True)
class RelatedGroup:
    """Jobs with the same relation to a job, without those of other tenants.

    Attributes:
        jobs: Some or all of them, in order. Of a large group, the failed ones are listed first and the done ones last.
        counts: All of them, by state. Unless `exact`, there are more.
        name: The name of a join.
    """

    jobs: Sequence[RelatedJob] = ()
    counts: Mapping[State, int] = field(default_factory=dict)
    exact: bool = True
    name: str | None = None

    @property
    def total(self) -> int:
        """The number of its jobs, including those that are not listed."""
        return sum(self.counts.values())


@dataclass(frozen=True, slots=True)
class Related:
    """The neighbours of a job in the graph of jobs.

    Attributes:
        parent: The job that spawned or enqueued it.
        children: The jobs whose parent it is.
        joins: The jobs of each of its joins. They are usually its children.
        predecessors: The jobs that it was enqueued `after`.
        dependents: The jobs that were enqueued after it or that join it.
    """

    parent: RelatedJob | None = None
    children: RelatedGroup = field(default_factory=RelatedGroup)
    joins: Sequence[RelatedGroup] = ()
    predecessors: RelatedGroup = field(default_factory=RelatedGroup)
    dependents: RelatedGroup = field(default_factory=RelatedGroup)

    def __bool__(self) -> bool:
        return self.parent is not None or any(
            group.jobs for group in (self.children, *self.joins, self.predecessors, self.dependents)
        )
