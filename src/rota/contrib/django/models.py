"""A read-only Django model over the view `rota.jobs`."""

import warnings
from collections.abc import Container
from typing import Any, ClassVar

from django.db import connections, models, transaction

from rota.contrib.django import conf, dumps, fixtures
from rota.contrib.django.job_lookups import kind_field, queue_field, state_field
from rota.contrib.django.job_queries import SYNONYMS, JobQuerySet
from rota.formats.hints import ROTA
from rota.formats.vocabulary import label
from rota.model.stored_options import COLUMNS
from rota.queue.job import State
from rota.queue.payloads.codec import readable


class LenientJSONField(models.JSONField):
    """A JSON field that returns the raw text of a value that Python cannot parse, so that one job cannot break
    a page.
    """

    def from_db_value(self, value: Any, *_others: Any) -> Any:
        """Parses the stored JSON, or returns its text if that fails."""
        return readable(value) if isinstance(value, str) else value

    def deconstruct(self) -> Any:
        """Presents this field to migrations as a plain `JSONField`."""
        name, _path, args, options = super().deconstruct()
        return name, "django.db.models.JSONField", args, options


class DumpField(models.TextField):
    """The rest of a job as the JSON of a `Dump`. It is null except in `dumpdata`, so it slows no other query."""

    def select_format(self, compiler: Any, sql: str, params: Any) -> tuple[str, Any]:
        """Returns the SQL to select in place of a column."""
        if dumps.calling_command("dumpdata", "handle") is None:
            return "NULL::text", params
        return dumps.dump_sql(compiler.connection, fields={field.name for field in self.model._meta.fields}), params


class _Synonym:
    """Reads a field under the manual's name. Unlike a property, it yields to a project's annotation of that name."""

    def __set_name__(self, _owner: type, name: str) -> None:
        self._field = SYNONYMS[name]

    def __get__(self, job: Any, _owner: type | None = None) -> Any:
        return self if job is None else getattr(job, self._field)


class JobManager(models.Manager.from_queryset(JobQuerySet)):  # type: ignore[misc]
    """Queries the database that ROTA_DATABASE names, so that a project needs no router for jobs."""

    def get_queryset(self) -> Any:
        """Returns all jobs, from Rota's database unless another one was chosen."""
        return super().get_queryset().using(self._db or conf.alias())


def _option_fields(*, declared: Container[str]) -> dict[str, Any]:
    """Returns a field for each column of a job option that the model does not declare itself."""
    types = {
        "integer": models.IntegerField,
        "double precision": models.FloatField,
        "text": models.TextField,
        "timestamptz": models.DateTimeField,
        "uuid": models.UUIDField,
    }
    fields = {one.name: types[one.type](null=True) for one in COLUMNS if one.listed and one.name not in declared}
    return fields | {"queue": queue_field()}


class Job(models.Model):
    """A job in any state. The model is read-only: `save` and `delete` raise `TypeError`."""

    id = models.UUIDField(primary_key=True)
    kind = kind_field()
    tenant = models.TextField(null=True)
    state = state_field(choices=[(state.value, label(state.value)) for state in State])
    priority = models.IntegerField()
    tries = models.IntegerField()
    max_tries = models.IntegerField(null=True)
    run_after = models.DateTimeField()
    created_at = models.DateTimeField()
    started_at = models.DateTimeField(null=True)
    finished_at = models.DateTimeField(null=True)
    leased_by = models.TextField("worker", null=True)
    lease_until = models.DateTimeField(null=True)
    last_error = models.TextField(null=True)
    dedupe_key = models.TextField(null=True)
    dedupe_scope = models.TextField(null=True)
    place = models.TextField(default="worker")
    vars().update(_option_fields(declared=vars()))
    key_stage = models.TextField(null=True)
    payload = LenientJSONField()
    progress = LenientJSONField(null=True)
    result = LenientJSONField(null=True)
    # Django needs a column for clauses such as GROUP BY.
    dump = DumpField(null=True, editable=False, db_column="execution_id")

    task = _Synonym()
    worker = _Synonym()

    objects = JobManager()

    class Meta:
        """Rota's SQL migrations create the view, so Django does not manage it."""

        managed = False
        db_table = f'"{conf.schema()}"."jobs"'
        ordering: ClassVar[list[str]] = ["-id"]
        permissions: ClassVar[list[tuple[str, str]]] = [("operate_job", "Can retry and cancel jobs")]

    def __init__(self, *values: Any, **fields: Any) -> None:
        super().__init__(*values, **fields)
        self._may_have_steps = "place" in fields  # The fixtures of Rota 0.1.0 have no such field, and it had no steps.

    def __str__(self) -> str:
        return f"{self.kind} {self.id}"

    def save(self, *_args: Any, **_options: Any) -> None:
        """Raises `TypeError`, because jobs are read-only."""
        raise TypeError("Jobs are read-only. Add one with app.sync.enqueue(…).")

    def _save_table(  # noqa: PLR0917 - Django's signature
        self,
        raw: bool = False,
        cls: Any = None,
        force_insert: bool = False,
        force_update: bool = False,
        using: str | None = None,
        update_fields: Any = None,
    ) -> bool:
        """Restores a job for `loaddata`, which bypasses `save`."""
        if (command := dumps.calling_command("loaddata", "loaddata")) is not None:
            fixtures.defer(self, command)
        else:
            with transaction.atomic(using):
                for message in fixtures.restore([self], connections[using]):
                    warnings.warn(message, stacklevel=2)
        return False

    def delete(self, *_args: Any, **_options: Any) -> Any:
        """Raises `TypeError`, because jobs are read-only."""
        raise TypeError(f"Jobs are read-only. Cancel one with {ROTA} jobs cancel; retention deletes ended jobs.")
