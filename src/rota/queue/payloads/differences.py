"""Finds the first field in which a decoded payload differs from the enqueued one.

A conversion that an annotation asks for is not a difference: a tuple for a `list`, a UUID for a `str`, or a dict for a
dataclass. A value that the annotation allows must come back unchanged. The reasons never include a value.
"""

import functools
from collections import OrderedDict, deque
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Final, NamedTuple

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations
from rota.queue.payloads.codec import MASKED, children, decoder, encode, fields_of, is_model, is_secret, key_step
from rota.queue.payloads.scalars import to_builtin

_ATOMS: Final = frozenset({str, int, float, bool, type(None)})
_CHANGED: Final = "changes when it is stored and read back: check its type, serializers and validators"
_EXCLUDED: Final = "is left out when the model is serialized: remove `exclude`, or do not set the field"
_COLLIDING: Final = "has keys that become the same string in JSON"
_NO_JSON: Final = object()


@dataclass(frozen=True, slots=True)
class Difference:
    """A field that does not arrive as it was enqueued.

    Attributes:
        path: The field's path, such as `$.parts[2].name`.
        reason: The rest of a sentence that starts with the path.
        of_type: Whether the field's type is at fault, so that a handler which takes plain JSON would get its data.
    """

    path: str
    reason: str
    of_type: bool = False


class _Pair(NamedTuple):
    """A value as enqueued and as decoded. `in_record` is whether it is inside a dataclass, Struct or model."""

    path: str
    sent: Any
    got: Any
    declared: Sequence[Any]
    in_record: bool


_Steps = Iterator[_Pair | Difference | None]


def find_difference(sent: Any, got: Any, payload_type: Any, *, path: str = "$") -> Difference | None:
    """Compares a payload with the value that its JSON text was decoded into, as `payload_type`."""
    # A loop, because a payload may be nested deeper than Python's stack allows.
    stack = [_compare(_Pair(path, sent, got, [payload_type], False))]
    while stack:
        for step in stack[-1]:
            if isinstance(step, Difference):
                return step
            if step is not None:
                stack.append(_compare(step))
                break
        else:
            stack.pop()
    return None


def find_loss(root: Any, *, path: str = "$") -> Difference | None:
    """Finds data in a value that would be missing from its JSON text."""
    stack = [(path, root)]
    while stack:
        path, value = stack.pop()
        if isinstance(value, Mapping) and _keys_collide(value):
            return Difference(path, _COLLIDING)
        if is_model(value) and fields_of(value) is not None:
            difference = _own_difference(value, path)
            if difference is None:
                continue
            if not _is_dumped_unchanged(value):
                return difference
        stack += reversed([(path + step, child) for step, child in children(value) if type(child) not in _ATOMS])
    return None


@functools.lru_cache(maxsize=1024)
def _decoder(cls: type) -> Callable[[str], Any]:
    return decoder(cls, catches_all=True)


def _own_difference(model: Any, path: str) -> Difference | None:
    """Compares a pydantic model with what its own class reads from its JSON text."""
    try:
        got = _decoder(model.__class__)(encode(model, as_input=True))
    except PayloadError as error:
        masked = any(is_secret(child) and f"${step}" == error.path for step, child in children(model))
        return Difference(path + error.path[1:], MASKED if masked else "is stored in a form that its own model refuses")
    return find_difference(model, got, type(model), path=path)


def _is_dumped_unchanged(model: Any) -> bool:
    fields, dumped = _json_of(fields_of(model)), _json_of(model)
    return isinstance(fields, dict) and isinstance(dumped, dict) and fields.items() <= dumped.items()


def _keys_collide(mapping: Mapping[Any, Any]) -> bool:
    if all(type(key) is str for key in mapping):
        return False
    keys = _json_of(dict.fromkeys(mapping))
    return keys is not _NO_JSON and len(keys) < len(mapping)


def _json_of(value: Any) -> Any:
    try:
        return msgspec.json.decode(encode(value))
    except (PayloadError, msgspec.DecodeError):
        return _NO_JSON


def _compare(pair: _Pair) -> _Steps:
    path, sent, got, declared, in_record = pair
    sent_fields, got_fields = fields_of(sent), fields_of(got)
    if sent_fields is not None and got_fields is not None:
        yield from _compare_records(pair, sent_fields, got_fields)
    elif not in_record and annotations.is_untyped(declared):
        yield find_loss(sent, path=path)
    elif sent_fields is not None or got_fields is not None:
        yield _converted(pair) or find_loss(sent, path=path)
        if isinstance(sent, Mapping) and got_fields is not None:
            yield from _compare_nested_records(pair, got_fields)
    elif isinstance(sent, Mapping) and isinstance(got, Mapping):
        yield from _compare_mappings(pair)
    elif isinstance(sent, list | tuple | deque | Set) and isinstance(got, list | tuple | deque | Set):
        yield from _compare_collections(pair)
    elif type(sent) is type(got) and sent is not got and _lacks_eq(sent):
        # A class without __eq__ that a pydantic model stores with serializers of its own.
        yield _Pair(path, vars(sent), vars(got), [Any], True)
    elif not _equal(sent, got):
        yield _compare_unequal(pair)


def _lacks_eq(value: Any) -> bool:
    cls: Any = type(value)
    return cls.__eq__ is object.__eq__ and hasattr(value, "__dict__") and not isinstance(value, type | Enum)


def _pair(path: str, sent: Any, got: Any, declared: Sequence[Any], *, in_record: bool) -> _Pair | None:
    """Returns the pair to compare, or None if the two are equal scalars."""
    if type(sent) is type(got) and type(sent) in _ATOMS and sent == got:
        return None
    return _Pair(path, sent, got, declared, in_record)


def _compare_records(pair: _Pair, sent_fields: Mapping[str, Any], got_fields: Mapping[str, Any]) -> _Steps:
    path, sent, got = pair[:3]
    cls: Any = type(got)
    if not isinstance(sent, cls) and not isinstance(got, type(sent)):
        yield _converted(pair)
    declared = annotations.of_fields(cls)
    takes_enum_values = getattr(cls, "model_config", {}).get("use_enum_values")
    for name, value in sent_fields.items():
        if takes_enum_values and isinstance(value, Enum) and _equal(value.value, got_fields.get(name)):
            # pydantic converts an enum when it validates, and it does not validate a default.
            continue
        if name not in got_fields:
            yield Difference(f"{path}.{name}", f"is lost, because {cls.__name__} does not read such a field")
        elif inner := _pair(f"{path}.{name}", value, got_fields[name], [declared.get(name, Any)], in_record=True):
            excluded = getattr(getattr(type(sent), "model_fields", {}).get(name), "exclude", False)
            yield Difference(inner.path, _EXCLUDED) if excluded and not _equal(value, inner.got) else inner
    if type(sent) is cls:
        for name in got_fields.keys() - sent_fields.keys():
            yield Difference(f"{path}.{name}", "is not set, but would arrive with a value", of_type=True)
    private = getattr(got, "__pydantic_private__", None) or {}
    for name, value in (getattr(sent, "__pydantic_private__", None) or {}).items():
        # A private lock or client is not data: each instance has its own.
        is_data = is_secret(value) or _json_of(value) is not _NO_JSON
        if is_data and not _equal(value, private.get(name)):
            yield Difference(f"{path}.{name}", "is a private attribute, which is not stored: make it a field", True)


def _compare_nested_records(pair: _Pair, got_fields: Mapping[str, Any]) -> _Steps:
    """A dict is input that the handler's class may convert, but an instance inside it must arrive unchanged."""
    declared = annotations.of_fields(pair.got.__class__)
    for name, value in pair.sent.items():
        items = [value, *(child for _, child in children(value))]
        if name in got_fields and any(fields_of(item) is not None for item in items):
            yield _pair(f"{pair.path}.{name}", value, got_fields[name], [declared.get(name, Any)], in_record=False)


def _compare_mappings(pair: _Pair) -> _Steps:
    path, sent, got, declared, in_record = pair
    if _keys_collide(sent):
        yield Difference(path, _COLLIDING)
    if isinstance(got, OrderedDict) and list(got) != sorted(got, key=_jsonb_order):
        yield Difference(path, "is an OrderedDict, and PostgreSQL reorders keys: use a list of pairs")
    typed_dict = annotations.typed_dict_in(declared)
    keys, values = annotations.of_entries(declared)
    if typed_dict is None and len(sent) != len(got):
        yield Difference(path, _CHANGED)
    if typed_dict is not None or sent.keys() == got.keys():
        fields = {} if typed_dict is None else annotations.of_fields(typed_dict)
        for key, value in sent.items():
            if key in got:
                of_value = [fields[key]] if key in fields else values
                yield _pair(path + key_step(key), value, got[key], of_value, in_record=in_record)
            elif in_record:
                yield Difference(path + key_step(key), "is lost, because its TypedDict has no such key", True)
        return
    for (key, value), (got_key, got_value) in zip(sent.items(), got.items(), strict=True):
        if not _equal(key, got_key) and (in_record or not annotations.is_untyped(keys)):
            if type(key) is type(got_key):
                yield Difference(path + key_step(key), _CHANGED)
            if annotations.allows(keys, key):
                reason = f"has a key of type {type(key).__name__} that would arrive as {type(got_key).__name__}"
                yield Difference(path, f"{reason}: annotate the type of the keys, or use strings", True)
        yield _pair(path + key_step(key), value, got_value, values, in_record=in_record)


def _jsonb_order(key: Any) -> tuple[int, bytes]:
    raw = str(to_builtin(key)).encode()
    return len(raw), raw


def _compare_collections(pair: _Pair) -> _Steps:
    path, sent, got, declared, in_record = pair
    if not isinstance(sent, type(got)) and not (isinstance(sent, Set) and isinstance(got, Set)):
        yield _converted(pair)
    items = annotations.of_items(declared)
    if isinstance(got, Set):
        if not _equal(sent, got):
            converted = not any(annotations.allows(items, item) for item in sent) or not isinstance(sent, Set)
            yield None if converted and _same_items(sent, got) else Difference(path, _CHANGED)
    elif len(sent) != len(got):
        yield Difference(path, _CHANGED)
    else:
        for index, (item, got_item) in enumerate(zip(sent, got, strict=True)):
            yield _pair(f"{path}[{index}]", item, got_item, items, in_record=in_record)


def _same_items(sent: Any, got: Any) -> bool:
    try:
        return set(sent) == got or {encode(item) for item in sent} == {encode(item) for item in got}
    except (TypeError, PayloadError):
        return False


def _converted(pair: _Pair) -> Difference | None:
    """Returns the difference for a value that arrives as another type, or None if its annotation asks for that."""
    if not annotations.allows(pair.declared, pair.sent):
        return None
    return Difference(
        pair.path,
        f"is of type {type(pair.sent).__name__} and would arrive as {type(pair.got).__name__}: "
        "annotate the field with that one type, or convert the value",
        of_type=True,
    )


def _compare_unequal(pair: _Pair) -> Difference | None:
    path, sent, got = pair.path, to_builtin(pair.sent), to_builtin(pair.got)
    if is_secret(sent):
        return Difference(path, MASKED)
    if type(sent) is type(got) or sent is None or got is None:
        return Difference(path, _CHANGED)
    if (difference := _converted(pair)) is not None:
        return difference
    # Bytes are stored as base64, and a float does not hold every integer.
    if isinstance(sent, bytes) or isinstance(got, bytes | float):
        return Difference(path, _CHANGED, of_type=True)
    is_parsed = type(sent) in _ATOMS and type(got) not in _ATOMS
    stored = _json_of(sent)
    return None if is_parsed or (stored is not _NO_JSON and stored == _json_of(got)) else Difference(path, _CHANGED)


def _equal(sent: Any, got: Any) -> bool:
    """Like `==`, but NaN equals NaN, and it never raises."""
    if isinstance(sent, datetime) and isinstance(got, datetime) and sent.tzinfo and got.tzinfo:
        # `==` between two time zones is always false in the hour that repeats when clocks go back.
        return not sent - got
    if isinstance(sent, float | Decimal) and isinstance(got, float | Decimal) and str(sent) == str(got):
        return True
    if hasattr(sent, "tolist") and hasattr(got, "tolist"):
        sent, got = sent.tolist(), got.tolist()
    try:
        return bool(sent == got)
    except Exception:
        return False
