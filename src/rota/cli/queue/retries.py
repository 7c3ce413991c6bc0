"""`rota jobs retry`: requeues ended jobs, either by ID or all failed jobs that match a filter."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated

import msgspec
from click.exceptions import Exit

from rota.cli.options import confirm
from rota.cli.parameters import Option
from rota.cli.queue.by_filter import FilterCommand
from rota.errors import SettingsError, StepError
from rota.io import terminal
from rota.io.actor import current_actor
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import REFUSALS, ActionOutcome, ActionResult, Actor, outlasts_run_now
from rota.queue.admin.consequences import side_effect
from rota.queue.admin.io.actions import JobActions
from rota.queue.admin.io.retries import preview, read_awaited, read_dependents
from rota.queue.admin.io.statements import admin_statements
from rota.queue.history.retry_order import awaited_first
from rota.queue.history.retry_plan import APPLIED, NO_CHOICE, RetryPlan, StepChoice, listed, plan_of
from rota.queue.io.pauses import name_pauses
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.job import Retried, RetryOutcome, State
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.pause import PauseTarget, describe_pauses
from rota.queue.payloads.codec import check_text
from rota.settings import shortened
lazy from rota.cli.queue.names import suggestion
lazy from rota.queue.monitor.waits import describe_waits

KeepSignals = Annotated[
    bool, Option("--keep-signals", help="With --restart or --from-step, keep the signals that the job received.")
]

RUNNER_REASON = "a runner job has one terminal state; retry the job that opened the session, or create a new one"
CHOOSE = "Choose --restart, or --from-step with the first step that was undone. If none was, use --keep-steps."
KEEP_SIGNALS = "With --keep-signals, a retry keeps the signals that the job has received."
JOBS_SHOWN = 20
"""The most jobs in each list of a plan. The JSON output has all of them."""
_PLAN_FIELDS = ("id", "kind", "state", "outcome", "holder", "repeats", "awaited", "notes")
_SKIPS = (ActionOutcome.LOCKED, ActionOutcome.NEEDS_CHOICE, ActionOutcome.NO_SUCH_STEP)


def checked_choice(choice: StepChoice) -> StepChoice:
    """Returns the options about steps. Raises `SettingsError` if they contradict each other."""
    if choice.from_step is not None and choice.restart:
        raise SettingsError("Give either --from-step or --restart, not both.")
    if choice.keep_steps and choice.clears:
        raise SettingsError("Give only one of --restart, --from-step and --keep-steps.")
    if choice.keep_signals and not choice.clears:
        raise SettingsError("--keep-signals needs --restart or --from-step. Any other retry keeps the signals anyway.")
    check_text("--from-step", choice.from_step)
    return choice


async def retry_each(
    store: Store,
    ids: Sequence[JobId],
    choice: StepChoice = NO_CHOICE,
    *,
    with_dependents: bool = False,
    dry_run: bool = False,
    as_json: bool,
) -> None:
    """Retries the given jobs and prints the plan for each. Exits with status 1 if any was not requeued.

    Raises:
        StepError: One of the jobs lacks the chosen step. No job was changed.
    """
    if choice.from_step is not None:
        await _require_step(store, ids, choice.from_step)
    database = store.database
    dependent_ids = await read_dependents(database, ids)
    plans = await preview(database, ids, choice, dependents=dependent_ids)
    # The JSON output lists the dependents under each job. A retry changes them, so they are read first.
    dependents_of = {}
    if as_json and dependent_ids:
        dependents_of = {job_id: await read_dependents(database, [job_id]) for job_id in ids}

    descriptions = {}
    results = {}
    for job_id in awaited_first(ids, await read_awaited(database, ids)):
        if not dry_run:
            plans[job_id], descriptions[job_id] = await _retry(store, job_id, choice)
        elif job_id in plans:
            descriptions[job_id] = _predict(plans[job_id])
        else:
            continue
        results[job_id] = Retried(job_id, plans[job_id].outcome, plans[job_id].holder)
    plans = await name_pauses(queue_statements(database).fetch, plans)
    if with_dependents and not dry_run:
        plans |= await JobActions(database).retry_dependents(dependent_ids, actor=Actor(current_actor(), None))

    dependents = [plans[job_id] for job_id in dependent_ids if job_id in plans]
    reported = [results[job_id] for job_id in ids if job_id in results]
    if as_json:
        terminal.print_json(
            [_as_json(one) | _details_json(one.id, dependents_of.get(one.id, ()), plans) for one in reported]
        )
    else:
        for result in reported:
            _print(f"{result.id} {descriptions[result.id]}")
            _print_details(plans.get(result.id))
        _print_dependents(dependents, with_dependents=with_dependents, dry_run=dry_run)
        if dry_run:
            _print("Dry run: nothing was changed.")
    if not dry_run and not _are_all_queued(reported, dependents, with_dependents=with_dependents):
        raise Exit(1)


def _print_dependents(plans: Sequence[RetryPlan], *, with_dependents: bool, dry_run: bool) -> None:
    if not with_dependents:
        _print_plans("Dependents, if you add --dependents", plans, _predict)
    elif dry_run:
        _print_plans("Dependents", plans, _predict)
    else:
        _print_plans("Dependents", plans, _describe)


def _are_all_queued(results: Sequence[Retried], dependents: Sequence[RetryPlan], *, with_dependents: bool) -> bool:
    outcomes = {result.outcome for result in results}
    if with_dependents and dependents:
        # An earlier command may have retried the job itself.
        outcomes -= {RetryOutcome.LEASED, RetryOutcome.DONE}
        outcomes |= {plan.outcome for plan in dependents}
    return outcomes <= {RetryOutcome.QUEUED}


async def _require_step(store: Store, ids: Sequence[JobId], name: str) -> None:
    """Raises `StepError` unless each of the jobs has a step of this name."""
    for job_id in ids:
        stored = await store.steps.load(job_id)
        names = [step.name for step in stored.steps if step.number is not None]
        if name in names:
            continue
        hint = " It has no steps."
        if names:
            hint = suggestion(name, names) or f" Its steps: {shortened(', '.join(names))}"
        raise StepError(f"Job {job_id} has no step {shortened(name)!r}.{hint}")


async def _retry(store: Store, job_id: JobId, choice: StepChoice) -> tuple[RetryPlan, str]:
    """Retries one job. Returns the plan and its description, which says so if the job still cannot continue."""
    queries = WaitQueries(store.database)
    before = (await queries.waits_by_id([job_id])).get(job_id, [])
    result = plan_of(job_id, await store._retry_jobs([job_id], choice))
    rows = await store.show(job_id) if result.outcome in APPLIED else []
    if not rows:
        return result, _describe(result)
    (row,) = rows
    if result.outcome is RetryOutcome.CANCELLED:
        return result, f"was cancelled again: {row.last_error}"
    waits = (await queries.waits(rows)).get(job_id, [])
    if not waits and choice.clears:
        return result, f"is queued, and runs again from {_starting_point(choice)}"
    # A retry cuts short only the backoff of a step. At any other wait, the job is suspended again.
    if not waits and outlasts_run_now(before):
        waits = before
    if waits:
        return result, f"is queued, but still waits for {describe_waits(waits, row.now)}"
    return result, _describe(result)


def _starting_point(choice: StepChoice) -> str:
    if choice.restart:
        return "its first step"
    return f"step {choice.from_step}"


@dataclass(frozen=True)
class RetryMatching(FilterCommand):
    """`rota jobs retry` with a filter. Its plan names the jobs that need attention, and the dependents."""

    with_dependents: bool = False
    matching: set[JobId] = field(default_factory=set)
    noted: list[RetryPlan] = field(default_factory=list)
    """The plans of the matching jobs that have notes for the user, or that may be refused."""
    pauses: set[PauseTarget] = field(default_factory=set)
    dependents: set[JobId] = field(default_factory=set)
    left: list[RetryPlan] = field(default_factory=list)
    """The dependents that could not be retried."""

    async def _count_page(self, database: Database, ids: list[JobId]) -> int:
        self.matching.update(ids)
        plans = await preview(database, ids, self.choice, by_filter=True)
        self.noted.extend(plan for plan in plans.values() if plan.notes or plan.holder or plan.awaited)
        for plan in (await name_pauses(queue_statements(database).fetch, plans)).values():
            self.pauses.update(plan.pauses)
        self.dependents.update(set(await read_dependents(database, ids)) - self.matching)
        self.dependents.difference_update(ids)
        return len(ids)

    def _to_check(self) -> list[RetryPlan]:
        """Returns the noted plans, except of jobs that only wait for a job which is retried with another page."""
        refused = set[JobId]()
        for plan in sorted(self.noted, key=lambda plan: plan.id):
            is_freed = plan.outcome is RetryOutcome.CANCELLED and self.matching.issuperset(plan.awaited)
            if plan.outcome is not RetryOutcome.QUEUED and not (is_freed and refused.isdisjoint(plan.awaited)):
                refused.add(plan.id)
        return [plan for plan in self.noted if plan.notes or plan.id in refused]

    def _print_plan(self) -> None:
        refused_first = sorted(self._to_check(), key=lambda plan: plan.outcome is RetryOutcome.QUEUED)
        _print_plans("Jobs to check", refused_first, _predict)
        if self.choice.clears and self.matching:
            start = _starting_point(self.choice)
            _print(f"Every job runs again from {start}, and repeats the effects of its finished steps.")
        if self.pauses:
            _print(f"Retried jobs do not start during {describe_pauses(self.pauses)}.")
        if self.dependents:
            verb = "are retried too if they can continue" if self.with_dependents else "need --dependents"
            _print(f"Dependents that {verb}: {listed('job', sorted(self.dependents))}")

    async def _finish(self, database: Database, actor: Actor, outcomes: Counter[ActionOutcome]) -> None:
        if not self.with_dependents:
            return
        plans = await JobActions(database).retry_dependents(sorted(self.dependents), actor=actor)
        for plan in plans.values():
            if plan.outcome is RetryOutcome.QUEUED:
                outcomes[ActionOutcome.RETRIED] += 1
            else:
                self.left.append(plan)

    def _report(self, counts: Counter[State], outcomes: Counter[ActionOutcome], **flags: bool) -> None:
        super()._report(counts, outcomes, **flags)
        if not self.as_json:
            _print_plans("Dependents", self.left, _describe)
        if self.left:
            raise Exit(1)

    def _summary(
        self, counts: Mapping[State, int], outcomes: Counter[ActionOutcome], **flags: bool
    ) -> dict[str, object]:
        return super()._summary(counts, outcomes, **flags) | self._plan_json()

    def _plan_json(self) -> dict[str, object]:
        plan = {
            "plans": [_plan_as_json(one) for one in (*self._to_check(), *self.left)],
            "dependents": sorted(self.dependents),
            "pauses": sorted(self.pauses),
        }
        return {name: msgspec.to_builtins(value) for name, value in plan.items() if value}


@dataclass(frozen=True)
class RetryFailed(RetryMatching):
    """`rota jobs retry --failed`, which reports by kind. Runner jobs are skipped without making it fail."""

    failed: Counter[str] = field(default_factory=Counter)
    skipped: Counter[str] = field(default_factory=Counter)
    held: list[Retried] = field(default_factory=list)

    async def _count_page(self, database: Database, ids: list[JobId]) -> int:
        await super()._count_page(database, ids)
        rows = await admin_statements(database).fetch("kinds.sql", ids)
        total = 0
        for kind, for_runner, jobs in rows:
            if for_runner:
                self.skipped[kind] += jobs
            else:
                self.failed[kind] += jobs
                total += jobs
        return total

    def _tally(self, outcomes: Counter[ActionOutcome], results: list[ActionResult]) -> None:
        for result in results:
            if result.outcome is not ActionOutcome.RUNNER_JOB:
                outcomes[result.outcome] += 1
            if result.outcome is ActionOutcome.KEY_HELD:
                self.held.append(Retried(result.id, RetryOutcome.HELD, result.holder))

    def _print_counts(self, counts: Counter[State]) -> None:
        for kind, count in sorted(self.failed.items()):
            _print(f"{kind}: {count:,} failed")
        for kind, count in sorted(self.skipped.items()):
            _print(f"{kind}: {count:,} skipped: {RUNNER_REASON}")
        if not counts:
            message = "No job was retried." if self.skipped else "No matching failed jobs."
            _print(message)

    def _confirm(self, counts: Counter[State]) -> None:
        total = counts.total()
        unconfirmed = f"{total:,} failed jobs would run again: add --yes to retry them."
        confirm(f"Retry {total:,} jobs?", unconfirmed=unconfirmed, as_json=self.as_json)

    def _summary(
        self, counts: Mapping[State, int], outcomes: Counter[ActionOutcome], **flags: bool
    ) -> dict[str, object]:
        skipped = [{"kind": kind, "count": n, "reason": RUNNER_REASON} for kind, n in sorted(self.skipped.items())]
        summary: dict[str, object] = {
            "failed": dict(sorted(self.failed.items())),
            "queued": outcomes[ActionOutcome.RETRIED],
            "held": [_as_json(one) for one in reversed(self.held)],
        }
        refusals = {outcome.value: outcomes[outcome] for outcome in _SKIPS}
        optional = {"skipped": skipped, **refusals, **self._plan_json(), **flags}
        return summary | {name: value for name, value in optional.items() if value}

    def _print_outcomes(self, outcomes: Counter[ActionOutcome]) -> None:
        queued = outcomes[ActionOutcome.RETRIED]
        _print(f"{queued:,} queued{side_effect(ActionOutcome.RETRIED, queued, self._findings.effects)}")
        for result in reversed(self.held):
            _print(f"{result.id} {_describe(result)}")
        for outcome in _SKIPS:
            if outcomes[outcome]:
                _print(f"{outcomes[outcome]:,} skipped: {REFUSALS[outcome]}")


def _print(line: str, indent: int = 0) -> None:
    terminal.out.print(" " * indent, terminal.plain(line), sep="", soft_wrap=True)


def _print_plans(title: str, plans: Sequence[RetryPlan], describe: Callable[[RetryPlan], str]) -> None:
    if plans:
        _print(f"{title}:")
    for plan in plans[:JOBS_SHOWN]:
        _print(f"{plan.id} ({plan.kind}) {describe(plan)}", 2)
        _print_details(plan, indent=4)
    if len(plans) > JOBS_SHOWN:
        _print(f"and {len(plans) - JOBS_SHOWN:,} more, which --json lists", 2)


def _print_details(plan: RetryPlan | None, indent: int = 2) -> None:
    if plan is None:
        return
    if plan.outcome is RetryOutcome.QUEUED and plan.repeats:
        _print(f"It continues at {listed('step', plan.repeats)}.", indent)
    if plan.awaited:
        _print(f"It depends on {listed('job', plan.awaited)}, which did not succeed.", indent)
    for note in plan.notes:
        _print(note, indent)
    if plan.advises_restart and not plan.stays_cancelled:
        _print(CHOOSE, indent)
    if plan.signals:
        _print(KEEP_SIGNALS, indent)


def _details_json(job_id: JobId, dependents: Sequence[JobId], plans: Mapping[JobId, RetryPlan]) -> dict[str, object]:
    notes = plans[job_id].notes if job_id in plans else []
    details = {"notes": notes, "dependents": [_plan_as_json(plans[other]) for other in dependents if other in plans]}
    return {name: msgspec.to_builtins(value) for name, value in details.items() if value}


def _plan_as_json(plan: RetryPlan) -> dict[str, object]:
    return {name: getattr(plan, name) for name in _PLAN_FIELDS}


def _predict(plan: RetryPlan) -> str:
    """Like `_describe`, for a retry that has not happened."""
    return _describe(plan).replace("is queued", "would be queued").replace("was not", "would not be")


def _as_json(result: Retried) -> dict[str, object]:
    fields = msgspec.structs.asdict(result)
    if result.outcome is RetryOutcome.RUNNER:
        fields["reason"] = RUNNER_REASON
    return fields


def _describe(result: Retried | RetryPlan) -> str:
    doubt = "its work may have been undone"
    if isinstance(result, RetryPlan) and result.late_winners:
        doubt = "the loser of a race would win it"
    elif isinstance(result, RetryPlan) and result.is_outdated:
        doubt = "it is an outdated version"
    elif isinstance(result, RetryPlan) and result.stays_cancelled:
        doubt = "it has compensated"
    holder = "another job" if result.holder is None else f"job {result.holder}"
    return {
        RetryOutcome.QUEUED: "is queued",
        RetryOutcome.DELETED: "was not retried: it has been deleted, so enqueue it again",
        RetryOutcome.LEASED: "is running and was not changed",
        RetryOutcome.DONE: "is done; enqueue a new job to do it again",
        RetryOutcome.HELD: f"was not retried: {holder} holds its key",
        RetryOutcome.RUNNER: f"was not retried: {RUNNER_REASON}",
        RetryOutcome.NEEDS_CHOICE: f"was not retried: {doubt}",
    }.get(result.outcome, "was not retried")
