"""Shows a job's arguments, result, progress and error in the Django admin, without the hidden values."""

from collections.abc import Collection
from typing import Any, Final

from django.contrib import admin
from django.contrib.admin.views.main import ChangeList
from django.db.models import TextField
from django.db.models.functions import Cast
from django.http import HttpRequest
from django.utils.html import format_html

from rota.contrib.django import conf, job_details
from rota.contrib.django.models import Job
from rota.contrib.django.project import project_app
from rota.io.without_loop import without_loop
from rota.model.ids import JobId
from rota.queue.admin.details import StoredJson
from rota.queue.admin.hidden_fields import HiddenFields, JobMask
from rota.queue.admin.io.masks import JobMasks
from rota.queue.admin.io.statements import admin_sql
from rota.queue.client.io.adapters import fetch_on_sync
from rota.queue.io.statements import queue_sql
from rota.queue.payloads.codec import readable

_JSON_FIELDS: Final = ("payload", "result", "progress")
_TEXT_FIELDS: Final = ("last_error", "dedupe_key", "order_key", "limit_key")


def hidden_fields() -> HiddenFields:
    """Returns the fields that the project's app hides."""
    return HiddenFields(project_app().settings.console_hidden_fields)


def masks_of(ids: Collection[JobId], *, whole: bool = True, using: str | None = None) -> dict[JobId, JobMask]:
    """Returns the mask of each job. Without `whole`, that of a large job hides every text."""
    connection, schema = conf.connection(using), conf.schema()

    async def fetch_admin(name: str, *args: Any) -> list[Any]:
        return fetch_on_sync(connection, admin_sql(name, schema), args, schema=schema)

    async def fetch_queue(name: str, *args: Any) -> list[Any]:
        return fetch_on_sync(connection, queue_sql(name, schema), args, schema=schema)

    return without_loop(JobMasks(hidden_fields(), admin=fetch_admin, queue=fetch_queue).of(ids, whole=whole))


class _MaskedList(ChangeList):
    """A list that shows masked jobs, and cannot be sorted by a masked field."""

    def get_ordering_field(self, field_name: Any) -> Any:
        # Django takes `?o=` for any column, whatever `sortable_by` says.
        field = super().get_ordering_field(field_name)
        return None if isinstance(field, str) and _is_masked(field) else field

    def get_results(self, request: HttpRequest) -> None:
        super().get_results(request)
        # The query set keeps the objects that it has loaded.
        jobs = list(self.result_list)
        masks = masks_of([job.pk for job in jobs], whole=False, using=self.result_list.db)
        shown = [field for field in _JSON_FIELDS if field in self.list_display]
        for job in jobs:
            _mask(job, masks[job.pk], json_fields=shown)


class ContentsAdmin(admin.ModelAdmin):
    """The part of `JobAdmin` that shows the application's data. It masks the objects, also for a subclass."""

    def get_object(self, request: HttpRequest, object_id: str, from_field: str | None = None) -> Any:
        """Returns a masked job."""
        job = super().get_object(request, object_id, from_field)
        if job is not None:
            _mask(job, _mask_of(job), json_fields=_JSON_FIELDS)
        return job

    def get_changelist(self, request: HttpRequest, **options: Any) -> Any:
        """Returns the list that masks its jobs."""
        return _MaskedList

    def get_sortable_by(self, request: HttpRequest) -> list[Any]:
        """Leaves out the masked fields, whose order would reveal their values."""
        return [name for name in super().get_sortable_by(request) if not (isinstance(name, str) and _is_masked(name))]

    def get_search_fields(self, request: HttpRequest) -> list[str]:
        """Leaves out the masked fields, because a search would confirm a guess."""
        return [name for name in super().get_search_fields(request) if not _is_masked(name)]

    def lookup_allowed(self, lookup: str, *args: Any, **options: Any) -> bool:
        """Refuses a condition on a masked field, such as `?result__pin=1234`, unless it tests for null."""
        is_guess = _is_masked(lookup) and lookup.partition("__")[2] != "isnull"
        return not is_guess and bool(super().lookup_allowed(lookup, *args, **options))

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
        return self._preformatted(_mask_of(job).text(job_details.last_traceback(job) or ""))

    def _json(self, job: Job, field: str) -> str:
        text = _masked_json(job, field, _mask_of(job))
        return self._preformatted(text and StoredJson(text, complete=True).indented)

    def _preformatted(self, text: str | None) -> str:
        return format_html("<pre>{}</pre>", text) if text else self.get_empty_value_display()  # type: ignore[no-any-return]


def _is_masked(lookup: str) -> bool:
    """Returns whether a lookup, a search field or an ordering names a field that may have a hidden value."""
    field = lookup.lstrip("-^=@").partition("__")[0]
    return field in (*_JSON_FIELDS, *_TEXT_FIELDS) and bool(hidden_fields().chosen)


def _mask_of(job: Job) -> JobMask:
    if "_mask" not in vars(job):
        job._mask = masks_of([job.pk], using=job._state.db)[job.pk]
    mask: JobMask = job._mask
    return mask


def _mask(job: Job, mask: JobMask, *, json_fields: Collection[str]) -> None:
    job._mask = mask
    for field in _TEXT_FIELDS:
        if text := getattr(job, field):
            setattr(job, field, mask.text(text))
    for field in json_fields:
        if text := _masked_json(job, field, mask):
            setattr(job, field, readable(text))


def _masked_json(job: Job, field: str, mask: JobMask) -> str | None:
    # The stored text has every digit of a number.
    stored = Job.objects.using(job._state.db).filter(pk=job.pk)
    text = stored.values_list(Cast(field, TextField()), flat=True).first()
    return text and (mask.payload(text) if field == "payload" else mask.json(text))
