"""Converts the conditions that a program passes to `app.jobs` to a search filter.

A missing value is an error, because leaving its condition out would select the jobs of other users.
"""

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from math import inf
from typing import Any, Final, Protocol, TypedDict
from uuid import UUID

from rota.errors import EnqueueError, SettingsError
from rota.formats.durations import Duration, to_seconds
from rota.formats.vocabulary import label
from rota.queue.admin.actions import APPLIES_TO, Action
from rota.queue.arguments.validation import checked_option
from rota.queue.job import Enqueued, State
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.new_job import NO_TENANT, job_id_of
from rota.queue.payloads.codec import encode
from rota.queue.payloads.signatures import Signature

_STATES: Final = {name: state for state in State for name in (state.value, label(state))}
_AGES: Final = ("older_s", "newer_s", "since_s")


class _DjangoTask(Protocol):
    """One of Django's tasks, which are not callable."""

    @property
    def module_path(self) -> str: ...


class JobConditions(TypedDict, total=False):
    """The conditions of `app.jobs`. A job must meet all that are given.

    Attributes:
        task: A task or its name, or several. It may be a task of Django or Celery.
        state: A `State` or its name, such as `"failed"`, or several.
        tenant: A tenant, or `rota.NO_TENANT` for the jobs without one.
        metadata: Up to ten keys of the metadata, each with its value. `7` and `"7"` match each other.
        payload: The same for a task's arguments, by name. One that the caller has left out has its default.
        ids: Job IDs, also as strings, or the values that `enqueue` returned. An empty list matches no job.
        queue: The name of a queue, or several.
        error: A text that the job's last error contains, in any letter case.
        older_s: Enqueued at least this long ago, by the database's clock: seconds or a `timedelta`.
        newer_s: Enqueued at most this long ago.
        since_s: Ended at most this long ago.
    """

    task: str | Callable[..., Any] | _DjangoTask | Iterable[str | Callable[..., Any] | _DjangoTask]
    state: State | str | Iterable[State | str]
    tenant: str
    metadata: Mapping[str, object]
    payload: Mapping[str, object]
    ids: Iterable[UUID | str | Enqueued]
    queue: str | Iterable[str]
    error: str
    older_s: Duration
    newer_s: Duration
    since_s: Duration


@dataclass(frozen=True, slots=True)
class ForeignTask:
    """A task of Django or Celery.

    Attributes:
        name: Its name in its framework.
        kinds: The kinds of its jobs. A Django task has one for each backend and queue.
        signature: Its parameters.
    """

    name: str
    kinds: tuple[str, ...]
    signature: Signature


@dataclass(frozen=True, slots=True)
class CheckedConditions:
    """The conditions of one call.

    Attributes:
        wanted: The filter, without the ages.
        ages: The arguments of `SearchFilter.with_ages`, which needs the queue's clock.
    """

    wanted: SearchFilter
    ages: Mapping[str, float]


def check_conditions(
    conditions: JobConditions,
    *,
    identify: Callable[[object], str | ForeignTask],
    describe: Callable[[Sequence[object]], Mapping[str, Signature]],
) -> CheckedConditions:
    """Converts the conditions.

    Args:
        conditions: The conditions.
        identify: Returns the name of one of Rota's own tasks, and describes any other.
        describe: Returns the signatures of those of Rota's own tasks that this process has. No task stands for all.

    Raises:
        SettingsError: A name is unknown, or a value is missing or invalid.
    """
    if unknown := [name for name in conditions if name not in JobConditions.__annotations__]:
        known = ", ".join(JobConditions.__annotations__)
        raise SettingsError(
            f"app.jobs has no condition {unknown[0]!r}. Use {known}. A task's arguments are its payload."
        )
    tenant = conditions.get("tenant")
    if "tenant" in conditions and tenant is not NO_TENANT and not isinstance(_present("tenant", tenant), str):
        raise SettingsError(f"Invalid tenant={tenant!r}: use a string.")
    given = _values(conditions, "task")
    tasks = [identify(task) for task in given]
    payload = _matches(conditions, "payload")
    signatures = None
    if payload:
        foreign = {kind: task.signature for task in tasks if isinstance(task, ForeignTask) for kind in task.kinds}
        own = [one for one, task in zip(given, tasks, strict=True) if isinstance(task, str)]
        signatures = {**describe(own), **foreign} if own or not given else foreign
    wanted = SearchFilter(
        kinds=tuple(dict.fromkeys(kind for task in tasks for kind in _kinds(task))),
        states=tuple(map(_state, _values(conditions, "state"))),
        tenant=tenant,
        queues=tuple(map(_queue, _values(conditions, "queue"))),
        metadata=_matches(conditions, "metadata"),
        payload=payload,
        signatures=signatures or None,
        error=_error(conditions["error"]) if "error" in conditions else None,
        ids=frozenset(map(job_id_of, _values(conditions, "ids"))) if "ids" in conditions else None,
    )
    ages = {name: _age(name, value) for name, value in conditions.items() if name in _AGES}
    return CheckedConditions(wanted, ages)


def for_action(action: Action, conditions: CheckedConditions, *, with_related: bool) -> CheckedConditions:
    """Returns the conditions with the states of the jobs that a program's action selects.

    `with_related` says that it includes children or dependents, whose own job may have any state.

    Raises:
        SettingsError: There is no condition, or the action applies to none of the jobs that they can select.
    """
    wanted = conditions.wanted
    if wanted == SearchFilter() and not conditions.ages:
        raise SettingsError(f"app.jobs.{action}() needs a condition, such as task=, metadata= or ids=.")
    if action is Action.CANCEL and "since_s" in conditions.ages:
        raise SettingsError("since_s= selects jobs that have ended, so none to cancel. Use newer_s=.")
    if wanted.states and set(wanted.states).isdisjoint(APPLIES_TO[action]):
        raise SettingsError(f"state= selects no job to {action}: use {', '.join(map(label, APPLIES_TO[action]))}.")
    if wanted.states:
        return conditions
    states: tuple[State, ...] = tuple(State) if with_related else APPLIES_TO[action]
    if action is Action.RETRY and wanted.ids is None:
        # A job that a user has cancelled must not come back with the failed ones.
        states = (State.FAILED,)
    return replace(conditions, wanted=replace(wanted, states=states))


def _present(name: str, value: object) -> object:
    if value is None or value in ("", [], {}):
        raise SettingsError(f"The condition {name} of app.jobs is {value!r}. Give a value, or leave the condition out.")
    return value


def _values(conditions: Mapping[str, object], name: str) -> list[object]:
    """Returns the values of a condition that takes one or several."""
    if name not in conditions:
        return []
    given = conditions[name]
    # The proxy that Celery's `shared_task` returns claims to be iterable.
    is_single = isinstance(given, str | Enqueued) or (name == "task" and callable(given))
    values = list(given) if isinstance(given, Iterable) and not is_single else [given]
    if name != "ids":
        _present(name, values)
    return [_present(name, value) for value in values]


def _kinds(task: str | ForeignTask) -> tuple[str, ...]:
    if isinstance(task, str):
        return (task,)
    if not task.kinds:
        raise SettingsError(f"Invalid task={task.name}: no backend in the Django setting TASKS is a RotaBackend.")
    return task.kinds


def _queue(name: object) -> str:
    try:
        return str(checked_option("queue", name))
    except EnqueueError as error:
        raise SettingsError(str(error)) from None


def _error(text: object) -> str:
    if not isinstance(text, str) or not text.strip():
        raise SettingsError(f"Invalid error={text!r}: use a part of the error's text, such as '503'.")
    return text


def _age(name: str, given: object) -> float:
    seconds = to_seconds(_present(name, given))
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 <= seconds < inf:
        raise SettingsError(f"Invalid {name}={given!r}: use a number of seconds or a timedelta, of at least 0.")
    return seconds


def _state(name: object) -> State:
    if not isinstance(name, str) or name not in _STATES:
        raise SettingsError(f"Invalid state={name!r}: use {', '.join(map(label, State))}.")
    return _STATES[name]


def _matches(conditions: Mapping[str, object], name: str) -> tuple[PayloadMatch, ...]:
    if name not in conditions:
        return ()
    if not isinstance(fields := _present(name, conditions[name]), Mapping):
        raise SettingsError(f"Invalid {name}={fields!r}: use a dict, such as {{'user_id': 7}}.")
    # A UUID, an enum or a date is compared in the form in which an enqueue stores it.
    stored: dict[str, object] = json.loads(encode(dict(fields), what=f"condition {name}"))
    decimals = {key for key, value in fields.items() if isinstance(value, Decimal)}
    return tuple(_match(f"{name}[{key!r}]", key, value, is_decimal=key in decimals) for key, value in stored.items())


def _match(name: str, key: str, value: object, *, is_decimal: bool) -> PayloadMatch:
    if isinstance(_present(name, value), list | dict):
        raise SettingsError(f"The condition {name} of app.jobs must be one string, number or boolean.")
    if isinstance(value, str):
        return PayloadMatch((key,), value, passed_as="number" if is_decimal else "text")
    return PayloadMatch((key,), json.dumps(value), passed_as=None if isinstance(value, bool) else "number")
