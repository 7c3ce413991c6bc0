"""Validates a task's `priority` and `options`, and calls the function in `options` with a job's arguments."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from inspect import Parameter
from typing import Any

from rota.errors import EnqueueError, SettingsError
from rota.queue.arguments.option_names import check_names
from rota.queue.arguments.validation import PRIORITY_MAX, is_number
from rota.queue.declarations.declared_options import DeclaredOptions
from rota.queue.new_job import JobOptions, KindRules
from rota.queue.payloads.noted import Decode, decoder
from rota.queue.payloads.payload_type import UNDECLARED, PayloadType
from rota.queue.payloads.scalars import to_builtin
from rota.reflection.introspection import signature_of
from rota.worker.handlers.task_arguments import VARIADIC, Arguments


def declared_options(
    kind: str, options: Mapping[str, Any], payload_type: Callable[[], PayloadType | None]
) -> DeclaredOptions | None:
    """Returns what the options of a task declare for its jobs. Raises `SettingsError` if that is invalid."""
    priority, function = to_builtin(options.get("priority")), options.get("options")
    if priority is not None and not is_number(priority, -PRIORITY_MAX, PRIORITY_MAX, whole=True):
        raise SettingsError(f"Task {kind!r} has priority={priority!r}: use a 32-bit integer.")
    if function is None:
        return None if priority is None else DeclaredOptions(priority)
    return DeclaredOptions(priority, _OptionsFunction(kind, function, options.get("payload"), payload_type))


def fixed_priority(rules: KindRules, *, use: str) -> int | None:
    """Returns the priority of a task whose jobs the database creates. Raises `SettingsError` if it has `options`."""
    if rules.declared is None:
        return None
    if rules.declared.compute is not None:
        raise SettingsError(
            f"Task {rules.name!r} has options=…, so it cannot be {use}: the database creates those jobs, and cannot "
            "call the function. Use a second task that enqueues this one."
        )
    return rules.declared.priority


class _OptionsFunction:
    """Takes the JSON text of a payload, so that the function gets the same values however a job is enqueued."""

    def __init__(self, kind: str, function: Any, given: object, payload_type: Callable[[], PayloadType | None]) -> None:
        self._kind = kind
        self._function = function
        self._payload_type = payload_type
        self._arguments = given if isinstance(given, Arguments) else None
        self._parameters = _parameters_of(function, kind=kind)
        if self._arguments is not None:
            _check_takes_arguments(self._parameters, self._arguments.parameters, kind=kind)

    def __call__(self, text: str) -> Mapping[str, Any]:
        args, kwargs = self._call_for(self._decode(text))
        where = f"The options function of task {self._kind!r}"
        try:
            options = self._function(*args, **kwargs)
        except Exception as error:
            raise EnqueueError(f"{where} raised {type(error).__name__}: {error}") from error
        if options is None:
            return {}
        if not isinstance(options, Mapping):
            raise EnqueueError(f"{where} returned a {type(options).__name__}: return a dict of options, or None.")
        if not options.keys() <= JobOptions.__optional_keys__:
            where = f"The result of the options function of task {self._kind!r}"
            check_names(map(str, options), known=JobOptions, where=where, error=EnqueueError)
        return options

    @cached_property
    def _decode(self) -> Decode:
        return decoder(self._arguments or (self._payload_type() or UNDECLARED).plan, catches_all=True)

    def _call_for(self, payload: Any) -> tuple[Sequence[Any], Mapping[str, Any]]:
        if self._arguments is None:
            return [payload] if self._parameters else [], {}
        of_task = self._arguments.parameters
        named = {name: one.default for name, one in of_task.items() if one.default is not one.empty} | payload
        asked = {name for name, one in self._parameters.items() if one.kind not in VARIADIC}
        for name, parameter in of_task.items():
            if parameter.kind is Parameter.VAR_POSITIONAL:
                named[name] = tuple(payload.get(name, ()))
            elif parameter.kind is Parameter.VAR_KEYWORD and name in asked:
                named[name] = {key: value for key, value in payload.items() if key == name or key not in of_task}
        if _takes_any_name(self._parameters):
            return [], named
        return [], {name: value for name, value in named.items() if name in asked}


def _parameters_of(function: Any, *, kind: str) -> Mapping[str, Parameter]:
    if not callable(function) or inspect.iscoroutinefunction(function):
        raise SettingsError(
            f"Task {kind!r} has invalid options: give a plain function that returns a dict, such as "
            'options=lambda org: {"tenant": org}.'
        )
    try:
        return signature_of(function).parameters
    except (TypeError, ValueError) as error:
        raise SettingsError(f"The options function of task {kind!r} cannot be used: {error}.") from None


def _check_takes_arguments(asked: Mapping[str, Parameter], of_task: Mapping[str, Parameter], *, kind: str) -> None:
    where = f"The options function of task {kind!r}"
    for name, parameter in asked.items():
        if parameter.kind is Parameter.POSITIONAL_ONLY:
            raise SettingsError(f"{where} gets the arguments by name, so {name!r} cannot be positional-only.")
        is_required = parameter.default is parameter.empty and parameter.kind not in VARIADIC
        if is_required and name not in of_task and not _takes_any_name(of_task):
            names = ", ".join(of_task) or "none"
            raise SettingsError(
                f"{where} takes {name!r}, which is not an argument of the task. Its arguments: {names}."
            )


def _takes_any_name(parameters: Mapping[str, Parameter]) -> bool:
    return any(parameter.kind is Parameter.VAR_KEYWORD for parameter in parameters.values())
