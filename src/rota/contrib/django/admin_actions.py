"""The actions of the Django admin on jobs, for users who have the `operate_job` permission."""

from typing import Any

from django.contrib import admin, messages
from django.forms import BooleanField
from django.http import HttpRequest

from rota.contrib.django import conf
from rota.formats.hints import ROTA
from rota.io.without_loop import without_loop
from rota.model.ids import JobId
from rota.queue.admin.io.statements import admin_sql
from rota.queue.client.io import adapters
from rota.queue.history.retry_order import awaited_first
from rota.queue.history.retry_plan import RetryPlan, listed
from rota.queue.io.retries import retry_jobs
from rota.queue.io.statements import queue_sql
from rota.queue.job import RetryOutcome

NOTES_SHOWN = 20
"""The most jobs whose plans are shown after a retry."""
_NOT_RETRIED = {
    RetryOutcome.HELD: "another job holds their key",
    RetryOutcome.RUNNER: "a runner job has one terminal state",
    RetryOutcome.CANCELLED: "they depend on a job that did not succeed, so select that job too",
    RetryOutcome.NEEDS_CHOICE: (
        "they are outdated or their work may have been undone, so check {rota} jobs retry ID --dry-run"
    ),
}


class ActionsAdmin(admin.ModelAdmin):
    """The part of `JobAdmin` that retries and cancels jobs."""

    actions = ("retry", "cancel")

    def has_operate_permission(self, request: HttpRequest) -> bool:
        """Whether the user may retry and cancel jobs."""
        return bool(request.user.has_perm("rota.operate_job"))

    @admin.action(description="Retry, with the tries reset", permissions=["operate"])
    def retry(self, request: HttpRequest, queryset: Any) -> None:
        """Requeues the selected ended jobs, and reports how many were requeued."""
        ids = [job.pk for job in queryset]
        given = [*map(str, ids)]
        edges = [(row["job_id"], row["awaited_id"]) for row in _fetch(admin_sql("awaited.sql", conf.schema()), given)]
        by_filter = BooleanField(required=False).clean(request.POST.get("select_across"))
        plans: dict[JobId, RetryPlan] = {}
        # One statement per job, as for a cancellation.
        for job_id in awaited_first(ids, edges):
            plans |= without_loop(retry_jobs(_run, [job_id], by_filter=by_filter))
        rows = _fetch(admin_sql("ended_dependents.sql", conf.schema()), given, None, None)
        self._report(request, list(plans.values()), [row["id"] for row in rows], selected=len(ids))

    def _report(self, request: HttpRequest, plans: list[RetryPlan], dependents: list[JobId], *, selected: int) -> None:
        outcomes = [plan.outcome for plan in plans]
        requeued = outcomes.count(RetryOutcome.QUEUED)
        self.message_user(request, f"{requeued} of {selected} jobs are back in the queue.")
        for outcome, reason in _NOT_RETRIED.items():
            if outcome in outcomes:
                self.message_user(request, f"Some were not retried: {reason.format(rota=ROTA)}.", messages.WARNING)
        skipped = [plan for plan in plans if plan.outcome is RetryOutcome.NEEDS_CHOICE]
        noted = [plan for plan in plans if plan.outcome is RetryOutcome.QUEUED and plan.notes]
        for plan in [*skipped, *noted][:NOTES_SHOWN]:
            self.message_user(request, f"Job {plan.id}: {' '.join(plan.notes)}", messages.WARNING)
        if dependents:
            self.message_user(request, f"Dependents were not retried: {listed('job', dependents)}.", messages.WARNING)

    @admin.action(description="Cancel", permissions=["operate"])
    def cancel(self, request: HttpRequest, queryset: Any) -> None:
        """Cancels the selected queued jobs, and asks the running ones to stop."""
        reason = f"Cancelled by {request.user} in the admin"
        # One statement per job: a statement that waits for a row while it locks others can deadlock with an enqueue.
        ids = sorted(str(job.pk) for job in queryset)
        cancel = queue_sql("cancel_at_commit.sql", conf.schema())
        states = [row["state"] for job_id in ids for row in _fetch(cancel, [job_id], reason, False, False)]
        cancelled = states.count("cancelled")
        self.message_user(request, f"{cancelled} jobs are cancelled, {len(states) - cancelled} were asked to stop.")


async def _run(name: str, *args: Any) -> list[Any]:
    return _fetch(queue_sql(name, conf.schema()), *args)


def _fetch(sql: str, *args: Any) -> list[Any]:
    return adapters.fetch_on_sync(conf.connection(), sql, args, schema=conf.schema())
