"""Inspects type annotations: the types that one allows, and the types that it declares for fields and items."""

import contextlib
import dataclasses
import functools
import inspect
import types
import typing
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Annotated, Any, Final, Literal

import msgspec

_WRAPPERS: Final = (Annotated, Final, typing.Required, typing.NotRequired)


def cached[T](function: Callable[[Any], T]) -> Callable[[Any], T]:
    """Caches a function of an annotation, unless that has metadata which cannot be hashed."""
    remembered = functools.lru_cache(maxsize=4096)(function)

    def call(annotation: Any) -> T:
        try:
            return remembered(annotation)
        except TypeError:
            return function(annotation)

    return call


def resolve(annotation: Any, *, function: Callable[..., Any]) -> Any:
    """Evaluates one annotation of a function. Its others may be importable only by a type checker.

    A missing annotation is `Any`. Whatever the evaluation raises propagates, usually `NameError`.
    """
    if annotation is inspect.Parameter.empty:
        return Any
    inner: Any = inspect.unwrap(function)
    while isinstance(inner, functools.partial):
        inner = inspect.unwrap(inner.func)
    if not hasattr(inner, "__globals__"):
        inner = inspect.unwrap(type(inner).__call__)
    closure = _closure_of(inner)
    # `get_type_hints` evaluates all annotations of an object, so it gets an object that has only this one.
    holder = types.SimpleNamespace(__annotations__={"value": annotation})
    hints = typing.get_type_hints(holder, getattr(inner, "__globals__", {}), closure, include_extras=True)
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


def alternatives(annotation: Any) -> list[Any]:
    """Returns the members of a union, or the single type, with `Annotated`, `NewType` and aliases unwrapped."""
    if annotation is None:
        return [types.NoneType]
    if annotation is object or isinstance(annotation, typing.TypeVar):
        return [Any]
    if type(annotation) is type:
        return [annotation]
    origin = typing.get_origin(annotation)
    arguments = typing.get_args(annotation)
    if origin in _WRAPPERS:
        return alternatives(arguments[0])
    if origin in (typing.Union, types.UnionType):
        return _flat(arguments)
    if origin is Literal:
        return [type(argument) for argument in arguments]
    if isinstance(annotation, typing.NewType):
        return alternatives(annotation.__supertype__)
    if type(annotation).__name__ == "TypeAliasType":
        return alternatives(annotation.__value__)
    return [annotation]


def members(annotation: Any) -> Sequence[Any]:
    """Returns the members of a union or of an alias for one, as they are written. Any other type is its only member."""
    if type(annotation).__name__ == "TypeAliasType":
        return members(annotation.__value__)
    if typing.get_origin(annotation) not in (typing.Union, types.UnionType):
        return [annotation]
    found: list[Any] = []
    for argument in typing.get_args(annotation):
        found += members(argument)
    return found


def allows(annotations: Iterable[Any], value: Any) -> bool:
    """Returns whether any of the annotations allows the value's class. Items and fields are not examined."""
    for one in _flat(annotations):
        cls = typing.get_origin(one) or one
        if cls is Any or cls in type(value).__mro__:
            return True
    return False


def is_untyped(annotations: Iterable[Any]) -> bool:
    """Returns whether these annotations allow any value."""
    return Any in _flat(annotations)


def of_items(annotations: Iterable[Any]) -> list[Any]:
    """Returns the annotations that these declare for the items of a list, tuple or set."""
    found: list[Any] = []
    for one, cls in _containers(annotations):
        if issubclass(cls, Mapping):
            continue
        is_named_tuple = hasattr(cls, "_fields")
        declared = of_fields(cls).values() if is_named_tuple else typing.get_args(one)
        items = [argument for argument in declared if argument is not ...]
        found += items or [Any]
    return found or [Any]


def of_entries(annotations: Iterable[Any]) -> tuple[list[Any], list[Any]]:
    """Returns the annotations that these declare for the keys and for the values of a mapping."""
    keys: list[Any] = []
    values: list[Any] = []
    for one, cls in _containers(annotations):
        if not issubclass(cls, Mapping):
            continue
        arguments = typing.get_args(one)
        if len(arguments) != 2:
            arguments = (Any, Any)
        keys.append(arguments[0])
        values.append(arguments[1])
    return keys or [Any], values or [Any]


def typed_dict_in(annotations: Iterable[Any]) -> Any:
    """Returns the TypedDict among these annotations, or None."""
    for _, cls in _containers(annotations):
        if hasattr(cls, "__required_keys__"):
            return cls
    return None


def has_extra_items(part: Any) -> bool:
    """Returns whether this is a TypedDict that allows further keys by `extra_items`, or inherits from one."""
    if not hasattr(part, "__required_keys__") or getattr(part, "__closed__", None):
        return False
    extra = getattr(part, "__extra_items__", typing.NoExtraItems)
    if extra is typing.NoExtraItems:
        return any(map(has_extra_items, getattr(part, "__orig_bases__", ())))
    return extra is not typing.Never


@functools.lru_cache(maxsize=1024)
def of_fields(cls: Any) -> Mapping[str, Any]:
    """Returns the annotations of a class's fields by name. The result is empty if they cannot be resolved."""
    if hasattr(cls, "model_fields"):
        return {name: field.annotation for name, field in cls.model_fields.items()}
    try:
        return typing.get_type_hints(cls)
    except NameError, TypeError:
        return {}


@functools.lru_cache(maxsize=1024)
def is_record(cls: Any) -> bool:
    """Returns whether this is a dataclass, a Struct, an attrs class or a pydantic model."""
    if dataclasses.is_dataclass(cls) or issubclass(cls, msgspec.Struct):
        return True
    return hasattr(cls, "__attrs_attrs__") or hasattr(cls, "__pydantic_fields_set__")


def has_fields(cls: type) -> bool:
    """Returns whether this is a record, a TypedDict or a named tuple."""
    return is_record(cls) or hasattr(cls, "__required_keys__") or hasattr(cls, "_fields")


def classes_in(annotation: Any) -> set[type]:
    """Returns all classes that an annotation refers to, including through items and fields."""
    found: set[type] = set()
    seen: dict[int, Any] = {}
    todo = [annotation]
    while todo:
        each = todo.pop()
        if id(each) in seen:
            continue
        seen[id(each)] = each
        for one in alternatives(each):
            cls: Any = typing.get_origin(one) or one
            todo += typing.get_args(one)
            if isinstance(cls, type) and cls not in found:
                found.add(cls)
                if has_fields(cls):
                    todo += of_fields(cls).values()
    return found


def _flat(annotations: Iterable[Any]) -> list[Any]:
    found = []
    for annotation in annotations:
        found += alternatives(annotation)
    return found


def _containers(annotations: Iterable[Any]) -> Sequence[tuple[Any, Any]]:
    """Returns each container type that the annotations allow, with its class: `(list[int], list)`."""
    found = []
    for one in _flat(annotations):
        cls = typing.get_origin(one) or one
        if isinstance(cls, type) and issubclass(cls, Iterable) and not issubclass(cls, str | bytes):
            found.append((one, cls))
    return found
