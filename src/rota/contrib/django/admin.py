"""Shows jobs in the Django admin, with retry and cancel actions for users who have the `operate_job` permission."""

from typing import Any
from urllib.parse import unquote

from django.contrib import admin
from django.core.exceptions import PermissionDenied
from django.http import Http404, HttpRequest
from django.urls import NoReverseMatch, get_script_prefix, resolve, reverse

from rota.contrib.django import conf, job_details
from rota.contrib.django.admin_actions import ActionsAdmin
from rota.contrib.django.admin_contents import ContentsAdmin
from rota.contrib.django.admin_search import ErrorFilter, SearchAdmin
from rota.contrib.django.models import Job
from rota.queue.steps import NEVER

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
class JobAdmin(ActionsAdmin, SearchAdmin, ContentsAdmin):
    """A read-only list of jobs. Only the two actions change jobs, and they use Rota's own SQL statements."""

    list_display = ("kind", "state", "tries", "due", "last_error", "finished_at", "tenant", "priority", "id")
    list_filter = ("state", ErrorFilter)
    ordering = ("-id",)
    list_per_page = 50
    show_full_result_count = False

    @admin.display(description="Run after", ordering="run_after")
    def due(self, job: Job) -> Any:
        """The job's start time, which a job that waits without a timeout does not have."""
        if job.run_after != NEVER:
            return job.run_after
        return "waiting" if job.state == "queued" else self.get_empty_value_display()

    @admin.display(description="Queue")
    def shown_queue(self, job: Job) -> str:
        """The queue that the job names, or else that of its task."""
        return ", ".join(job_details.queues_of(job)) or str(self.get_empty_value_display())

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
        """Puts the job's state into the title, and links to the job in the console."""
        job = context["original"]
        context["title"] = f"{job.get_state_display().capitalize()} job"
        context["console_url"] = _console_url(request, job)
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


def _console_url(request: HttpRequest, job: Job) -> str | None:
    """Returns the URL of the job's page, if a console is mounted and would show that page to the user."""
    try:
        root = reverse(conf.CONSOLE_URL_NAME)
        view = resolve("/" + unquote(root).removeprefix(get_script_prefix())).func
        is_shown = not hasattr(view, "shows_tenant") or view.shows_tenant(request, job.tenant)
    except NoReverseMatch, Http404, PermissionDenied:
        return None
    return f"{root.rstrip('/')}/jobs/{job.pk}" if is_shown else None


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
