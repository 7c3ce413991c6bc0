"""Reads and writes with pydantic the types that msgspec does not support, such as discriminated unions.

A type that msgspec supports never gets here, so its stored form does not depend on pydantic. pydantic is imported only
for a value or a type that would otherwise be refused.
"""

import inspect
import typing
from base64 import b64decode
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from itertools import product
from pathlib import PurePath
from typing import Any, Literal

import msgspec
lazy from pydantic import TypeAdapter

from rota.queue.payloads import annotations
from rota.reflection.introspection import signature_of

Takes = Literal["all", "pydantic", "none"]


class Adapter:
    """A lazy `TypeAdapter`. By default, it takes only a type that refers to pydantic."""

    def __init__(self, annotation: Any, *, takes: Takes = "pydantic") -> None:
        self._annotation = annotation
        self._takes = takes

    @cached_property
    def applies(self) -> bool:
        """Whether pydantic may be used for this type. It does not depend on what the process has imported."""
        if self._takes != "pydantic":
            return self._takes == "all"
        return any(map(_is_from_pydantic, parts_of(self._annotation)))

    @cached_property
    def fills_gap(self) -> bool:
        """Whether the type has a class that only pydantic can read, such as a URL."""
        if not self.applies:
            return False
        if not any(map(_is_unknown_class, parts_of(self._annotation))):
            return False
        try:
            self.check()
        except TypeError, ImportError:
            return False
        return True

    def check(self) -> None:
        """Raises `ImportError` if pydantic is missing, and `TypeError` if it does not support the type."""
        _ = self._of_list

    @cached_property
    def _of_list(self) -> Any:
        # A list, because pydantic takes no configuration for a bare dataclass or TypedDict.
        listed: Any = list.__class_getitem__(self._annotation)
        try:
            adapter = TypeAdapter(listed, config={"ser_json_bytes": "base64", "val_json_bytes": "base64"})
            adapter.validate_json("[]")  # An unresolved name is reported only on first use.
        except Exception as error:
            first_line = str(error).partition("\n")[0]
            first_sentence = first_line.partition(". ")[0]
            raise TypeError(first_sentence.rstrip(".")) from None
        return adapter

    @cached_property
    def _options(self) -> dict[str, bool]:
        parameters = signature_of(self._of_list.validate_json).parameters
        return {"by_name": True} if "by_name" in parameters else {}

    @cached_property
    def _reads_bytes_as_text(self) -> bool:
        configured = (part for part in parts_of(self._annotation) if hasattr(part, "__pydantic_config__"))
        return any("val_json_bytes" not in cls.__pydantic_config__ and bytes in parts_of(cls) for cls in configured)

    def read(self, text: str) -> Any:
        """Decodes JSON text. The location of a validation error starts with an extra 0."""
        (value,) = self._of_list.validate_json(f"[{text}]", **self._options)
        if self._reads_bytes_as_text:
            return _with_bytes(value, msgspec.json.decode(text))
        return value

    def dumps(self, value: Any) -> Iterator[Any]:
        """Yields the JSON values that pydantic can write for a value: by field name, and then by alias.

        Both come first without computed fields, which a class may refuse, and then with them, which some classes need.
        """
        for round_trip, by_alias in product((True, False), (False, True)):
            try:
                dumped = self._of_list.dump_python(
                    [value], mode="json", round_trip=round_trip, by_alias=by_alias, warnings=False
                )
            except Exception:
                return
            yield dumped[0]


def _with_bytes(got: Any, stored: Any) -> Any:
    """Decodes the Base64 that a class with its own configuration has taken for UTF-8.

    Outside models, bytes are always stored as Base64, because the sender of a message does not know the reader's type.
    """
    if type(got) is bytes and isinstance(stored, str) and got == stored.encode():
        return b64decode(got, validate=True)
    if type(got) in (set, frozenset) and isinstance(stored, list):
        texts = {item.encode(): item for item in stored if isinstance(item, str)}
        return type(got)(_with_bytes(item, texts.get(item)) for item in got)
    if type(got) in (list, tuple) and isinstance(stored, list) and len(got) == len(stored):
        return type(got)(map(_with_bytes, got, stored, strict=True))
    if isinstance(stored, dict):
        if type(got) is dict:
            return {key: _with_bytes(item, stored.get(str(key))) for key, item in got.items()}
        for name in stored.keys() & getattr(got, "__dataclass_fields__", ()):
            object.__setattr__(got, name, _with_bytes(getattr(got, name), stored[name]))
    return got


def parts_of(annotation: Any) -> Iterator[Any]:
    """Yields the types and the metadata in an annotation, at all levels. A model's fields are its own concern."""
    seen: dict[int, Any] = {}
    todo = [annotation]
    while todo:
        part = todo.pop()
        if id(part) in seen:
            continue
        seen[id(part)] = part
        yield part
        todo += [typing.get_origin(part), *typing.get_args(part)]
        with suppress(NameError, TypeError):
            if isinstance(part, typing.NewType):
                todo.append(part.__supertype__)
            elif type(part).__name__ == "TypeAliasType":
                todo.append(part.__value__)
            elif isinstance(part, type) and annotations.has_fields(part) and not hasattr(part, "model_validate_json"):
                todo += typing.get_type_hints(part, include_extras=True).values()


def instructs_pydantic(cls: type) -> bool:
    """Returns whether a class has a schema, a configuration, or methods with pydantic's decorators."""
    return _is_from_pydantic(cls) or any(map(_is_from_pydantic, vars(cls).values()))


def _is_from_pydantic(part: Any) -> bool:
    cls = part if isinstance(part, type) else type(part)
    marks = ("__get_pydantic_core_schema__", "__pydantic_config__")
    return cls.__module__.startswith("pydantic") or any(hasattr(cls, mark) for mark in marks)


def _is_unknown_class(part: Any) -> bool:
    if not isinstance(part, type) or part.__module__ in ("typing", "types") or part is object:
        return False
    if annotations.has_fields(part) or inspect.isabstract(part) or issubclass(part, PurePath):
        return False
    return isinstance(msgspec.inspect.type_info(part), msgspec.inspect.CustomType)
