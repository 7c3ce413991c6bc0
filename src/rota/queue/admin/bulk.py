"""Bulk actions: which jobs one selects, and how its results add up."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from enum import StrEnum
from typing import Final
from uuid import UUID

from rota.model.ids import JobId
from rota.queue.admin.actions import APPLIES_TO, CHANGES, Action, ActionOutcome, ActionResult, Actor
from rota.queue.admin.consequences import NO_EFFECTS, SideEffects
from rota.queue.job import State
from rota.queue.monitor.search import SearchFilter

SKIPPED_MAX: Final = 20
"""How many unchanged jobs are stored as examples of each outcome."""


class BulkState(StrEnum):
    """The state of a bulk action. The last three are final."""

    RUNNING = "running"
    DONE = "done"
    ABORTED = "aborted"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class BulkPreview:
    """How many jobs an action would select at the time `as_of`. Unless `exact`, there may be more.

    For a delete, `queued` is the number of those that have yet to run.
    """

    count: int
    exact: bool
    as_of: datetime
    queued: int | None = None


@dataclass(frozen=True, slots=True)
class BulkAction:
    """An action on all jobs that match a filter.

    Attributes:
        filter: The filter as the user gave it. See `selection`.
        as_of: Jobs that were enqueued or that ended after this time are left alone.
        tenant: The tenant of the user who started it, or None for a user of the deployment.
        total: The number of jobs that matched at the start. Unless `total_exact`, there were at least that many.
        position: The next chunk has the ids below this. None before the first chunk.
        outcomes: The number of jobs with each outcome so far.
        skipped: The first `SKIPPED_MAX` jobs of each outcome that changed nothing.
        error: Why it failed.
        now: The database's time when it was read.
        to_queue: The destination of a move.
        effects: What it has done so far besides the outcomes.
        unchecked_below: The filter has yet to be checked in the jobs below this id, before any job is changed.
    """

    id: UUID
    action: Action
    filter: SearchFilter
    as_of: datetime
    state: BulkState
    tenant: str | None
    created_by: str
    created_at: datetime
    progressed_at: datetime
    ended_at: datetime | None
    aborted_by: str | None
    total: int
    total_exact: bool
    position: JobId | None
    outcomes: Mapping[ActionOutcome, int]
    skipped: Sequence[ActionResult]
    error: str | None
    now: datetime
    to_queue: str | None = None
    effects: SideEffects = NO_EFFECTS
    unchecked_below: JobId | None = None

    @property
    def actor(self) -> Actor:
        """The user who started it."""
        return Actor(self.created_by, self.tenant)

    @property
    def handled(self) -> int:
        """The number of jobs that it has changed or skipped."""
        return sum(self.outcomes.values())

    @property
    def dependents(self) -> int:
        """The number of other jobs that were cancelled with its jobs, or will be when those have stopped."""
        return self.effects.dependents + self.effects.later_dependents

    @property
    def changed(self) -> int:
        """The number of jobs that it has changed."""
        return sum(count for outcome, count in self.outcomes.items() if outcome in CHANGES)


def selection(action: Action, wanted: SearchFilter, *, actor: Actor, as_of: datetime) -> SearchFilter | None:
    """Narrows a filter to the jobs that the action applies to and the actor may change. None selects no job."""
    states = tuple(state for state in APPLIES_TO[action] if not wanted.states or state in wanted.states)
    if action is Action.DELETE and wanted.until is not None and not wanted.states and wanted.due is None:
        # A job that was enqueued long ago may be a reminder for next month.
        states = tuple(state for state in states if state is not State.QUEUED)
    if not states or (actor.tenant is not None and wanted.tenant not in (None, actor.tenant)):
        return None
    if action is Action.RUN_NOW and wanted.due:
        return None
    return replace(
        wanted,
        states=states,
        tenant=wanted.tenant if actor.tenant is None else actor.tenant,
        due=False if action is Action.RUN_NOW else wanted.due,
        as_of=as_of,
    )


def in_other_states(action: Action, wanted: SearchFilter) -> SearchFilter | None:
    """Selects the matching jobs that the action does not apply to. None selects no job.

    It may still apply to their children or dependents, as to the children of a parent that has ended.
    """
    states = tuple(state for state in wanted.possible_states if state not in APPLIES_TO[action])
    return replace(wanted, states=states) if states else None


def tally(bulk: BulkAction, results: Sequence[ActionResult]) -> tuple[dict[ActionOutcome, int], list[ActionResult]]:
    """Returns the `outcomes` and `skipped` of a bulk action after a chunk with these results."""
    outcomes, skipped = Counter(bulk.outcomes), list(bulk.skipped)
    for result in results:
        outcomes[result.outcome] += 1
        if result.outcome not in CHANGES and outcomes[result.outcome] <= SKIPPED_MAX:
            skipped.append(result)
    return dict(outcomes), skipped
