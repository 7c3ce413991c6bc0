"""The conditions on a job's task, state, queue and arguments, which its columns alone would answer wrongly."""

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from django.core.exceptions import FieldError
from django.db.models import BooleanField, Expression, F, Func, JSONField, TextField, lookups
from django.db.models.expressions import RawSQL

from rota.contrib.django import conf, job_details, project
from rota.contrib.django.backend.kinds import role_of
from rota.errors import SettingsError
from rota.formats.vocabulary import label
from rota.queue.declarations.queues import DEFAULT_QUEUE
from rota.queue.declarations.registry import kind_of
from rota.queue.fleet.declared_kinds import roles_of_kind
from rota.queue.job import State
from rota.queue.monitor.fields import FieldTest
from rota.queue.monitor.search import Path, PayloadMatch
from rota.queue.payloads.signatures import Signature
from rota.tasks.io.foreign_tasks import foreign_task

_STATES: Final = {state.value: state for state in State}
_ABOUT_THE_JSON: Final = frozenset({"isnull", "has_key", "has_keys", "has_any_keys", "contained_by"})
"""The lookups that ask what is stored, and not what a task receives."""


def state_field(**options: Any) -> Any:
    """Returns a text field whose values are members of `State`, and whose lookups take `running`."""
    # A subclass would be a "mixed type" in an expression such as Coalesce("last_error", "state").
    field = TextField(**options)
    field.from_db_value = lambda value, *_others: _STATES.get(value, value)
    for lookup in (_StateExact, _StateIExact, _StateIn):
        field.register_lookup(lookup)
    return field


def queue_field() -> Any:
    """Returns a text field that refuses the comparisons which `JobQuerySet` has not turned into `InQueue`."""
    field = TextField(null=True)
    for lookup in (_QueueExact, _QueueIn):
        field.register_lookup(lookup)
    return field


def kind_field() -> Any:
    """Returns a text field with the lookup `of_tasks`, which `task_condition` uses."""
    field = TextField("task")
    field.register_lookup(_OfTasks)
    return field


def is_list(value: Any) -> bool:
    """Returns whether the value of a lookup is several values, and not a string or a subquery."""
    return isinstance(value, Iterable) and not isinstance(value, str) and not hasattr(value, "resolve_expression")


def task_condition(tasks: Iterable[Any]) -> tuple[str, list[Any]]:
    """Returns the condition for the jobs of these tasks, or of the tasks with these names."""
    return "kind__of_tasks", [_name_of(task) if is_task(task) else task for task in tasks]


def is_task(value: Any) -> bool:
    """Returns whether a value is a task of Rota, Django or Celery, and not its name."""
    return callable(value) or hasattr(value, "module_path")


def _name_of(task: Any) -> str:
    # Describing a Django task would load the project's app, and a module may build its query while it is imported.
    if not callable(task):
        return str(task.module_path)
    foreign = foreign_task(task)
    return kind_of(task) if foreign is None else foreign.name


class _OfTasks(lookups.In):
    """Also finds the kinds that a Django task has on other backends and queues."""

    lookup_name = "of_tasks"

    def kinds(self, signatures: Mapping[str, Signature]) -> list[Any]:
        return [*self.rhs, *(kind for kind, one in signatures.items() if one.task and one.task in self.rhs)]

    def as_sql(self, compiler: Any, connection: Any) -> Any:
        # Django names a task `module.function`.
        has_path = any(isinstance(name, str) and "." in name for name in self.rhs)
        return compiler.compile(lookups.In(self.lhs, self.kinds(known_signatures(connection) if has_path else {})))


def known_signatures(connection: Any) -> dict[str, Signature]:
    """Returns the parameters of the tasks that workers have declared, and of the project's own."""
    signatures = job_details.signatures(connection)
    with suppress(SettingsError):
        signatures |= project.project_app()._registry.signatures()
    return signatures


class _TakesRunning:
    lookup_name: str

    def __init__(self, lhs: Any, rhs: Any) -> None:
        if _column_of(lhs) == "state":
            if self.lookup_name == "iexact" and isinstance(rhs, str):
                rhs = rhs.lower()
            rhs = [_stored_state(one) for one in rhs] if is_list(rhs) else _stored_state(rhs)
        super().__init__(lhs, rhs)  # type: ignore[call-arg]


class _StateExact(_TakesRunning, lookups.Exact): ...


class _StateIExact(_TakesRunning, lookups.IExact): ...


class _StateIn(_TakesRunning, lookups.In): ...


def _stored_state(value: Any) -> Any:
    if not isinstance(value, str) or value in _STATES:
        return value
    if value.lower() == "running":
        return State.RUNNING.value
    # Django's fields raise ValueError for a value of the wrong form, and the admin expects that.
    raise ValueError(f"Invalid state={value!r}: use {', '.join(map(label, State))}.")


def _column_of(expression: Any) -> str | None:
    """Returns the name of the field, if an expression is only a column."""
    return getattr(getattr(expression, "target", None), "name", None)


class _RefusesQueue:
    lhs: Any

    def as_sql(self, compiler: Any, connection: Any) -> Any:
        if _column_of(self.lhs) == "queue":
            raise FieldError(
                "This condition on a job's queue would miss the jobs in their task's default queue. "
                "Start it from Job.objects, as in filter(job__in=Job.objects.filter(queue=…))."
            )
        return super().as_sql(compiler, connection)  # type: ignore[misc]


class _QueueExact(_RefusesQueue, lookups.Exact): ...


class _QueueIn(_RefusesQueue, lookups.In): ...


class InQueue(Func):
    """Whether a lookup holds for the queue that a job names, or else for one of its task's queues."""

    output_field = BooleanField()

    def __init__(self, lookup: type, value: Any) -> None:
        name = RawSQL("job_queue.name", (), output_field=TextField())
        super().__init__(F("queue"), F("place"), F("kind"), lookup(name, value))

    def as_sql(self, compiler: Any, connection: Any, **_context: Any) -> tuple[str, tuple[Any, ...]]:
        """Returns the SQL. The project's own tasks count until one of their workers has started."""
        (queue, _), (place, _), (kind, _), (test, params) = map(compiler.compile, self.get_source_expressions())
        sql = f"""EXISTS (
            SELECT FROM unnest(CASE WHEN {queue} IS NOT NULL THEN ARRAY[{queue}] WHEN {place} = 'worker' THEN coalesce(
                (SELECT array_agg(declared.queue) FROM "{conf.schema()}".default_queues() AS declared
                 WHERE declared.kind = {kind}),
                (SELECT array_agg(own) FROM jsonb_array_elements_text(%s::jsonb -> {kind}) AS own),
                ARRAY[%s::text]) END) AS stored_queue (name)
            CROSS JOIN LATERAL (SELECT stored_queue.name UNION ALL
                                SELECT jsonb_array_elements_text(%s::jsonb -> stored_queue.name)) AS job_queue (name)
            WHERE {test})"""  # noqa: S608 - only columns and the schema
        own = _own_queues()
        return sql, (json.dumps(own), DEFAULT_QUEUE, json.dumps(_django_names(own)), *params)


def _django_names(kinds: Iterable[str]) -> dict[str, list[str]]:
    """Returns the names in Django's QUEUES for each of Rota's queues, whose own names have fewer characters."""
    names: dict[str, list[str]] = {}
    for name in sorted({kind.partition("@")[2] for kind in kinds} - {""}):
        names.setdefault(role_of(name), []).append(name)
    return names


def _own_queues() -> dict[str, list[str]]:
    with suppress(SettingsError):
        app = project.project_app()
        queues = {kind: options["queue"] or DEFAULT_QUEUE for kind, (_, options) in app._functions.copy().items()}
        return {kind: roles_of_kind(kind, queue, table=app.settings.roles) for kind, queue in queues.items()}
    return {}


def _path_and_lookup(keys: list[str]) -> tuple[Path, str | None]:
    lookup = keys[-1] if keys and JSONField().get_lookup(keys[-1]) else None
    return tuple(keys[:-1] if lookup else keys), lookup


def in_either_place(keys: list[str], value: Any) -> Any:
    """Returns a condition such as `payload__kwargs__user_id=…` for calls by position and by keyword, or else None."""
    path, lookup = _path_and_lookup(keys)
    if len(path) < 2 or path[0] not in ("args", "kwargs") or (len(path) == 2 and lookup == "isnull"):
        return None
    part: Any = _WithArgument(path[:2])
    for key in path:
        part = part.get_transform(key)(part)
    return part.get_lookup(lookup or "exact")(part, value)


class _WithArgument(Func):
    """The payload, or a document with an argument at `place` if the caller has passed it the other way."""

    output_field = JSONField()

    def __init__(self, place: Path) -> None:
        super().__init__(F("payload"), F("kind"))
        self.place = place

    def as_sql(self, compiler: Any, connection: Any, **_context: Any) -> tuple[str, tuple[Any, ...]]:
        (payload, _), (kind, _) = map(compiler.compile, self.get_source_expressions())
        others = {
            name: other
            for name, signature in known_signatures(connection).items()
            for other in FieldTest(PayloadMatch(self.place, "null"), signature).places
            if signature.layout != "rota" and other != self.place
        }
        if not others:
            return payload, ()
        moved = f"{payload} #> ARRAY[%s::jsonb -> {kind} ->> 0, %s::jsonb -> {kind} ->> 1]"
        # A path reads the key "0" of an object as it reads the first item of an array.
        sql = f"""(CASE WHEN {moved} IS NULL THEN {payload}
                   ELSE jsonb_build_object(%s::text, jsonb_build_object(%s::text, {moved})) END)"""
        places = [json.dumps(others)] * 2
        return sql, (*places, *self.place, *places)


def argument_checks(keys: list[str], value: Any) -> list[ArgumentCheck]:
    """Returns the checks for a condition such as `payload__user_id__in=…`. `keys` are the names after `payload`."""
    path, lookup = _path_and_lookup(keys)
    if lookup == "contains" and isinstance(value, Mapping):
        return [check for key, part in value.items() for check in argument_checks([*path, str(key)], part)]
    if not path or lookup in _ABOUT_THE_JSON:
        return []
    if lookup == "in" and isinstance(value, list | tuple | set):
        return [ArgumentCheck(path, tuple(value))]
    return [ArgumentCheck(path, (value,) if lookup in (None, "exact") else None)]


class ArgumentCheck(Expression):
    """Is true, or refuses a query whose condition on the stored JSON would miss jobs that have the argument.

    Args:
        path: The keys that the condition names.
        values: The values that it takes as equal, or None for another comparison.
    """

    output_field = BooleanField()

    def __init__(self, path: Path, values: tuple[Any, ...] | None) -> None:
        super().__init__()
        self.path, self.values = path, values

    def as_sql(self, compiler: Any, connection: Any) -> tuple[str, tuple[Any, ...]]:
        """Checks the tasks that the query can select, now that it has all of its conditions."""
        signatures = known_signatures(connection)
        _, named = _tasks_beside(self, compiler.query.where, signatures)
        for kind, signature in signatures.items():
            # Celery's own tasks have parameters such as `result` and `group_id`.
            is_selected = kind in named if named is not None else not kind.startswith("celery.")
            if is_selected and (reason := self._fault(signature, is_named=named is not None)):
                name = "__".join(self.path)
                raise FieldError(
                    f"payload__{name} would miss jobs of {kind}, which {reason}. Use app.sync.jobs.list(task=…, "
                    "payload=…), which compares arguments, or limit this query to other tasks with task=."
                )
        return "TRUE", ()

    def get_group_by_cols(self) -> list[Any]:
        """Returns no column, because it is constant."""
        return []

    def _fault(self, signature: Signature, *, is_named: bool) -> str | None:
        is_foreign = signature.layout != "rota"
        test = FieldTest(PayloadMatch(self.path, "null"), signature)
        if is_foreign and self.path[0] in ("args", "kwargs"):
            return None
        if test.places != (self.path,):
            return "stores it in another place" if test.is_declared or (is_named and is_foreign) else None
        if self.values is None:
            # No other comparison holds for null.
            has_default = test.field.default and not test.may_match_without_value
            if has_default or test.field.has_unknown_default:
                return "does not store its default"
        for value in self.values or ():
            match = PayloadMatch(self.path, value if isinstance(value, str) else json.dumps(value, default=str))
            test = FieldTest(match, signature)
            if test.may_match_without_value:
                return "does not store its default"
            if test.is_declared and any(key.startswith("instant:") for key in test.value.keys):
                return "stores a time in the zone that it was given"
        return "may store a Decimal with other digits" if test.field.is_decimal else None


def _tasks_beside(check: ArgumentCheck, node: Any, signatures: Mapping[str, Signature]) -> tuple[bool, set[str] | None]:
    """Returns whether a condition contains a check, and the tasks to which it limits that, or the whole query."""
    if not hasattr(node, "children"):
        # Django compiles a shallow copy of the check.
        if getattr(getattr(node, "lhs", node), "path", None) is check.path:
            return True, None
        if isinstance(node, _OfTasks):
            return False, set(node.kinds(signatures))
        is_limit = isinstance(node, lookups.Exact | lookups.In) and _column_of(node.lhs) == "kind"
        if is_limit and node.rhs_is_direct_value():
            return False, set(node.rhs) if isinstance(node, lookups.In) else {node.rhs}
        return False, None
    parts = [_tasks_beside(check, child, signatures) for child in node.children]
    contains = any(has_check for has_check, _ in parts)
    limits = [tasks for has_check, tasks in parts if tasks is not None and (has_check or node.connector == "AND")]
    if not limits or (node.negated and not contains):
        return contains, None
    return contains, set.intersection(*limits)
