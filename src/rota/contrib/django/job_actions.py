"""Plans and applies the admin's retries and cancellations on Django's connection.

Each job is changed by a statement of its own, because a statement that waits for a row while it locks others can
deadlock with an enqueue.
"""

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

from msgspec import structs

from rota.contrib.django import conf
from rota.contrib.django.admin_contents import masks_of
from rota.formats.hints import ROTA
from rota.io.without_loop import without_loop
from rota.model.ids import JobId
from rota.queue.admin.actions import (
    CHANGES,
    REFUSALS,
    Action,
    ActionOutcome,
    ActionResult,
    Actor,
    Subject,
    refusal,
    result_of,
)
from rota.queue.admin.cancel_confirmation import is_confirmed, seen_jobs
from rota.queue.admin.cancel_plan import CancelPlan
from rota.queue.admin.consequences import consequences, jobs_were, result_of_cancel
from rota.queue.admin.io.cancels import cancel_jobs, read_cancel_plans
from rota.queue.admin.io.statements import admin_sql
from rota.queue.admin.next_runs import ticked
from rota.queue.client.io import adapters
from rota.queue.history.retry_order import awaited_first
from rota.queue.history.retry_plan import RetryPlan, listed
from rota.queue.io.pauses import name_pauses
from rota.queue.io.retries import read_plans, retry_jobs
from rota.queue.io.statements import queue_sql
from rota.queue.monitor.search import SearchFilter

NOTES_SHOWN: Final = 20
"""The most jobs whose notes are shown."""
PREVIEW_MAX: Final = 1000
"""The most jobs whose retry is planned for a confirmation. The plan of a job reads its steps."""


class Retry:
    """The retry of the jobs of a queryset. `by_filter` says that the user has not ticked them."""

    action = Action.RETRY

    def __init__(self, jobs: Any, *, actor: Actor, by_filter: bool) -> None:
        self.states = dict(jobs.values_list("pk", "state"))
        self.by_filter = by_filter
        refusals = {job_id: refusal(self.action, Subject(state), actor=actor) for job_id, state in self.states.items()}
        self._refused = [ActionResult(job_id, outcome) for job_id, outcome in refusals.items() if outcome]
        ids = [job_id for job_id, outcome in refusals.items() if outcome is None]
        edges = [(row["job_id"], row["awaited_id"]) for row in _fetch_related("awaited.sql", ids)]
        self._ids = awaited_first(ids, edges)

    def warnings(self) -> list[str]:
        """Returns what the user must know before the retry."""
        plans = without_loop(read_plans(_run, self._ids[:PREVIEW_MAX], by_filter=self.by_filter))
        results = [*map(_result_of_retry, plans.values())]
        warnings = [*_job_notes(results), *self._left_dependents("These dependents stay as they are")]
        if len(self._ids) > PREVIEW_MAX:
            warnings.append(f"This preview has checked {PREVIEW_MAX:,} jobs. The retry checks all.")
        if not warnings:
            return []
        skipped = _refusals([*self._refused, *results])
        return [*(f"{count:,} will be skipped. {reason}" for reason, count in skipped.items()), *warnings]

    def apply(self) -> list[ActionResult]:
        """Retries the jobs."""
        plans: dict[JobId, RetryPlan] = {}
        for job_id in self._ids:
            plans |= without_loop(retry_jobs(_run, [job_id], by_filter=self.by_filter))
        return [*self._refused, *map(_result_of_retry, without_loop(name_pauses(_run, plans)).values())]

    def notes(self, results: Sequence[ActionResult]) -> list[str]:
        """Returns what the user must know afterwards, besides the number of changed jobs."""
        return [*_skipped(results), *_job_notes(results), *self._left_dependents("Dependents not retried")]

    def _left_dependents(self, words: str) -> list[str]:
        rows = _fetch_related("ended_dependents.sql", self._ids, None, None)
        left = [row["id"] for row in rows if row["id"] not in self.states]
        return [f"{words}: {listed('job', left)}."] if left else []


class Cancellation:
    """The cancellation of the jobs of a queryset, with the interface of `Retry`."""

    action = Action.CANCEL

    def __init__(self, jobs: Any, *, actor: Actor, by_filter: bool) -> None:
        self.states = dict(jobs.values_list("pk", "state"))
        self.by_filter = by_filter
        self._reason = f"Cancelled by {actor.name} in the admin"
        selected_by = SearchFilter() if by_filter else ticked(self.states)
        self._plans = without_loop(
            read_cancel_plans(_run, self.action, self.states, actor=actor, selected_by=selected_by)
        )

    def warnings(self) -> list[str]:
        """Returns what the user must know before the cancellation."""
        return [*map(str, consequences(self._plans))]

    def seen(self) -> str:
        """Returns the value with which a confirmation says what it has shown."""
        return seen_jobs(self._plans)

    def is_confirmed(self, seen: str | None) -> bool:
        """Whether it ends only jobs that a confirmation has shown."""
        return is_confirmed(seen, self._plans)

    def apply(self) -> list[ActionResult]:
        """Cancels the jobs."""
        applied: list[CancelPlan] = []
        # A dependent comes before the job that it waits for, which would otherwise cancel it before its turn.
        for plan in sorted(self._plans, key=lambda plan: plan.id, reverse=True):
            applied += without_loop(cancel_jobs(_run, [plan], reason=self._reason, at_commit=True)).plans
        return [*map(result_of_cancel, applied)]

    def notes(self, results: Sequence[ActionResult]) -> list[str]:
        """Returns what the user must know afterwards, besides the number of changed jobs."""
        spared = [plan for plan in self._plans if plan.outcome is ActionOutcome.PERIODIC]
        others = [result for result in results if result.outcome is not ActionOutcome.PERIODIC]
        return [*_skipped(others), *map(str, consequences(spared)), *_job_notes(others)]


def clock() -> datetime:
    """Returns the database's current time."""
    now: datetime = _fetch("SELECT clock_timestamp() AS now")[0]["now"]
    return now


def _result_of_retry(plan: RetryPlan) -> ActionResult:
    """The admin cannot clear steps, so it names the command that can."""
    if plan.advises_restart and not plan.stays_cancelled:
        hint = f"To run it from the beginning, use `{ROTA} jobs retry {plan.id} --restart`."
        plan = structs.replace(plan, notes=[*plan.notes, hint])
    return result_of(plan)


def _refusals(results: Sequence[ActionResult]) -> Counter[str]:
    return Counter(REFUSALS[result.outcome] for result in results if result.outcome not in CHANGES)


def _skipped(results: Sequence[ActionResult]) -> list[str]:
    return [f"{jobs_were(count)} skipped. {reason}" for reason, count in _refusals(results).items()]


def _job_notes(results: Sequence[ActionResult]) -> list[str]:
    """Returns the notes of the jobs, starting with those of the unchanged ones."""
    noted = sorted((result for result in results if result.notes), key=lambda result: result.outcome in CHANGES)
    shown = {result.id: " ".join(result.notes) for result in noted[:NOTES_SHOWN]}
    masks = masks_of(shown)
    notes = [f"Job {job_id}: {masks[job_id].text(text)}" for job_id, text in shown.items()]
    if len(noted) > NOTES_SHOWN:
        notes.append(f"Further jobs with such notes: {len(noted) - NOTES_SHOWN:,}.")
    return notes


async def _run(name: str, *args: Any) -> list[Any]:
    return _fetch(queue_sql(name, conf.schema()), *args)


def _fetch_related(name: str, ids: Sequence[JobId], *args: Any) -> list[Any]:
    return _fetch(admin_sql(name, conf.schema()), [*map(str, ids)], *args)


def _fetch(sql: str, *args: Any) -> list[Any]:
    return adapters.fetch_on_sync(conf.connection(), sql, args, schema=conf.schema())
