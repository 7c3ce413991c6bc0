"""Converts the conditions that a program passes to `app.jobs` to a search filter.

A missing value is an error, because leaving its condition out would select the jobs of other users.
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, TypedDict
from uuid import UUID

from rota.errors import SettingsError
from rota.formats.vocabulary import label
from rota.queue.admin.actions import APPLIES_TO, Action
from rota.queue.job import Enqueued, State
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.new_job import NO_TENANT, job_id_of
from rota.queue.payloads.codec import encode

_STATES: Final = {name: state for state in State for name in (state.value, label(state))}
_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]*")


class JobConditions(TypedDict, total=False):
    """The conditions of `app.jobs`. A job must meet all that are given.

    Attributes:
        task: A task or its name, or several.
        state: A `State` or its name, such as `"failed"`, or several.
        tenant: A tenant, or `rota.NO_TENANT` for the jobs without one.
        metadata: Up to ten keys of the metadata, each with its value. `7` and `"7"` match each other.
        payload: The same for the payload, which holds a task's arguments by name.
        ids: Job IDs, also as strings, or the values that `enqueue` returned. An empty list matches no job.
    """

    task: str | Callable[..., Any] | Iterable[str | Callable[..., Any]]
    state: State | str | Iterable[State | str]
    tenant: str
    metadata: Mapping[str, object]
    payload: Mapping[str, object]
    ids: Iterable[UUID | str | Enqueued]


def filter_of(conditions: JobConditions, *, name_of: Callable[[object], str]) -> SearchFilter:
    """Converts the conditions. `name_of` returns the name of a task.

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
    return SearchFilter(
        kinds=tuple(map(name_of, _values(conditions, "task"))),
        states=tuple(map(_state, _values(conditions, "state"))),
        tenant=tenant,
        metadata=_matches(conditions, "metadata"),
        payload=_matches(conditions, "payload"),
        ids=frozenset(map(job_id_of, _values(conditions, "ids"))) if "ids" in conditions else None,
    )


def states_for(action: Action, wanted: SearchFilter) -> tuple[State, ...]:
    """Returns the states of the jobs that a program's action selects.

    Raises:
        SettingsError: The filter is empty, or the action applies to none of its states.
    """
    if wanted == SearchFilter():
        raise SettingsError(f"app.jobs.{action}() needs a condition, such as task=, metadata= or ids=.")
    if wanted.states and set(wanted.states).isdisjoint(APPLIES_TO[action]):
        raise SettingsError(f"state= selects no job to {action}: use {', '.join(map(label, APPLIES_TO[action]))}.")
    if action is Action.RETRY and not wanted.states and wanted.ids is None:
        # A job that a user has cancelled must not come back with the failed ones.
        return (State.FAILED,)
    return wanted.states


def _present(name: str, value: object) -> object:
    if value is None or value in ("", [], {}):
        raise SettingsError(f"The condition {name} of app.jobs is {value!r}. Give a value, or leave the condition out.")
    return value


def _values(conditions: Mapping[str, object], name: str) -> list[object]:
    """Returns the values of a condition that takes one or several."""
    if name not in conditions:
        return []
    given = conditions[name]
    values = list(given) if isinstance(given, Iterable) and not isinstance(given, str | Enqueued) else [given]
    if name != "ids":
        _present(name, values)
    return [_present(name, value) for value in values]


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
    return tuple(_match(f"{name}[{key!r}]", key, value) for key, value in stored.items())


def _match(name: str, key: str, value: object) -> PayloadMatch:
    if isinstance(_present(name, value), list | dict):
        raise SettingsError(f"The condition {name} of app.jobs must be one string, number or boolean.")
    if isinstance(value, str):
        # An ID from a URL is text. Other text, such as the name "null", matches only itself.
        return PayloadMatch((key,), value, string=_INTEGER.fullmatch(value) is None)
    return PayloadMatch((key,), json.dumps(value))
