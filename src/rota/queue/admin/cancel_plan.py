"""Plans a cancellation or a deletion. Every way for an operator to do either asks `plan_cancels`.

A job does not end alone. The jobs that were to run after it, and the duplicates that wait for its outcome, are
cancelled with it, and so are theirs. A running job is only asked to stop, so its dependents end later. A deletion
cancels an open job first, without compensation.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct, structs

from rota.model.ids import JobId
from rota.queue.admin.actions import (
    CHANGES,
    Action,
    ActionOutcome,
    Actor,
    Subject,
    is_built_in,
    is_periodic,
    refusal,
)
from rota.queue.admin.next_runs import is_spared
from rota.queue.job import State
from rota.queue.monitor.search import SearchFilter


class CancelFacts(Struct, frozen=True, kw_only=True):
    """The stored facts about a job. `Subject` describes most of them.

    Attributes:
        key: Its uniqueness key.
        compensates: Whether it is open, and has begun work that its task undoes if it is cancelled.
        parked: Whether it waits for its order key or its limit key.
    """

    id: JobId
    kind: str
    state: State
    tenant: str | None = None
    key: str | None = None
    for_runner: bool = False
    compensates: bool = False
    may_still_run: bool = False
    batch_open: bool = False
    parked: bool = False


class Dependent(Struct, frozen=True, kw_only=True):
    """An open job that waits for the job `awaited_id`. Unless it `is_cancelled` with that job, it continues."""

    awaited_id: JobId
    id: JobId
    kind: str
    state: State = State.QUEUED
    tenant: str | None = None
    is_cancelled: bool = True


class CancelPlan(Struct, frozen=True, kw_only=True):
    """What a cancellation or a deletion does to a job, and to the jobs that wait for it.

    Attributes:
        outcome: `CANCELLED`, `STOPPING` or `DELETED`, or the reason why the job stays. `PERIODIC` is a spared next run.
        compensates: Whether it first runs the steps that undo its work.
        skips_compensation: Whether it ends without those steps.
        is_next_run: Whether it is the next run of a schedule in the code.
        dependents: The jobs that are cancelled when it ends. Each is in the plan of only one job.
        released: The jobs that stop waiting for it or for those dependents, and continue.
        is_partial: Whether a preview has left out further dependents.
    """

    id: JobId
    kind: str
    state: State
    outcome: ActionOutcome
    compensates: bool = False
    skips_compensation: bool = False
    is_next_run: bool = False
    dependents: list[Dependent] = []
    released: list[Dependent] = []
    is_partial: bool = False

    @property
    def has_consequences(self) -> bool:
        """Whether the user must know more about it than that it ends or stays."""
        is_special = self.outcome is ActionOutcome.STOPPING or self.skips_compensation or self.is_next_run
        return is_special or self.is_partial or bool(self.dependents or self.released)


def plan_cancels(
    action: Action,
    jobs: Sequence[CancelFacts],
    dependents: Iterable[Dependent],
    *,
    actor: Actor,
    force: bool = False,
    selected_by: SearchFilter | None = None,
    is_partial: bool = False,
) -> list[CancelPlan]:
    """Plans an action on several jobs together. The jobs of tenants that the actor may not see are left out.

    Args:
        action: `CANCEL` or `DELETE`.
        jobs: Their facts.
        dependents: The jobs that wait for them, directly or through others.
        actor: The user.
        force: Whether a cancellation skips the compensation.
        selected_by: The filter that has selected the jobs, or None if the user has named each by its ID.
        is_partial: Whether there are more dependents than were read.
    """
    visible = [job for job in jobs if _may_see(actor, job.tenant)]
    plans = {job.id: _plan(action, job, actor, force=force, selected_by=selected_by) for job in visible}
    waiting_for = defaultdict[JobId, list[Dependent]](list)
    for dependent in dependents:
        waiting_for[dependent.awaited_id].append(dependent)

    changed = [plan for plan in plans.values() if plan.outcome in CHANGES]
    ending = {plan.id for plan in changed}
    # A dependent of several jobs ends with the first of them.
    changed.sort(key=lambda plan: plan.outcome is ActionOutcome.STOPPING)
    cancelled = {plan.id: _cancelled_with(plan.id, waiting_for, ending) for plan in changed}
    for job_id, others in cancelled.items():
        awaited = [job_id, *(one.id for one in others)]
        released = [one for other in awaited for one in waiting_for[other] if one.id not in ending]
        plans[job_id] = structs.replace(
            plans[job_id],
            dependents=[one for one in others if _may_see(actor, one.tenant)],
            released=[one for one in released if _may_see(actor, one.tenant)],
            is_partial=is_partial,
        )
    return list(plans.values())


def as_applied(plan: CancelPlan, state: State | None) -> CancelPlan:
    """Returns a plan with its real outcome. `state` is the store's answer, or None if the job had ended."""
    if state is None:
        return CancelPlan(id=plan.id, kind=plan.kind, state=plan.state, outcome=ActionOutcome.ENDED)
    if plan.outcome is ActionOutcome.DELETED:
        return plan
    return structs.replace(plan, outcome=outcome_of_cancel(state))


def outcome_of_cancel(state: State) -> ActionOutcome:
    """Converts the state that a store's `cancel` returns for a job."""
    return ActionOutcome.CANCELLED if state is State.CANCELLED else ActionOutcome.STOPPING


def _plan(
    action: Action, job: CancelFacts, actor: Actor, *, force: bool, selected_by: SearchFilter | None
) -> CancelPlan:
    is_next_run = job.state is State.QUEUED and is_periodic(job.kind, job.key)
    compensates = job.compensates and action is Action.CANCEL and not force
    subject = Subject(
        job.state,
        for_runner=job.for_runner,
        built_in=is_built_in(job.kind),
        may_still_run=job.may_still_run,
        batch_open=job.batch_open,
    )
    if actor.tenant is not None and job.tenant is None:
        outcome = ActionOutcome.NOT_OWNED
    elif refused := refusal(action, subject, actor=actor):
        outcome = refused
    elif is_next_run and selected_by is not None and is_spared(job.id, job.kind, selected_by):
        outcome = ActionOutcome.PERIODIC
    elif action is Action.DELETE:
        outcome = ActionOutcome.DELETED
    elif compensates or job.state is State.LEASED:
        outcome = ActionOutcome.STOPPING
    else:
        outcome = ActionOutcome.CANCELLED
    return CancelPlan(
        id=job.id,
        kind=job.kind,
        state=job.state,
        outcome=outcome,
        compensates=compensates and outcome in CHANGES,
        skips_compensation=job.compensates and not compensates and outcome in CHANGES,
        is_next_run=is_next_run,
    )


def _cancelled_with(
    job_id: JobId, waiting_for: Mapping[JobId, Sequence[Dependent]], ending: set[JobId]
) -> list[Dependent]:
    """Returns the jobs that end with this one and are not in `ending`, the nearest first, and adds them to it."""
    found = []
    unvisited = deque([job_id])
    while unvisited:
        for dependent in waiting_for.get(unvisited.popleft(), ()):
            if dependent.is_cancelled and dependent.id not in ending:
                ending.add(dependent.id)
                found.append(dependent)
                unvisited.append(dependent.id)
    return found


def _may_see(actor: Actor, tenant: str | None) -> bool:
    return actor.tenant is None or tenant in (None, actor.tenant)
