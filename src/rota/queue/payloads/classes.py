"""Finds the class that a note names.

A note cannot import a module, except one that the program itself imports lazily. Without an annotation, it can name
only a standard class, a record, an enum or a named tuple, which its module must have under its own name.
"""

import functools
import importlib
import importlib.util
import sys
import typing
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from contextvars import ContextVar
from datetime import time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path, PurePosixPath, PureWindowsPath
from typing import Any, Final
from uuid import UUID

from rota.queue.payloads import annotations, records
from rota.queue.payloads.decoders import Unfit
from rota.queue.payloads.note import Note
from rota.queue.payloads.plans import Plan
from rota.queue.payloads.scalars import DATES

_CONTAINERS: Final = (list, tuple, set, frozenset, deque, dict, frozendict, OrderedDict, Counter, defaultdict)
_SCALARS: Final = (str, int, float, bytes, bytearray, Decimal, UUID, *DATES, time, timedelta)
STANDARD_KINDS: Final[dict[str, Any]] = {
    "Path": type(Path()),
    **{cls.__name__: cls for cls in (*_CONTAINERS, *_SCALARS, PurePosixPath, PureWindowsPath)},
}
"""The classes that a note names without a module."""
_STANDARD_NAMES: Final = {cls: name for name, cls in STANDARD_KINDS.items()}
_OTHER_TYPES: Final = {"Any": Any, "Union": typing.Union, "bool": bool, "None": type(None), "...": ...}
_LOCALS: Final = "<locals>."
BEING_SENT: Final[ContextVar[Iterable[type]]] = ContextVar("rota_classes_being_sent", default=())
"""The undeclared classes of a value that its sender reads back to check it. The real reader may declare them."""


class ClassNotFound(Unfit):
    """A value has a class of this program that this process has not imported."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"It has a {name}, which this process has not imported. "
            "Define the class at the top level of a module, and import that where the task is declared"
        )


class LocalClass(Unfit):
    """A value has a class that no module has. Its name cannot tell it from others that the same code has created."""

    def __init__(self, kind: str) -> None:
        name = kind.partition(":")[2].rpartition(_LOCALS)[2]
        super().__init__(
            f"It has a {name}, whose class a function has created. "
            "Declare that class as its type, or define it under that name at the top level of a module"
        )


@functools.lru_cache(maxsize=1024)
def kind_of(cls: type) -> str:
    """Returns the name of a class in the `kind` of a note."""
    if cls in _STANDARD_NAMES:
        return _STANDARD_NAMES[cls]
    module, name = records.module_of(cls), cls.__qualname__
    origin = getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls
    if _LOCALS not in name and _in_module(origin.__module__, origin.__qualname__) is not origin:
        name = _LOCALS + name
    if module == "__main__":
        # Another process may import the script as a module.
        module += "." + _file_stem(sys.modules.get(cls.__module__))
    return f"{module}:{name}"


@functools.lru_cache(maxsize=1024)
def has_local_part(cls: type) -> bool:
    """Returns whether the module of a class, or of one of its type arguments, does not have it."""
    return is_local(Note(kind=kind_of(cls), argument=description(cls)))


def is_local(note: Note) -> bool:
    """Returns whether a note names a class, or has a type argument, that its module does not have."""
    return _LOCALS in f"{note.kind} {note.argument}"


def _file_stem(module: Any) -> str:
    return Path(getattr(module, "__dict__", {}).get("__file__") or "").stem


@functools.lru_cache(maxsize=1024)
def restored_class(cls: Any) -> Any:
    """Returns the class as which an instance arrives without an annotation: its own, a standard base class, or None."""
    if issubclass(cls, Enum) or annotations.is_record(cls) or (issubclass(cls, tuple) and hasattr(cls, "_fields")):
        return cls
    return next((base for base in cls.__mro__ if base in _STANDARD_NAMES), None)


def declared_class(kind: str, plan: Plan) -> Any:
    """Returns the class of this kind that a plan names, or None. It may have moved to another module."""
    for cls in plan.classes:
        if kind_of(cls) == kind:
            return cls
    if kind in STANDARD_KINDS:
        return STANDARD_KINDS[kind] if plan.allows(STANDARD_KINDS[kind]) else None
    moved = [cls for cls in plan.classes if records.bare_name(cls.__qualname__) == _own_name(kind)]
    return moved[0] if len(moved) == 1 else None


def _own_name(kind: str) -> str:
    return records.bare_name(kind).removeprefix(_LOCALS)


def class_of_note(note: Note) -> Any:
    """Returns the class of a note's `kind` for a part without an annotation, or None if this process lacks it."""
    if is_local(note):
        return next((cls for cls in BEING_SENT.get() if kind_of(cls) == note.kind), None)
    generic = from_description(note.argument) if isinstance(note.argument, list) else None
    return generic or undeclared_class(note.kind or "")


def undeclared_class(kind: str) -> Any:
    """Returns the class of this kind for a part without an annotation, or None if this process does not have it."""
    if kind in STANDARD_KINDS:
        return STANDARD_KINDS[kind]
    if kind.endswith("]"):
        # This generic model has a type argument that is not a class, and that this process may not have given it yet.
        origin = undeclared_class(kind.partition("[")[0])
        given = [cls for cls in descendants(origin) if kind_of(cls) == kind] if origin else []
        cls = given[0] if len(given) == 1 else origin
    else:
        cls = imported_class(kind)
    if cls is None or restored_class(cls) is not cls or _imports_by_name(cls):
        return None
    return cls


_imports_by_name: Final = functools.lru_cache(maxsize=1024)(records.imports_by_name)


def is_foreign(kind: str) -> bool:
    """Returns whether a class belongs to another program: another script, or a package that is not installed here."""
    package, _, rest = kind.partition(":")[0].partition(".")
    if package == "__main__":
        return rest != _file_stem(sys.modules["__main__"])
    if not package.isidentifier():
        return True
    return package not in sys.modules and importlib.util.find_spec(package) is None


def imported_class(name: str) -> Any:
    """Returns the class `module:name` if its module is imported or lazily imported, and otherwise None."""
    module, _, path = name.partition(":")
    if module.startswith("__main__."):
        return _in_script(module.removeprefix("__main__."), path)
    import_if_lazy(module)
    if module not in sys.modules and module.rpartition(".")[2] == _file_stem(sys.modules["__main__"]):
        module = "__main__"  # The sender has imported the script that this process runs.
    return _in_module(module, path)


def _in_script(stem: str, path: str) -> Any:
    """Returns a class of a script, which this process runs too, or has imported as a module."""
    modules = [name for name, module in sys.modules.copy().items() if _file_stem(module) == stem]
    if "__main__" in modules:
        return _in_module("__main__", path)
    found = {cls for module in modules if (cls := _in_module(module, path))}
    return found.pop() if len(found) == 1 else None


def _in_module(module: str, path: str) -> Any:
    found: Any = sys.modules.get(module)
    for attribute in path.split("."):
        # Not `getattr`, which a module may answer with an import.
        found = getattr(found, "__dict__", {}).get(attribute)
    return found if isinstance(found, type) else None


def import_if_lazy(module: str) -> None:
    """Runs the program's `lazy import` of a module, or of a package that may import it."""
    if module == "pydantic.root_model" and "pydantic" in sys.modules:
        importlib.import_module(module)  # `pydantic.RootModel` is such an import too.
    names = module.split(".")
    for length in range(1, len(names) + 1):
        name = ".".join(names[:length])
        if module not in sys.modules and name in getattr(sys, "lazy_modules", ()):
            # The set also has the names that are imported from a module.
            with suppress(ModuleNotFoundError):
                importlib.import_module(name)


def description(annotation: Any) -> Any:
    """Returns a class and its type arguments as nested lists of kinds, or None if one of them is not a class."""
    generic = getattr(annotation, "__pydantic_generic_metadata__", {})
    origin = generic.get("origin") or typing.get_origin(annotation)
    if origin is None:
        name = next((name for name, one in _OTHER_TYPES.items() if one is annotation), None)
        return name or (kind_of(annotation) if isinstance(annotation, type) else None)
    described = [description(one) for one in (origin, *(generic.get("args") or typing.get_args(annotation)))]
    return described if all(described) else None


def from_description(described: Any) -> Any:
    """Returns the class of a `description`, or None if this process lacks a part of it."""
    if isinstance(described, str):
        return _OTHER_TYPES.get(described) or undeclared_class(described)
    origin, *arguments = map(from_description, described)
    return None if origin is None or None in arguments else origin[tuple(arguments)]


def record_class(name: str | None, decoded_as: type, plan: Plan) -> Any:
    """Returns the class in the `type` of a note, if it is declared or a subclass of a declared record."""
    if name is None:
        return None
    if name == records.name_of(decoded_as):
        return decoded_as
    known = [decoded_as, *plan.classes]
    import_if_lazy(name.partition(":")[0])
    subclasses = [subclass for cls in known if annotations.is_record(cls) for subclass in descendants(cls)]
    # The last subclass of a name counts, because `slots=True` replaces a class.
    subclasses.reverse()
    for cls in known + subclasses:
        if records.name_of(cls) == name:
            return cls
    if name.startswith("__main__:"):  # The sender ran as a script the module that this process has imported.
        known += [cls for cls in subclasses if cls.__module__ == decoded_as.__module__]
    # A declared class may have moved to another module.
    return next((cls for cls in known if records.bare_name(cls.__name__) == records.bare_name(name)), None)


@functools.lru_cache(maxsize=1024)
def bases_of(cls: type) -> tuple[str, ...]:
    """Returns the names of the program's record classes from which a class derives."""
    bases = [base for base in cls.__mro__[1:] if annotations.is_record(base)]
    own = [base for base in bases if base.__module__.partition(".")[0] not in ("msgspec", "pydantic", "rota")]
    return tuple(
        name for name in map(records.name_of, own) if records.bare_name(name) != records.bare_name(cls.__name__)
    )


def descendants(cls: type[object]) -> Iterator[type]:
    """Yields the imported subclasses of a class, at all levels."""
    for subclass in type.__subclasses__(cls):
        yield subclass
        yield from descendants(subclass)
