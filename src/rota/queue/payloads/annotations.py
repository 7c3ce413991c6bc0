"""Resolves and unwraps type annotations. A name that only a type checker imports stays a `ForwardRef`."""

import contextlib
import dataclasses
import functools
import inspect
import sys
import types
import typing
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any, Final, ForwardRef, Literal, TypeVar

import msgspec

_QUALIFIERS: Final = (Final, typing.Required, typing.NotRequired, typing.ReadOnly)


def cached[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Caches a function of an annotation, unless that has metadata which cannot be hashed."""
    remembered: Any = functools.lru_cache(maxsize=4096)(function)

    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            result: T = remembered(*args, **kwargs)
        except TypeError:
            return function(*args, **kwargs)
        return result

    vars(call)["cache_clear"] = remembered.cache_clear
    return call


def resolve(annotation: Any, *, function: Callable[..., Any]) -> Any:
    """Evaluates one annotation of a function. A missing annotation is `Any`. It may raise any exception."""
    if annotation is inspect.Parameter.empty:
        return Any
    inner: Any = inspect.unwrap(function)
    while isinstance(inner, functools.partial):
        inner = inspect.unwrap(inner.func)
    if not hasattr(inner, "__globals__"):
        inner = inspect.unwrap(type(inner).__call__)
    return _evaluated(annotation, getattr(inner, "__globals__", {}), _closure_of(inner))


def _evaluated(annotation: Any, global_names: dict[str, Any], local_names: dict[str, Any]) -> Any:
    """Replaces the quoted names in an annotation."""
    # `get_type_hints` evaluates all annotations of an object, so it gets an object that has only this one.
    holder = types.SimpleNamespace(__annotations__={"value": annotation})
    hints = typing.get_type_hints(holder, global_names, local_names, include_extras=True, format=Format.FORWARDREF)
    return hints["value"]


def _closure_of(function: Any) -> dict[str, Any]:
    """Returns the variables that a function uses from the functions around it."""
    code = getattr(function, "__code__", None)
    if code is None:
        return {}
    variables = {}
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        # A cell is empty if its variable is assigned after the function's definition.
        with contextlib.suppress(ValueError):
            variables[name] = cell.cell_contents
    return variables


def unwrapped(annotation: Any) -> tuple[Any, tuple[Any, ...]]:
    """Returns the type behind aliases, `NewType`, `Annotated` and qualifiers such as `ReadOnly`, and its metadata."""
    metadata: tuple[Any, ...] = ()
    while type(annotation) is not type:
        origin = typing.get_origin(annotation)
        if origin is Annotated:
            metadata = annotation.__metadata__ + metadata
            annotation = annotation.__origin__
        elif origin in _QUALIFIERS:
            annotation = typing.get_args(annotation)[0]
        elif isinstance(annotation, typing.NewType):
            annotation = annotation.__supertype__
        elif is_alias(annotation):
            annotation = _value_of_alias(annotation)
        elif isinstance(annotation, TypeVar):
            annotation = annotation.__bound__ or object
        elif annotation is typing.LiteralString:
            annotation = str
        elif annotation is None:
            annotation = types.NoneType
        elif isinstance(annotation, ForwardRef | str):
            annotation = object
        else:
            break
    return Any if annotation is object else annotation, metadata


def is_alias(annotation: Any) -> bool:
    """Returns whether this is a `type` alias, with or without type arguments. `typing_extensions` has its own class."""
    return type(typing.get_origin(annotation) or annotation).__name__ == "TypeAliasType"


def _value_of_alias(annotation: Any) -> Any:
    try:
        module = sys.modules.get((typing.get_origin(annotation) or annotation).__module__)
        return substituted(_evaluated(annotation.__value__, getattr(module, "__dict__", {}), {}), annotation)
    except NameError:
        return Any


def substituted(annotation: Any, generic: Any) -> Any:
    """Replaces the type parameters in a part of a generic class or alias by the arguments of `generic`."""
    origin = typing.get_origin(generic)
    parameters = getattr(origin, "__type_params__", ()) or getattr(origin, "__parameters__", ())
    arguments = dict(zip(parameters, typing.get_args(generic), strict=False))
    if isinstance(annotation, TypeVar):
        return arguments.get(annotation, annotation)
    if not arguments or typing.get_origin(annotation) is None or not getattr(annotation, "__parameters__", ()):
        return annotation
    return annotation[tuple(arguments.get(one, one) for one in annotation.__parameters__)]


def alternatives(annotation: Any) -> list[Any]:
    """Returns the unwrapped members of a union, or the single type. A literal stands for its class."""
    bare, _ = unwrapped(annotation)
    origin = typing.get_origin(bare)
    if origin is typing.Union:
        return [one for member in typing.get_args(bare) for one in alternatives(member)]
    if origin is Literal:
        return [type(argument) for argument in typing.get_args(bare)]
    return [bare]


def members(annotation: Any) -> Sequence[Any]:
    """Returns the members of a union or of an alias for one, as they are written. Any other type is its only member."""
    bare, metadata = unwrapped(annotation)
    if metadata or typing.get_origin(bare) is not typing.Union:
        return [annotation]
    return [one for member in typing.get_args(bare) for one in members(member)]


def declared_fields(cls: Any, *, include_extras: bool = False) -> dict[str, Any]:
    """Returns the annotations of a class's fields by name. Those of a pydantic model lack their outer metadata."""
    if hasattr(cls, "model_fields"):
        return {name: field.annotation for name, field in cls.model_fields.items()}
    try:
        return typing.get_type_hints(cls, include_extras=include_extras, format=Format.FORWARDREF)
    except NameError, TypeError:
        return {}


of_fields: Final[Callable[[Any], Mapping[str, Any]]] = functools.lru_cache(maxsize=1024)(declared_fields)


@functools.lru_cache(maxsize=1024)
def is_record(cls: Any) -> bool:
    """Returns whether this is a dataclass, a Struct, an attrs class or a pydantic model, and no container."""
    if issubclass(cls, dict | list | tuple | set):
        return False
    if dataclasses.is_dataclass(cls) or issubclass(cls, msgspec.Struct):
        return True
    return hasattr(cls, "__attrs_attrs__") or hasattr(cls, "__pydantic_fields_set__")


def has_fields(cls: type) -> bool:
    """Returns whether this is a record, a TypedDict or a named tuple."""
    return is_record(cls) or hasattr(cls, "__required_keys__") or hasattr(cls, "_fields")
