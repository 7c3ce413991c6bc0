"""Compares a value with the one that was sent, more strictly than `==` does, and without Rota's code."""

import dataclasses
import enum
from collections import defaultdict, deque
from datetime import datetime, time
from decimal import Decimal

import attrs
import msgspec
import numpy as np
import pydantic
from django.utils.functional import Promise

from rota import RotaError
from tests.integration.queue.values.generator import Count, Label, Opaque, Ratio

ABSENT = sentinel("ABSENT")


@dataclasses.dataclass(frozen=True, slots=True)
class Difference:
    """A part that has changed. With `raised`, the reader gets an error from Rota when it uses that part."""

    path: str
    detail: str
    raised: bool = False


def differences(sent, got, path="$"):
    try:
        yield from _differences(plain(sent), got, path)
    except RotaError as error:
        yield Difference(path, repr(error), raised=True)


def plain(value):
    """Applies the only conversions that are allowed."""
    if isinstance(value, np.generic):
        return value.item()
    if isinstance(value, Promise):
        return str(value)
    if isinstance(value, Label | Count | Ratio):
        return type(value).__base__(value)
    return value


def _differences(sent, got, path):
    if type(got) is not type(sent):
        # A stand-in for a lost part must raise an error for each of these uses.
        uses = [lambda: got == sent, lambda: str(got), lambda: bool(got)]
        detail = f"{type(sent).__name__} became {type(got).__name__}: {got!r:.200}"
        yield Difference(path, detail, raised=all(map(_raises, uses)))
    elif _traits(sent) != _traits(got):
        yield Difference(path, f"{_traits(sent)!r:.200} became {_traits(got)!r:.200}")
    elif isinstance(sent, dict | frozendict):
        for (key, item), (got_key, got_item) in zip(sent.items(), got.items(), strict=True):
            yield from differences(key, got_key, f"{path}.keys()")
            yield from differences(item, got_item, f"{path}[{key!r}]")
    elif isinstance(sent, list | tuple | deque):
        for index, (item, got_item) in enumerate(zip(sent, got, strict=True)):
            yield from differences(item, got_item, f"{path}[{index}]")
    elif isinstance(sent, set | frozenset):
        members = {member: member for member in got}
        for member in sent:
            yield from differences(member, members.get(member, ABSENT), f"{path}{{{member!r}}}")
    elif names := _attributes(sent):
        for name in dict.fromkeys(names + _attributes(got)):
            try:
                attribute = getattr(got, name, ABSENT)
            except RotaError as error:
                yield Difference(f"{path}.{name}", repr(error), raised=True)
            else:
                yield from differences(getattr(sent, name, ABSENT), attribute, f"{path}.{name}")


def _raises(use):
    try:
        use()
    except RotaError:
        return True
    return False


def _traits(value):
    """Returns all that must be equal in two values of one type, apart from their items and attributes."""
    if isinstance(value, enum.Enum):
        return value
    if isinstance(value, float | Decimal):
        return repr(value)
    if isinstance(value, datetime | time):
        return value.isoformat(), getattr(value.tzinfo, "key", None), value.fold
    if isinstance(value, defaultdict):
        return list(value), value.default_factory
    if isinstance(value, dict | frozendict):
        return list(value)
    if isinstance(value, deque):
        return {"len": len(value), "maxlen": value.maxlen}
    if isinstance(value, list | tuple | set | frozenset):
        return {"len": len(value)}
    if isinstance(value, pydantic.BaseModel):
        return {"fields_set": sorted(value.model_fields_set), "extra": list(value.model_extra or ())}
    return None if _attributes(value) else value


def _attributes(value):
    if isinstance(value, pydantic.BaseModel):
        return [*type(value).model_fields, *(value.model_extra or ())]
    if isinstance(value, msgspec.Struct):
        return list(value.__struct_fields__)
    if dataclasses.is_dataclass(value):
        # `Box[int](1)` sets `__orig_class__`, which is no part of the value.
        others = [name for name in getattr(value, "__dict__", ()) if not name.startswith("__")]
        return [field.name for field in dataclasses.fields(value)] + others
    if attrs.has(type(value)):
        return [field.name for field in attrs.fields(type(value))]
    return ["number"] if isinstance(value, Opaque) else []
