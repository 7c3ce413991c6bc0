"""Defaults that only describe a parameter to another library, such as `Field(default=3)`. A task must not get them."""

from contextlib import suppress
from inspect import Parameter
from typing import Any, Final

from rota.errors import PayloadError, SettingsError
from rota.queue.payloads.note import Note, Snapshot
from rota.queue.payloads.noted import NotedJson, ReceivedJson, decoder, note_of, noted
from rota.queue.payloads.plans import Plan, plan_of
from rota.queue.payloads.records import CONSTANT_FACTORIES, is_field_info
from rota.queue.payloads.writer import ARGUMENT, STEP_RESULT, write

_PROVIDED_ELSEWHERE: Final = {
    "attr": "_CountingAttr",
    "dataclasses": "Field",
    "fast_depends": "Dependant",
    "fastapi": "Depends",
    "msgspec": "Field",
    "typer": "ParameterInfo",
}
"""By package, the class of the markers for which only that package can provide a value."""


def is_required(parameter: Parameter) -> bool:
    """Returns whether a parameter has no default, or a `Field` without one."""
    return parameter.default is parameter.empty or (
        is_field_info(parameter.default) and parameter.default.is_required()
    )


def is_generated(field: Any) -> bool:
    """Returns whether a `Field` has a default factory whose result can vary."""
    return field.default_factory not in CONSTANT_FACTORIES


def default_of(field: Any, plan: Plan, payload: str, name: str) -> Any:
    """Returns the default of a `Field`. One that is generated goes into the payload's snapshot, which replays get."""
    part = payload.part(name, "null") if isinstance(payload, ReceivedJson) and is_generated(field) else None
    if isinstance(part, NotedJson) and (snapshot := part.note.snapshot) is not None:
        return decoder(plan_of(plan.bare, True))(noted(snapshot.text or "null", snapshot.note))
    value = field.get_default(call_default_factory=True)
    if field.validate_default:
        value = decoder(plan)(write(value, plan, ARGUMENT, what="default"))
    if isinstance(part, NotedJson):
        # An object without a JSON form, such as a client, is made anew in each run.
        with suppress(PayloadError):
            text = write(value, plan_of(plan.bare, True), STEP_RESULT, what="default")
            part.note = Note(snapshot=Snapshot(0, 0, note_of(text), str(text)), is_new=True)
    return value


def check_default(parameter: Parameter, *, kind: str) -> None:
    """Raises `SettingsError` if a parameter's default is a marker that a worker cannot replace."""
    if not _classes_of(parameter.default).isdisjoint(_PROVIDED_ELSEWHERE.items()):
        cls = type(parameter.default)
        raise SettingsError(
            f"The default of parameter {parameter.name!r} of task {kind!r} is a {cls.__name__} of "
            f"{cls.__module__.partition('.')[0]}, which a worker cannot resolve. Use a plain default, or get the value "
            "inside the task."
        )


def _classes_of(value: Any) -> set[tuple[str, str]]:
    return {(cls.__module__.partition(".")[0], cls.__name__) for cls in type(value).__mro__}
