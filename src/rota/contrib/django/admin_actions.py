"""The actions of the Django admin on jobs, for users who have the `operate_job` permission.

An action whose plan has consequences shows them and asks for confirmation. Any other is applied at once.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from django.contrib import admin, messages
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.contrib.admin.templatetags.admin_urls import add_preserved_filters
from django.core.exceptions import BadRequest, PermissionDenied
from django.forms import BooleanField
from django.http import Http404, HttpRequest, HttpResponseRedirect
from django.template.response import TemplateResponse
from django.urls import path, reverse
from django.views.decorators.http import require_POST

from rota.contrib.django import job_actions
from rota.contrib.django.job_actions import Cancellation, Retry
from rota.contrib.django.models import Job
from rota.queue.admin.actions import APPLIES_TO, CHANGES, Action, ActionOutcome, ActionResult, Actor
from rota.queue.admin.cancel_confirmation import NotConfirmed
from rota.queue.admin.consequences import SideEffects, describe_results, name_dependents, side_effect


class ActionsAdmin(admin.ModelAdmin):
    """The part of `JobAdmin` that retries and cancels jobs."""

    actions = ("retry", "cancel")

    def has_operate_permission(self, request: HttpRequest) -> bool:
        """Whether the user may retry and cancel jobs."""
        return bool(request.user.has_perm("rota.operate_job"))

    @admin.action(description="Retry, with the tries reset", permissions=["operate"])
    def retry(self, request: HttpRequest, queryset: Any) -> Any:
        """Requeues the selected jobs that have ended without success."""
        return self._act(request, Retry, queryset, back=request.get_full_path())

    @admin.action(description="Cancel", permissions=["operate"])
    def cancel(self, request: HttpRequest, queryset: Any) -> Any:
        """Cancels the selected queued jobs, and asks the running ones to stop."""
        return self._act(request, Cancellation, queryset, back=request.get_full_path())

    def get_urls(self) -> list[Any]:
        """Adds the URL of the Retry button on a job's page."""
        view = self.admin_site.admin_view(require_POST(self._retry_view))
        name = f"{self.opts.app_label}_{self.opts.model_name}_retry"
        return [path("<uuid:job_id>/retry/", view, name=name), *super().get_urls()]

    def render_change_form(self, request: HttpRequest, context: dict[str, Any], *args: Any, **options: Any) -> Any:
        """Offers to retry a job that has ended without success."""
        job = context["original"]
        if job.state in APPLIES_TO[Action.RETRY] and self._may_retry(request, job):
            context["retry_url"] = self._url(request, "retry", job)
        return super().render_change_form(request, context, *args, **options)

    def _may_retry(self, request: HttpRequest, job: Job | None) -> bool:
        # The actions are those that the user may apply, and that a subclass has kept.
        return bool(self.has_view_permission(request, job)) and "retry" in self.get_actions(request)

    def _retry_view(self, request: HttpRequest, job_id: Any) -> Any:
        job = self.get_object(request, str(job_id))
        if not self._may_retry(request, job):
            raise PermissionDenied
        if job is None:
            raise Http404("The job does not exist. It may have been deleted.")
        back = self._url(request, "change", job)
        return self._act(request, Retry, self.get_queryset(request).filter(pk=job.pk), back=back)

    def _url(self, request: HttpRequest, view: str, job: Job) -> str:
        """Returns the URL of a job's view, which remembers the filters of the list."""
        name = f"admin:{self.opts.app_label}_{self.opts.model_name}_{view}"
        url = reverse(name, args=[job.pk], current_app=self.admin_site.name)
        kept = {"opts": self.opts, "preserved_filters": self.get_preserved_filters(request)}
        return str(add_preserved_filters(kept, url))

    def _act(self, request: HttpRequest, action: type[Retry | Cancellation], queryset: Any, *, back: str) -> Any:
        by_filter = BooleanField(required=False).clean(request.POST.get("select_across"))
        shown_at = _shown_at(request)
        if by_filter and shown_at is not None:
            queryset = queryset.filter(created_at__lte=shown_at).exclude(finished_at__gt=shown_at)
        planned = action(queryset, actor=Actor(str(request.user), None), by_filter=by_filter)
        if shown_at is None and (warnings := planned.warnings()):
            return self._confirmation(request, planned, warnings, back=back)
        if isinstance(planned, Cancellation) and not planned.is_confirmed(request.POST.get("seen")):
            self.message_user(request, str(NotConfirmed()), messages.WARNING)
            return self._confirmation(request, planned, planned.warnings(), back=back)
        results = planned.apply()
        self._record(request, results)
        changes = [*describe_results(results), *name_dependents(results)]
        self.message_user(request, " ".join(changes) or "No job was changed.", _level(results))
        for note in planned.notes(results):
            self.message_user(request, note, messages.WARNING)
        return HttpResponseRedirect(back)

    def _confirmation(
        self, request: HttpRequest, planned: Retry | Cancellation, warnings: Sequence[str], *, back: str
    ) -> Any:
        fields = [(ACTION_CHECKBOX_NAME, value) for value in request.POST.getlist(ACTION_CHECKBOX_NAME)]
        fields += [("action", planned.action), ("select_across", int(planned.by_filter))]
        fields.append(("shown_at", job_actions.clock().isoformat()))
        if isinstance(planned, Cancellation) and not planned.by_filter:
            fields.append(("seen", planned.seen()))
        count = len(planned.states)
        context = {
            **self.admin_site.each_context(request),
            "title": f"{planned.action.capitalize()} {'this job' if count == 1 else f'{count:,} jobs'}?",
            "opts": self.opts,
            "action": planned.action,
            "warnings": warnings,
            "fields": fields,
            "back": back,
        }
        request.current_app = self.admin_site.name
        return TemplateResponse(request, "admin/rota/job/confirmation.html", context)

    def _record(self, request: HttpRequest, results: Sequence[ActionResult]) -> None:
        """Adds the changes to the history of the jobs and of their dependents."""
        changes = {}
        for result in results:
            if result.outcome in CHANGES:
                effect = side_effect(result.outcome, 1, SideEffects().plus([result]))
                changes[result.id] = f"{CHANGES[result.outcome].capitalize()}{effect}."
            if result.outcome is ActionOutcome.CANCELLED:
                for dependent in result.dependents:
                    changes.setdefault(dependent, f"Cancelled as a dependent of job {result.id}.")
        for job_id, kind in Job.objects.filter(pk__in=list(changes)).values_list("pk", "kind"):
            self.log_change(request, self.model(id=job_id, kind=kind), changes[job_id])


def _shown_at(request: HttpRequest) -> datetime | None:
    """Returns the time of the plan that the user has confirmed. A filter leaves later jobs alone."""
    if "shown_at" not in request.POST:
        return None
    try:
        return datetime.fromisoformat(request.POST["shown_at"]).astimezone(UTC)
    except ValueError, OverflowError:
        raise BadRequest("Invalid shown_at: send the confirmation form unchanged.") from None


def _level(results: Sequence[ActionResult]) -> int:
    is_changed = any(result.outcome in CHANGES for result in results)
    return int(messages.SUCCESS if is_changed else messages.WARNING)
