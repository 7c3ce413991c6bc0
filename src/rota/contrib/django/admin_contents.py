"""Shows a job's arguments, result, progress and error in the Django admin."""

from django.contrib import admin
from django.db.models import TextField
from django.db.models.functions import Cast
from django.utils.html import format_html

from rota.contrib.django import job_details
from rota.contrib.django.models import Job
from rota.queue.admin.details import StoredJson


class ContentsAdmin(admin.ModelAdmin):
    """The part of `JobAdmin` that shows the application's data."""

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

    def _json(self, job: Job, field: str) -> str:
        # The stored text has every digit of a number.
        stored = Job.objects.using(job._state.db).filter(pk=job.pk)
        text = stored.values_list(Cast(field, TextField()), flat=True).first()
        return self._preformatted(text and StoredJson(text, complete=True).indented)

    def _preformatted(self, text: str | None) -> str:
        return format_html("<pre>{}</pre>", text) if text else self.get_empty_value_display()  # type: ignore[no-any-return]
