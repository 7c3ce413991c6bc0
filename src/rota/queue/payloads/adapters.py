"""Reads and writes with pydantic the types that need it, such as `PositiveInt` or a discriminated union.

pydantic is imported only for a type that refers to it, or for a class that would otherwise be refused.
"""

import functools
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Annotated, Any

import msgspec
lazy from pydantic import Discriminator, TypeAdapter

from rota.queue.payloads import annotations, records
from rota.queue.payloads.plans import Plan
from rota.reflection.introspection import signature_of


class Adapter:
    """A `TypeAdapter` for which bytes are Base64. Raises `TypeError` if pydantic lacks the type or is missing."""

    def __init__(self, plan: Plan) -> None:
        # A list, because pydantic takes no configuration for a bare dataclass or TypedDict.
        listed: Any = list.__class_getitem__(_without_field_options(plan))
        try:
            self._of_list = TypeAdapter(listed, config={"ser_json_bytes": "base64", "val_json_bytes": "base64"})
            self._of_list.validate_json("[]")  # An unresolved name is reported only on first use.
        except Exception as error:
            first_line = str(error).partition("\n")[0]
            raise TypeError(first_line.partition(". ")[0].rstrip(".")) from None
        self._options = reading_by_name(type(self._of_list).validate_json)
        self._reads_bytes_as_text = any(map(_reads_bytes_as_text, plan.reached(into_models=False)))

    def read(self, text: str | bytes) -> Any:
        """Decodes JSON text. The location of a validation error starts with an extra 0."""
        listed = f"[{text}]" if isinstance(text, str) else b"[%b]" % text
        (value,) = self._of_list.validate_json(listed, **self._options)
        if self._reads_bytes_as_text:
            return _with_bytes(value, msgspec.json.decode(text))
        return value

    def check(self, value: Any) -> Any:
        """Like `read`, for a value that is decoded already."""
        return self._of_list.validate_python([value])[0]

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


adapter_of = functools.lru_cache(maxsize=1024)(Adapter)


@functools.lru_cache(maxsize=1024)
def reading_by_name(validate: Callable[..., Any]) -> Mapping[str, Any]:
    """Returns the `by_name` option if pydantic supports it (2.11 and later).

    A model is stored under its field names, but by default it reads only their aliases.
    """
    return {"by_name": True} if "by_name" in signature_of(validate).parameters else {}


def _without_field_options(plan: Plan) -> Any:
    """Returns an annotation with only the rules of its `Field`. pydantic warns about an alias or a default there."""
    if annotations.is_alias(plan.source):
        return plan.source  # Only its module can resolve the quoted names in it.
    rules = []
    for one in plan.metadata:
        if not records.is_field_info(one):
            rules.append(one)
            continue
        if one.discriminator is not None:
            rules.append(Discriminator(one.discriminator) if isinstance(one.discriminator, str) else one.discriminator)
        rules += one.metadata
    return Annotated[plan.bare, *rules] if rules else plan.bare


def _reads_bytes_as_text(plan: Plan) -> bool:
    if "val_json_bytes" in getattr(plan.cls, "__pydantic_config__", ["val_json_bytes"]):
        return False
    return any(part.cls is bytes for part in plan.reached(into_models=False))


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
