"""Defaults that only describe a parameter, such as `rota.Depends(…)` or `Field(default=3)`. No task gets them."""

import inspect
import typing
from annotationlib import Format, call_evaluate_function
from collections.abc import Callable
from contextlib import suppress
from inspect import Parameter, Signature
from typing import Annotated, Any, Final, ForwardRef, NoReturn, TypeAliasType

from rota.errors import PayloadError, SettingsError
from rota.queue.payloads import annotations
from rota.queue.payloads.note import Note, Snapshot
from rota.queue.payloads.noted import NotedJson, ReceivedJson, decoder, note_of, noted
from rota.queue.payloads.plans import Plan, plan_of
from rota.queue.payloads.records import CONSTANT_FACTORIES, is_field_info
from rota.queue.payloads.writer import ARGUMENT, STEP_RESULT, write
from rota.reflection.introspection import signature_of

_PROVIDED_ELSEWHERE: Final = {
    "attr": "_CountingAttr",
    "dataclasses": "Field",
    "fast_depends": "Dependant",
    "fastapi": "Depends",
    "msgspec": "Field",
    "typer": "ParameterInfo",
}
"""By package, the class of the markers for which only that package can provide a value."""


class Dependency:
    """What `Depends` returns. A function that Rota does not call gets this object, so using it as a value raises."""

    __slots__ = ("provider",)

    is_used = False
    """Whether this process has created one. Otherwise, no step is checked for it."""

    def __init__(self, provider: Callable[..., Any]) -> None:
        self.provider = provider
        Dependency.is_used = True

    def __repr__(self) -> str:
        return f"rota.Depends({getattr(self.provider, '__name__', '…')})"

    def __getattr__(self, name: str) -> Any:
        if name == "provider":  # `copy` and `pickle` look up attributes before they have set this one.
            raise AttributeError(name)
        raise AttributeError(f"Cannot read the attribute {name!r}. {self._not_replaced()}")

    def _refuse(self, /, *_args: object, **_kwargs: object) -> NoReturn:
        raise TypeError(self._not_replaced())

    # `__eq__` and `__hash__` must work, because `typing` and `inspect` compare annotations and defaults.
    __bool__ = __str__ = __call__ = __getitem__ = _refuse

    def _not_replaced(self) -> str:
        return (
            f"{self!r} was not replaced by its value, which only Rota's tasks and providers get. "
            "Pass the argument yourself, or declare the function with @app.task or as a Django task of a RotaBackend."
        )


def Depends(provider: Callable[..., Any], /) -> Any:
    """Declares a parameter that a provider supplies, and that is no part of the payload.

    Write `db: Session = rota.Depends(session)`, or `db: Annotated[Session, rota.Depends(session)]`. The parameters
    after it are enqueued by name. See docs/guide/hooks.md#dependencies-and-resources.

    Args:
        provider: A function or a generator function, plain or async, which may have such parameters itself. It is
            called once for each run, and its other parameters get the task's arguments of the same names. With
            `rota.resource`, it is called once in each process. A generator yields the value, and its `yield` raises
            the task's exception.
    """
    return Dependency(provider)


def parameters_of(function: Callable[..., Any]) -> list[Parameter]:
    """Returns the parameters of a function, or none if it has no signature, like some built-in classes."""
    try:
        return list(signature_of(function).parameters.values())
    except TypeError, ValueError:
        return []


def dependencies_of(function: Callable[..., Any]) -> dict[str, Dependency]:
    """Returns the injected parameters of a function, and those that its outermost decorator adds."""
    parameters = parameters_of(function)
    if hasattr(function, "__wrapped__"):
        with suppress(TypeError, ValueError):
            outermost = signature_of(function, follow_wrapped=False).parameters.values()
            parameters += [one for one in outermost if type(one.default) is Dependency]
    return {one.name: found for one in parameters if (found := _dependency_of(one, function)) is not None}


def without_injected(signature: Signature, function: Callable[..., Any]) -> Signature:
    """Removes the injected parameters. Later ones become keyword-only, so that no position changes its meaning."""
    kept, has_gap = [], False
    for parameter in signature.parameters.values():
        if _dependency_of(parameter, function) is not None:
            has_gap = True
        elif has_gap and parameter.kind is parameter.POSITIONAL_OR_KEYWORD:
            kept.append(parameter.replace(kind=parameter.KEYWORD_ONLY))
        else:
            kept.append(parameter)
    return signature.replace(parameters=sorted(kept, key=lambda one: one.kind)) if has_gap else signature


def is_for_fastapi(parameter: Parameter, function: Callable[..., Any]) -> bool:
    """Returns whether only FastAPI can provide a parameter's value, as for its `Depends` or `Header`."""
    marks = (parameter.default, *_metadata_of(parameter, function))
    return any(type(mark).__module__ == "fastapi.params" for mark in marks)


def check_not_injected(annotation: Any) -> None:
    """Raises `TypeError` for a `Depends` in an annotation that could not be evaluated when its task was declared."""
    if any(type(mark) is Dependency for mark in _metadata_in(annotation)):
        raise TypeError("its rota.Depends must be defined above the task")


def _dependency_of(parameter: Parameter, function: Callable[..., Any]) -> Dependency | None:
    if type(parameter.default) is Dependency:
        return parameter.default
    return next((mark for mark in reversed(_metadata_of(parameter, function)) if type(mark) is Dependency), None)


def _metadata_of(parameter: Parameter, function: Callable[..., Any]) -> tuple[Any, ...]:
    annotation = parameter.annotation
    if isinstance(annotation, str | ForwardRef):
        with suppress(Exception):  # It may name a class that is defined further down.
            owner = inspect.getattr_static(function, "__init__") if isinstance(function, type) else function
            annotation = annotations.resolve(annotation, function=owner)
    return _metadata_in(annotation)


def _metadata_in(annotation: Any) -> tuple[Any, ...]:
    if isinstance(alias := typing.get_origin(annotation) or annotation, TypeAliasType):
        with suppress(Exception):  # As above.
            return _metadata_in(call_evaluate_function(alias.evaluate_value, Format.FORWARDREF, owner=alias))
    return typing.get_args(annotation)[1:] if typing.get_origin(annotation) is Annotated else ()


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
            f"{cls.__module__.partition('.')[0]}, which a worker cannot resolve. Use a plain default, or "
            "rota.Depends(provider)."
        )


def _classes_of(value: Any) -> set[tuple[str, str]]:
    return {(cls.__module__.partition(".")[0], cls.__name__) for cls in type(value).__mro__}
