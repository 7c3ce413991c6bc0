"""Lets a query of the model `Job` use the manual's words, by translating the arguments of the QuerySet's methods.

Further fields or permanent aliases would change `values()`, unions and dumps, or collide with a project's annotations.
A name that the query defines itself, or a relation from one of the project's models, is never translated.
"""

import copy
import functools
from collections.abc import Callable, Mapping
from typing import Any, Final

from django.core.exceptions import FieldError, ValidationError
from django.db.models import F, Q, QuerySet, TextField

from rota.contrib.django.job_lookups import InQueue, argument_checks, in_either_place, is_list, is_task, task_condition

SYNONYMS: Final = {"task": "kind", "worker": "leased_by"}
"""The field that each of the manual's words stands for."""


type OwnNames = Mapping[str, Any]
"""The names that mean something else in a query. That of a relation has the related model, and any other None."""


def _field(path: str, own: OwnNames) -> str:
    """Translates the first name of a path such as `task__startswith` or `-task`."""
    name = path.removeprefix("-").partition("__")[0]
    return path if name in own else path.replace(name, SYNONYMS.get(name, name), 1)


def _condition(path: str, value: Any, own: OwnNames) -> Any:
    """Translates one keyword of `filter` and its value."""
    name, *rest = path.split("__")
    value = _expression(value, own)
    if name in own:
        if own[name] is not None and rest in ([], ["exact"], ["in"]):
            _check_related(name, value, own[name])
        return path, value
    if name in ("task", "kind") and (tasks := _tasks(rest, value)) is not None:
        if name == "task" or any(map(is_task, tasks)):
            return task_condition(tasks)
        return "kind__in", tasks
    if name == "queue" and value is not None and len(rest) <= 1 and rest != ["isnull"]:
        lookup = TextField().get_lookup(rest[0] if rest else "exact")
        if lookup is not None:
            return InQueue(lookup, value)
    if name == "payload" and (checks := argument_checks(rest, value)):
        return Q(in_either_place(rest, value) or (path, value), *checks)
    return _field(path, own), value


def _tasks(lookups: list[str], value: Any) -> list[Any] | None:
    """Returns the tasks or names that a condition lists, or None for another comparison."""
    if lookups in ([], ["exact"]) and (isinstance(value, str) or is_task(value)):
        return [value]
    return list(value) if lookups == ["in"] and is_list(value) else None


def _check_related(name: str, given: Any, model: Any) -> None:
    """Refuses a string that may be meant for the job's own field, and not as the key of a related row."""
    for value in given if isinstance(given, list | tuple | set) else [given]:
        if isinstance(value, str) and not _is_key(value, model):
            raise FieldError(
                f"{name}={value!r} is ambiguous, because {model._meta.label} has a relation to Job with that name. "
                f"Write {SYNONYMS[name]}= for the job's {name}, or {name}__pk= for the related row."
            )


def _is_key(text: str, model: Any) -> bool:
    try:
        return not isinstance(model._meta.pk.to_python(text), str)
    except ValidationError:
        return False


def _expression(node: Any, own: OwnNames) -> Any:
    """Translates the names and conditions in a `Q` or an expression. Any other value is returned as it is."""
    if type(node) is F:  # An OuterRef names a field of another query.
        return F(_field(node.name, own))
    if isinstance(node, Q):
        node = copy.copy(node)
        node.children = [
            _condition(child[0], child[1], own) if isinstance(child, tuple) else _expression(child, own)
            for child in node.children
        ]
    elif hasattr(node, "get_source_expressions") and (sources := node.get_source_expressions()):
        node = node.copy()
        node.set_source_expressions([_expression(source, own) for source in sources])
    return node


def _own_names(jobs: Any) -> dict[str, Any]:
    related = {field.name: field.related_model for field in jobs.model._meta.get_fields() if field.name in SYNONYMS}
    return related | dict.fromkeys([*jobs.query.annotations, *jobs.query.extra])


def _taking_conditions(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(jobs: Any, /, *args: Any, **keywords: Any) -> Any:
        # Django itself must check keywords such as `_connector`.
        private = {name: keywords.pop(name) for name in list(keywords) if name.startswith("_")}
        conditions = _expression(Q(*args, **keywords), _own_names(jobs)).children
        return method(jobs, *conditions, **private)

    return call


def _taking_expressions(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(jobs: Any, /, *args: Any, **named: Any) -> Any:
        own = _own_names(jobs)
        fields = [_field(arg, own) if isinstance(arg, str) else _expression(arg, own) for arg in args]
        for name, expression in named.items():
            named[name] = _expression(expression, own)
            own[name] = None
        return method(jobs, *fields, **named)

    return call


def _naming_results(method: Callable[..., Any]) -> Callable[..., Any]:
    """Keeps Django's default name of a result, such as `task__count`, in the caller's words."""
    translating = _taking_expressions(method)

    @functools.wraps(method)
    def call(jobs: Any, /, *args: Any, **named: Any) -> Any:
        own, unnamed, by_default = _own_names(jobs), [], {}
        for arg in args:
            name = _default_name(arg)
            if name == _default_name(_expression(arg, own)):
                unnamed.append(arg)
            else:
                by_default[name] = arg
        return translating(jobs, *unnamed, **by_default, **named)

    return call


def _default_name(expression: Any) -> str:
    try:
        return str(expression.default_alias)
    except AttributeError, TypeError:  # Django reports that it needs a name.
        return ""


def _selecting(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(jobs: Any, /, *fields: Any, **options: Any) -> Any:
        own = _own_names(jobs).keys() | options.keys()
        wanted = {name: F(field) for name, field in SYNONYMS.items() if name in fields and name not in own}
        return method(jobs.annotate(**wanted) if wanted else jobs, *fields, **options)

    return call


class JobQuerySet(QuerySet):
    """Takes `task` and `worker` as fields, finds a task in all of its queues, and checks conditions on arguments."""

    filter = _taking_conditions(QuerySet.filter)
    exclude = _taking_conditions(QuerySet.exclude)
    aggregate = _naming_results(QuerySet.aggregate)
    alias = _naming_results(QuerySet.alias)
    annotate = _naming_results(QuerySet.annotate)
    defer = _taking_expressions(QuerySet.defer)
    distinct = _taking_expressions(QuerySet.distinct)
    only = _taking_expressions(QuerySet.only)
    order_by = _taking_expressions(QuerySet.order_by)
    values = _selecting(QuerySet.values)
    values_list = _selecting(QuerySet.values_list)
