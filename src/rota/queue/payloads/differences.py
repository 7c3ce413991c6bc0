"""Finds the fields in which a decoded value differs from the one that was stored.

A conversion that an annotation asks for is not a difference: a tuple for a `list`, a UUID for a `str`, or a dict for a
dataclass. A value that the annotation allows must come back unchanged. The reasons never include a value.
"""

from base64 import b64encode
from collections import Counter, deque
from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, Final, NamedTuple
from uuid import UUID

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, records
from rota.queue.payloads.adapters import instructs_pydantic
from rota.queue.payloads.codec import MASKED, children, class_decoder, encode, fields_of, is_model, is_secret, key_step
from rota.queue.payloads.model_checks import passes_checks
from rota.queue.payloads.note_writer import Use, note_on
from rota.queue.payloads.noted import noted
from rota.queue.payloads.scalars import ATOMS, are_equal, to_builtin

SCALARS: Final = ATOMS | {UUID, datetime, date, Decimal}
_BINARY: Final = (bytes, bytearray, memoryview)
_BASE64: Final = "is binary, and would arrive as Base64 text: declare it as `bytes`, or convert it to a string"
_CHANGED: Final = "changes when it is stored and read back: check its type, serializers and validators"
_EXCLUDED: Final = "is left out when the model is serialized: remove `exclude`, or do not set the field"
_PRIVATE: Final = "is a private attribute, which is not stored: make it a field"
_UNKNOWN_KEY: Final = "is lost, because its TypedDict has no such key"
_COLLIDING: Final = "has keys that become the same string in JSON"
_UNREADABLE: Final = "has fields that its class {} refuses: correct them, or send the input of the class as a dict"
_NO_JSON = sentinel("_NO_JSON")


@dataclass(frozen=True, slots=True)
class Difference:
    """A field that does not arrive as it was enqueued.

    Attributes:
        path: The field's path, such as `$.parts[2].name`.
        reason: The rest of a sentence that starts with the path.
        of_type: Whether the field's type is at fault, so that a handler which takes plain JSON would get its data.
        minor: Whether the value only takes its usual JSON form, which is no reason to warn about finished work.
    """

    path: str
    reason: str
    of_type: bool = False
    minor: bool = False

    @property
    def is_base64(self) -> bool:
        """Whether bytes arrive as text, from which the reader can restore them."""
        return self.reason == _BASE64

    @property
    def is_collision(self) -> bool:
        """Whether one entry of a mapping replaces another."""
        return self.reason == _COLLIDING


class _Pair(NamedTuple):
    """A value as enqueued and as decoded. `in_record` is whether it is inside a dataclass, Struct or model."""

    path: str
    sent: Any
    got: Any
    declared: Sequence[Any]
    in_record: bool


_Steps = Iterator[_Pair | Difference | None]
"""What a comparison yields: the parts to compare next, differences, and None for a part that is known to be equal."""


def find_differences(sent: Any, got: Any, annotation: Any, *, path: str = "$") -> Iterator[Difference]:
    """Compares a value with the one that its JSON text was decoded into, as `annotation`."""
    # A loop, because a payload may be nested deeper than Python's stack allows.
    stack = [_compare(_Pair(path, sent, got, [annotation], False))]
    while stack:
        for step in stack[-1]:
            if isinstance(step, Difference):
                yield step
            elif step is not None:
                stack.append(_compare(step))
                break
        else:
            stack.pop()


def find_losses(root: Any, *, path: str = "$", in_models: bool = True) -> Iterator[Difference]:
    """Finds data in a value that would be missing from its JSON text. `in_models` includes what pydantic omits."""
    done: set[int] = set()
    for at, value, _ in parts(root, path, done=done):
        if isinstance(value, Mapping):
            if _collision_loses_data(value):
                yield Difference(at, _COLLIDING)
        elif in_models and is_model(value) and fields_of(value) is not None:
            own = _own_differences(value, at, with_notes=False)
            if own:
                # Writing notes is slow, so they are tried only if the text alone is not enough.
                own = _own_differences(value, at, with_notes=True)
            if not own:
                done.add(id(value))
            elif not _is_dumped_unchanged(value):
                for difference in own:
                    yield replace(difference, minor=difference.reason != MASKED)


def _collision_loses_data(mapping: Mapping[Any, Any]) -> bool:
    """Returns whether keys that become the same string have different values. Their order then decides which stays."""
    if not _keys_collide(mapping):
        return False
    backwards = dict(reversed(list(mapping.items())))
    return bool(_json_of(mapping) != _json_of(backwards))


def find_unreadable(root: Any) -> Iterator[Difference]:
    """Finds the records in a signal or message that their own class would refuse, even with their notes."""
    done: set[int] = set()
    for path, value, _ in parts(root, "$", done=done):
        if fields_of(value) is None or not _validates_itself(value.__class__):
            continue
        done.add(id(value))
        if _is_readable(value):
            continue
        # A valid model may be serialized for a reader of another type. `find_losses` reports that.
        if is_model(value) and not _is_dumped_unchanged(value) and passes_checks(value):
            continue
        yield Difference(path, _UNREADABLE.format(type(value).__name__))


def _validates_itself(cls: type) -> bool:
    return hasattr(cls, "__pydantic_validator__") or records.has_hooks(cls)


def _is_readable(record: Any) -> bool:
    try:
        decode = class_decoder(record.__class__)
    except TypeError, NameError:
        return True  # Its reader declares another type.
    text = encode(record, as_input=True)
    try:
        decode(noted(text, note_on(record, text, Use.SIGNAL)))
    except PayloadError:
        return False
    return True


def find_base64(sent: Any, got: Any) -> Iterator[Difference]:
    """Finds the bytes in a value that were not decoded from Base64, in which they are stored."""
    binary = [(path, value, in_record) for path, value, in_record in parts(sent, "$") if isinstance(value, _BINARY)]
    if not binary:
        return
    before = _texts(sent)
    after = _texts(got)
    for path, value, in_record in binary:
        raw = bytes(value)
        encoded = b64encode(value)
        is_missing = after[raw] < before[raw]
        if is_missing and (encoded in after or encoded.decode() in after):
            yield Difference(path, _BASE64, of_type=True, minor=in_record)


def count_records(root: Any) -> int:
    """Returns the number of dataclasses, Structs and models in a value, at all levels."""
    return sum(fields_of(part) is not None for _, part, _ in parts(root, "$"))


def find_non_json(root: Any) -> str | None:
    """Returns the path of a part of a value that JSON does not preserve, if any. A tuple may become a list."""
    for path, value, _ in parts(root, "$", skip=ATOMS):
        has_text_keys = isinstance(value, dict) and all(isinstance(to_builtin(key), str) for key in value)
        if not (has_text_keys or isinstance(value, list | tuple) or type(value) in ATOMS):
            return path
    return None


def _texts(root: Any) -> Counter[str | bytes]:
    """Counts the strings and the bytes in a value, at all levels."""
    counts: Counter[str | bytes] = Counter()
    for _, value, _ in parts(root, "$", skip=()):
        if isinstance(value, str):
            counts[value] += 1
        elif isinstance(value, _BINARY):
            counts[bytes(value)] += 1
    return counts


def parts(
    root: Any, path: str, *, skip: Collection[object] = SCALARS, done: set[int] | None = None
) -> Iterator[tuple[str, Any, bool]]:
    """Yields a value and its keys, items and fields at all levels, each with its path and whether a record holds it.

    `done` has the ids of the records not to enter. Each is entered once, because an excluded field may form a cycle.
    """
    stack = [(path, root, False)]
    if done is None:
        done = set()
    while stack:
        path, value, in_record = stack.pop()
        is_container = type(value) in (dict, list, tuple)
        if not is_container:
            value = to_builtin(value)
        yield path, value, in_record
        if not is_container and id(value) not in done:
            fields = fields_of(value)
            if fields is not None:
                done.add(id(value))
                value = fields
                in_record = True
        below = []
        if isinstance(value, dict):
            for key, item in value.items():
                if type(key) not in skip:
                    below.append((path + key_step(key), key, in_record))
                if type(item) not in skip:
                    below.append((path + key_step(key), item, in_record))
        elif isinstance(value, list | tuple | Set):
            for index, item in enumerate(value):
                if type(item) not in skip:
                    below.append((f"{path}[{index}]", item, in_record))
        stack += reversed(below)


def _own_differences(model: Any, path: str, *, with_notes: bool) -> list[Difference]:
    """Compares a pydantic model with what its own class reads from its JSON text."""
    try:
        text = encode(model, as_input=True)
        decode = class_decoder(model.__class__)
        if with_notes:
            text = noted(text, note_on(model, text, Use.REPLAYED))
        got = decode(text)
    except PayloadError as error:
        masked = any(is_secret(child) and f"${step}" == error.path for step, child in children(model))
        reason = MASKED if masked else "is stored in a form that its own model refuses"
        return [Difference(path + error.path[1:], reason)]
    return list(find_differences(model, got, type(model), path=path))


def _is_dumped_unchanged(model: Any) -> bool:
    """Returns whether a model's JSON has all its fields as they are, so that no serializer has changed one."""
    fields = _json_of(fields_of(model))
    dumped = _json_of(model)
    return isinstance(fields, dict) and isinstance(dumped, dict) and fields.items() <= dumped.items()


def _keys_collide(mapping: Mapping[Any, Any]) -> bool:
    if all(type(key) is str for key in mapping):
        return False
    keys = _json_of(dict.fromkeys(mapping))
    return keys is not _NO_JSON and len(keys) < len(mapping)


def _json_of(value: Any) -> Any:
    try:
        return msgspec.json.decode(encode(value))
    except PayloadError, msgspec.DecodeError:
        return _NO_JSON


def _compare(pair: _Pair) -> _Steps:
    """Compares one level of a value, in the way that fits its type."""
    path, sent, got, declared, in_record = pair
    if type(sent) is not type(got) and hasattr(sent, "dtype"):  # NumPy
        sent = to_builtin(sent)
        pair = pair._replace(sent=sent)
    sent_fields = fields_of(sent)
    got_fields = fields_of(got)
    if sent_fields is not None and got_fields is not None:
        yield from _compare_records(pair, sent_fields, got_fields)
    elif not in_record and annotations.is_untyped(declared):
        yield from find_losses(sent, path=path)
    elif sent_fields is not None or got_fields is not None:
        yield _converted(pair)
        yield from find_losses(sent, path=path)
        if isinstance(sent, Mapping) and got_fields is not None:
            yield from _compare_nested_records(pair, got_fields)
    elif isinstance(sent, Mapping) and isinstance(got, Mapping):
        yield from _compare_mappings(pair)
    elif isinstance(sent, list | tuple | deque | Set) and isinstance(got, list | tuple | deque | Set):
        yield from _compare_collections(pair)
    elif type(sent) is type(got) and sent is not got and _lacks_eq(sent):
        # A class without __eq__ that a pydantic model stores with serializers of its own.
        yield _Pair(path, vars(sent), vars(got), [Any], True)
    elif not are_equal(sent, got):
        yield _compare_unequal(pair)


def _lacks_eq(value: Any) -> bool:
    cls: Any = type(value)
    return cls.__eq__ is object.__eq__ and hasattr(value, "__dict__") and not isinstance(value, type | Enum)


def _pair(path: str, sent: Any, got: Any, declared: Sequence[Any], *, in_record: bool) -> _Pair | None:
    """Returns the pair to compare, or None if the two are equal scalars."""
    if type(sent) is type(got) and type(sent) in ATOMS and sent == got:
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
        if takes_enum_values and isinstance(value, Enum) and are_equal(value.value, got_fields.get(name)):
            # pydantic converts an enum when it validates, and it does not validate a default.
            continue
        if name.startswith("_") and _is_internal(sent, got, name):
            continue
        if name not in got_fields:
            if isinstance(getattr(cls, name, None), property) and are_equal(value, getattr(got, name)):
                continue
            yield Difference(f"{path}.{name}", f"is lost, because {cls.__name__} does not read such a field")
            continue
        inner = _pair(f"{path}.{name}", value, got_fields[name], [declared.get(name, Any)], in_record=True)
        if inner is None:
            continue
        if _is_excluded(type(sent), name) and not are_equal(value, inner.got):
            yield Difference(inner.path, _EXCLUDED)
        else:
            yield inner
    if type(sent) is cls:
        for name in got_fields.keys() - sent_fields.keys():
            yield Difference(f"{path}.{name}", "is not set, but would arrive with a value", of_type=True, minor=True)
    yield from _compare_private_attributes(path, sent, got)


def _compare_private_attributes(path: str, sent: Any, got: Any) -> Iterator[Difference]:
    sent_private = getattr(sent, "__pydantic_private__", None) or {}
    got_private = getattr(got, "__pydantic_private__", None) or {}
    for name, value in sent_private.items():
        # A private lock or client is not data: each instance has its own.
        is_data = is_secret(value) or _json_of(value) is not _NO_JSON
        if is_data and not are_equal(value, got_private.get(name)):
            yield Difference(f"{path}.{name}", _PRIVATE, of_type=True, minor=True)


def _is_excluded(cls: type, name: str) -> bool:
    """Returns whether pydantic leaves a field out when it serializes a model."""
    field = getattr(cls, "model_fields", {}).get(name)
    return bool(getattr(field, "exclude", False))


def _is_internal(sent: Any, got: Any, field: str) -> bool:
    """Returns whether a private field may differ, in a class that tells pydantic how to store it.

    It may if the class finds both records equal, or if the property `id` over a field `_id` has the same value.
    """
    cls = type(sent)
    if not instructs_pydantic(cls):
        return False
    public = field.removeprefix("_")
    if isinstance(getattr(cls, public, None), property):
        return are_equal(getattr(sent, public), getattr(got, public, None))
    return are_equal(sent, got)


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
                yield Difference(path + key_step(key), _UNKNOWN_KEY, of_type=True, minor=True)
        return
    # Decoding has converted the keys, but it keeps their order.
    for (key, value), (got_key, got_value) in zip(sent.items(), got.items(), strict=False):
        if not are_equal(key, got_key) and (in_record or not annotations.is_untyped(keys)):
            yield from _compare_keys(path, key, got_key, keys)
        yield _pair(path + key_step(key), value, got_value, values, in_record=in_record)


def _compare_keys(path: str, sent: Any, got: Any, declared: Sequence[Any]) -> Iterator[Difference]:
    """Yields the differences for a key that arrives as another one. `path` is that of its mapping."""
    if type(sent) is type(got):
        yield Difference(path + key_step(sent), _CHANGED)
    if annotations.allows(declared, sent):
        reason = (
            f"has a key of type {type(sent).__name__} that would arrive as {type(got).__name__}: "
            "annotate the type of the keys, or use strings"
        )
        yield Difference(path, reason, of_type=True, minor=True)


def _compare_collections(pair: _Pair) -> _Steps:
    path, sent, got, declared, in_record = pair
    are_sets = isinstance(sent, Set) and isinstance(got, Set)
    if not isinstance(sent, type(got)) and not are_sets:
        yield _converted(pair)
    items = annotations.of_items(declared)
    if isinstance(got, Set):
        if are_equal(sent, got):
            return
        has_declared_items = any(annotations.allows(items, item) for item in sent)
        is_converted = not (are_sets and has_declared_items)
        has_same_items = _same_items(sent, got)
        if not (is_converted and has_same_items):
            yield Difference(path, _CHANGED, minor=has_same_items)
    elif len(sent) != len(got):
        yield Difference(path, _CHANGED)
    else:
        for index, (item, got_item) in enumerate(zip(sent, got, strict=True)):
            yield _pair(f"{path}[{index}]", item, got_item, items, in_record=in_record)


def _same_items(sent: Any, got: Any) -> bool:
    try:
        return set(sent) == got or {encode(item) for item in sent} == {encode(item) for item in got}
    except TypeError, PayloadError:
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
        minor=fields_of(pair.got) is None and not isinstance(pair.sent, _BINARY),
    )


def _compare_unequal(pair: _Pair) -> Difference | None:
    """Returns the difference between two unequal values without parts, or None if they are the same data."""
    path = pair.path
    sent = to_builtin(pair.sent)
    got = to_builtin(pair.got)
    if is_secret(sent):
        return Difference(path, MASKED)
    if type(sent) is type(got) or sent is None or got is None:
        return Difference(path, _CHANGED)
    difference = _converted(pair)
    if difference is not None:
        return difference
    # Bytes are stored as base64, and a float does not hold every integer.
    if isinstance(sent, bytes) or isinstance(got, bytes | float):
        return Difference(path, _CHANGED, of_type=True)
    is_parsed = type(sent) in ATOMS and type(got) not in ATOMS
    stored = _json_of(sent)
    if is_parsed:
        return None
    if stored is not _NO_JSON and stored == _json_of(got):
        return None
    return Difference(path, _CHANGED)
