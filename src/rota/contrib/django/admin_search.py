"""The search of the Django admin's job list: by ID, task or tenant, and by the text of the last error."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import batched
from typing import Any, Final
from uuid import UUID

from django.contrib import admin
from django.contrib.admin.options import IncorrectLookupParameters
from django.contrib.admin.views.main import PAGE_VAR, SEARCH_VAR
from django.db import connections
from django.db.models import Q
from django.db.models.functions import Collate
from django.db.models.lookups import Exact, In
from django.http import HttpRequest
from django.utils.text import smart_split, unescape_string_literal

from rota.contrib.django import job_details
from rota.contrib.django.admin_contents import masks_of
from rota.contrib.django.backend.kinds import kinds_named
from rota.contrib.django.job_lookups import known_signatures
from rota.queue.admin.io.masks import JOBS_MAX
from rota.queue.monitor.error_texts import error_matches
from rota.queue.monitor.io import search
from rota.queue.monitor.search import SearchFilter

_FIELDS: Final = ("id__exact", "kind__exact", "tenant__exact")


class SearchAdmin(admin.ModelAdmin):
    """The part of `JobAdmin` that serves the search box."""

    search_fields = _FIELDS
    search_help_text = "An ID, a tenant, or a task with or without its module"

    def get_search_results(self, request: HttpRequest, queryset: Any, search_term: str) -> Any:
        """Returns the jobs that match every word. A subclass with its own `search_fields` gets Django's search."""
        if not search_term or tuple(self.get_search_fields(request)) != _FIELDS:
            return super().get_search_results(request, queryset, search_term)
        # The end of a name is compared with the list of tasks, because no index of the jobs could find it.
        connection = connections[queryset.db]
        kinds = {*known_signatures(connection), *job_details.kinds_in_use(connection)}
        for word in _words(search_term):
            queryset = queryset.filter(_matching(word, [word, *kinds_named(word, kinds)]))
        return queryset, False


def _words(text: str) -> Iterator[str]:
    """Splits a search as Django does."""
    for word in smart_split(text):
        is_quoted = word.startswith(('"', "'")) and word[0] == word[-1]
        yield unescape_string_literal(word) if is_quoted else word


def _matching(word: str, kinds: list[str]) -> Any:
    # The indexes have this collation.
    condition = Q(In(Collate("kind", "C"), kinds)) | Q(Exact(Collate("tenant", "C"), word))
    with suppress(ValueError):
        condition |= Q(pk=UUID(word))
    return condition


class ErrorFilter(admin.ListFilter):
    """Finds a text in the last error. Like the console, it examines a bounded number of jobs and offers to continue.

    It must be the last filter, so that the others narrow the jobs that it examines.
    """

    title = "error text"
    template = "admin/rota/job/error_filter.html"

    def __init__(self, request: HttpRequest, params: dict[str, list[str]], model: Any, model_admin: Any) -> None:
        super().__init__(request, params, model, model_admin)
        self.used_parameters = {name: params.pop(name)[-1] for name in self.expected_parameters() if name in params}
        self.text = self.used_parameters.get("error", "")
        self.below = self.used_parameters.get("error_below")
        self.further: UUID | None = None
        self._admin = model_admin

    def expected_parameters(self) -> list[str]:
        """Returns the names of the text, and of the ID below which a search continues."""
        return ["error", "error_below"]

    def has_output(self) -> bool:
        """Returns True, because the field is always shown."""
        return True

    def choices(self, changelist: Any) -> Iterator[dict[str, Any]]:
        """Yields the other parameters of the list, which the filter's form must keep."""
        for name, values in changelist.filter_params.items():
            if name not in (*self.expected_parameters(), PAGE_VAR):
                yield from ({"name": name, "value": value} for value in values)

    def queryset(self, request: HttpRequest, queryset: Any) -> Any:
        """Returns the matches among the newest jobs."""
        if not self.text:
            return queryset
        if "\0" in self.text:
            raise IncorrectLookupParameters("The error text contains a NUL character.")
        if self.below is not None:
            queryset = queryset.filter(pk__lt=self._below_id(self.below))
        examined, _ = self._admin.get_search_results(request, queryset, request.GET.get(SEARCH_VAR, ""))
        ids = examined.order_by("-pk").values_list("pk", flat=True)
        self.further = next(iter(ids[search.EXAMINED_MAX - 1 : search.EXAMINED_MAX]), None)
        if self.further is not None:
            examined = examined.filter(pk__gte=self.further)
        errors = dict(examined.filter(last_error__icontains=self.text).values_list("pk", "last_error"))
        # The stored error would confirm a guess of a hidden value.
        wanted, found = SearchFilter(error=self.text), []
        for some in batched(errors, JOBS_MAX, strict=False):
            masks = masks_of(some, using=queryset.db)
            found += [job_id for job_id in some if error_matches(wanted, masks[job_id].text(errors[job_id]))]
        return queryset.filter(pk__in=found)

    @staticmethod
    def _below_id(text: str) -> UUID:
        try:
            return UUID(text)
        except ValueError as error:
            raise IncorrectLookupParameters(error) from None
