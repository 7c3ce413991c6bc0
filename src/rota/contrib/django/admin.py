"""Shows jobs in the Django admin, with retry and cancel actions for users who have the `operate_job` permission."""

from contextlib import suppress
from typing import Any

from django.contrib import admin, messages
from django.db.models import TextField
from django.db.models.functions import Cast
from django.forms import BooleanField
from django.http import HttpRequest
from django.urls import NoReverseMatch, reverse
from django.utils.html import format_html

from rota.contrib.django import conf, job_details
from rota.contrib.django.models import Job
from rota.formats.hints import ROTA
from rota.io.without_loop import without_loop
from rota.model.ids import JobId
from rota.queue.admin.details import StoredJson
from rota.queue.admin.io.statements import admin_sql
from rota.queue.client.io import adapters
from rota.queue.history.retry_order import awaited_first
from rota.queue.history.retry_plan import RetryPlan, listed
from rota.queue.io.retries import retry_jobs
from rota.queue.io.statements import queue_sql
from rota.queue.job import RetryOutcome
from rota.queue.steps import NEVER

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
_SHOWN_BY = {name: f"shown_{name}" for name in ("payload", "result", "progress", "queue")}
"""The methods that show some fields on a job's page."""
_CONTENTS = ("payload", "last_error", "result", "progress")
_SUMMARY = (
    "kind",
    "state",
    "queue",
    "tries",
    "leased_by",
    "created_at",
    "run_after",
    "due",
    "started_at",
    "finished_at",
)


@admin.register(Job)
class JobAdmin(admin.ModelAdmin):
    """A read-only list of jobs. Only the two actions change jobs, and they use Rota's own SQL statements."""

    list_display = ("kind", "state", "tries", "due", "last_error", "finished_at", "tenant", "priority", "id")
    list_filter = ("state",)
    search_fields = ("id__exact", "kind__exact", "tenant__exact")
    search_help_text = "An exact id, task or tenant"
    ordering = ("-id",)
    list_per_page = 50
    show_full_result_count = False
    actions = ("retry", "cancel")

    @admin.display(description="Run after", ordering="run_after")
    def due(self, job: Job) -> Any:
        """The job's start time, which a job that waits without a timeout does not have."""
        if job.run_after != NEVER:
            return job.run_after
        return "waiting" if job.state == "queued" else self.get_empty_value_display()

    @admin.display(description="Arguments")
    def shown_payload(self, job: Job) -> str:
        """The payload, as indented JSON."""
        return self._json(job, "payload")

    @admin.display(description="Result")
    def shown_result(self, job: Job) -> str:
        """The result, as indented JSON."""
        return self._json(job, "result")

    @admin.display(description="Progress")
    def shown_progress(self, job: Job) -> str:
        """The progress, as indented JSON."""
        return self._json(job, "progress")

    @admin.display(description="Traceback")
    def shown_traceback(self, job: Job) -> str:
        """The traceback of the last error."""
        return self._preformatted(job_details.last_traceback(job))

    @admin.display(description="Queue")
    def shown_queue(self, job: Job) -> str:
        """The queue that the job names, or else that of its task."""
        return ", ".join(job_details.queues_of(job)) or str(self.get_empty_value_display())

    def _json(self, job: Job, field: str) -> str:
        # The stored text has every digit of a number.
        stored = Job.objects.using(job._state.db).filter(pk=job.pk)
        text = stored.values_list(Cast(field, TextField()), flat=True).first()
        return self._preformatted(text and StoredJson(text, complete=True).indented)

    def _preformatted(self, text: str | None) -> str:
        return format_html("<pre>{}</pre>", text) if text else self.get_empty_value_display()  # type: ignore[no-any-return]

    def get_fields(self, request: HttpRequest, obj: Any = None) -> list[Any]:
        """Returns the fields of a job's page, with `due` in the place of a start time that the job does not have."""
        has_time = obj is None or obj.run_after != NEVER
        return [name if has_time or name != "run_after" else "due" for name in super().get_fields(request, obj)]

    def get_fieldsets(self, request: HttpRequest, obj: Any = None) -> Any:
        """Returns the sections of a job's page. A subclass keeps its own layout."""
        if self.fields or self.fieldsets or obj is None:
            return super().get_fieldsets(request, obj)
        return _sections(self.get_fields(request, obj), obj)

    def render_change_form(self, request: HttpRequest, context: dict[str, Any], *args: Any, **options: Any) -> Any:
        """Puts the job's state into the title, and links to the job in the console, if one is mounted."""
        job = context["original"]
        context["title"] = f"{job.get_state_display().capitalize()} job"
        with suppress(NoReverseMatch):
            context["console_url"] = f"{reverse(conf.CONSOLE_URL_NAME).rstrip('/')}/jobs/{job.pk}"
        return super().render_change_form(request, context, *args, **options)

    def lookup_allowed(self, lookup: str, *args: Any, **options: Any) -> bool:
        """Refuses `?payload__user_id=7`, which would compare the stored JSON with a string and miss jobs."""
        return not lookup.startswith("payload__") and bool(super().lookup_allowed(lookup, *args, **options))

    def has_add_permission(self, request: HttpRequest) -> bool:
        """Jobs cannot be added by hand, because only the application knows their payloads."""
        return False

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Jobs cannot be edited."""
        return False

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Jobs cannot be deleted by hand; retention deletes them."""
        return False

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


def _sections(fields: list[Any], job: Job) -> list[Any]:
    """Arranges a job's page: its arguments and outcome, a summary, and then the rest. Null fields are left out."""
    empty = [field.name for field in job._meta.fields if field.name != "queue" and getattr(job, field.name) is None]
    fields = [name for name in fields if name not in empty]
    contents = [name for name in _CONTENTS if name in fields]
    if "last_error" in contents:
        contents.insert(contents.index("last_error") + 1, "shown_traceback")
    others = [name for name in fields if name not in (*_CONTENTS, *_SUMMARY)]
    return [
        (None, {"fields": _shown(contents)}),
        ("Job", {"fields": _shown([name for name in _SUMMARY if name in fields])}),
        ("Details", {"fields": others, "classes": ["collapse"]}),
    ]


def _shown(fields: list[str]) -> list[str]:
    """Replaces fields with the methods that show them."""
    return [_SHOWN_BY.get(name, name) for name in fields]


async def _run(name: str, *args: Any) -> list[Any]:
    return _fetch(queue_sql(name, conf.schema()), *args)


def _fetch(sql: str, *args: Any) -> list[Any]:
    return adapters.fetch_on_sync(conf.connection(), sql, args, schema=conf.schema())
