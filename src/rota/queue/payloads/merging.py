"""Merges the payloads of a merge key: lists are extended, and other fields are replaced.

JSON does not tell a list from an array that is one value, such as a size, nor a task's only argument from any other
field. So an enqueue derives rules from the payload's type, and stores them in its notes.
"""

import functools
import typing
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from types import NoneType
from typing import Any, Final, Literal

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import annotations, records
from rota.queue.payloads.note import ListLimit, notes_as_sent, parse_notes

type StoredRules = Mapping[str, str | StoredRules]
"""By field: `REPLACE`, or the rules of an object that merges as a whole payload does."""
type _Shape = Literal["list", "replace", "unknown"]
REPLACE: Final = "replace"
MERGE_TOO_LARGE: Final = (
    "cannot be merged, because the payload of the queued job would exceed 16 MiB: "
    "use another key, or enqueue it again when that job has started"
)
"""The end of the error that the SQL function `check_merged` raises."""


@dataclass(frozen=True, slots=True)
class Rules:
    """What the type of a payload says about merging it.

    Attributes:
        shape: Whether the payload itself is declared as a list, or as an array that is one value.
        fields: The same for its fields, by their names in JSON.
        other_fields: The same for the other entries of a mapping.
        only_argument: The name and the rules of a task's only argument.
        merge_class: The class of a record whose type allows others too. It merges only with its own class.
        aliases: The alias of each field of a model that has one, or None if that is a path or a choice.
        limits: The lists that have a `max_length`.
    """

    shape: _Shape = "unknown"
    fields: Mapping[str, _Shape] = frozendict()
    other_fields: _Shape = "unknown"
    only_argument: tuple[str, Rules] | None = None
    merge_class: str | None = None
    aliases: Mapping[str, str | None] = frozendict()
    limits: tuple[ListLimit, ...] = ()


def rules_for(annotation: Any, value: Any) -> Rules:
    """Returns the rules for a payload of this type."""
    allowed = [one for one in annotations.alternatives(annotation) if one is not NoneType]
    cls: Any = type(value)
    of_entries: Any = Any
    types: dict[str, Any] = {}
    aliases: dict[str, str | None] = {}
    for one in allowed:
        origin = typing.get_origin(one) or one
        if not isinstance(origin, type):
            continue
        if annotations.has_fields(origin):
            types |= _stored_fields(origin)
            aliases |= _aliases(origin)
        elif issubclass(origin, Mapping) and len(typing.get_args(one)) == 2:
            of_entries = typing.get_args(one)[1]

    merge_class = None
    given = value if isinstance(value, Mapping) else {}
    if annotations.is_record(cls):
        types = dict(_stored_fields(cls))
        given = {name: getattr(value, name, None) for name in annotations.of_fields(cls)}
        if [typing.get_origin(one) or one for one in allowed] not in ([cls], [Any]):
            merge_class = cls.__qualname__
    types = {name: of_entries for name in given if isinstance(value, Mapping) and isinstance(name, str)} | types

    only_argument = None
    if allowed == [Any] and len(given) == 1 and isinstance(value, Mapping):
        # This may be the payload of a task that another program declares.
        [(name, item)] = given.items()
        only_argument = name, _rules_without_type(item)
    fields = {name: _shape_of(declared, given.get(name)) for name, declared in types.items()}
    limits = (*_limits((), annotation), *_limits_of_fields(types))
    shape, other_fields = _shape_of(annotation, value), _shape_of(of_entries, None)
    return Rules(shape, fields, other_fields, only_argument, merge_class, aliases, limits)


def _rules_without_type(value: Any) -> Rules:
    return rules_for(dict[str, Any] if isinstance(value, Mapping) else Any, value)


def rules_for_arguments(types: Mapping[str, Any], values: Mapping[str, Any], *, only: str | None) -> Rules:
    """Returns the rules for the arguments of a task. `only` is the name of its parameter, if it has just one."""
    fields = {name: _shape_of(annotation, values.get(name)) for name, annotation in types.items()}
    if only is None:
        return Rules(fields=fields, limits=tuple(_limits_of_fields(types)))
    value = values.get(only)
    cls: Any = type(value)
    own = rules_for(types[only], value)
    # Without a type, the argument arrives as the last class that was sent, which has no place for other fields.
    is_undeclared = types[only] in (Any, object) and annotations.is_record(cls)
    name = cls.__qualname__ if is_undeclared else own.merge_class
    limits = tuple(((only, *path), length) for path, length in own.limits)
    return Rules(fields=fields, only_argument=(only, own), merge_class=name, limits=limits)


def merge_class_of(rules: Rules, payload: Any) -> str | None:
    """Returns what a JSON value must share with another to merge with it: its class, and how it spells its fields."""
    own = rules
    if rules.only_argument is not None and isinstance(payload, dict):
        name, own = rules.only_argument
        payload = payload.get(name)
    if not own.aliases or not isinstance(payload, dict):
        return rules.merge_class
    # A model reads only one of a field's name and its alias.
    by_alias = payload.keys() & set(own.aliases.values())
    is_mixed = by_alias and payload.keys() & own.aliases.keys()
    has_paths = None in own.aliases.values()
    spelling = sorted(payload) if is_mixed or has_paths else bool(by_alias)
    return f"{rules.merge_class or ''} {spelling}"


def stored_rules(rules: Rules, payload: Any, *, kind: str) -> StoredRules:
    """Returns the rules to store with a JSON value. Raises `PayloadError` if it has no list to append to."""
    argument = None
    if rules.only_argument is not None and isinstance(payload, dict):
        name, own = rules.only_argument
        if isinstance(payload.get(name), dict):
            argument, rules, payload = name, own, payload[name]
    if not _has_list(rules, payload):
        raise PayloadError(
            f"A job of task {kind!r} has a merge key, but no list to append to. A merge extends the lists that are "
            "arguments, or fields of the payload or of a task's only argument. Put the items in such a list, or use "
            "rota.replace_key to keep only the last payload."
        )
    names = payload if isinstance(payload, dict) else ()
    replaced = {name: REPLACE for name in names if rules.fields.get(name, rules.other_fields) == REPLACE}
    return replaced if argument is None else {argument: replaced}


def _has_list(rules: Rules, payload: Any) -> bool:
    """Returns whether a JSON value has a list, or leaves out one that its type declares."""
    if isinstance(payload, list):
        return rules.shape != REPLACE
    if not isinstance(payload, dict):
        return False
    if any(shape == "list" and payload.get(name) is None for name, shape in rules.fields.items()):
        return True
    if not payload:
        return rules.other_fields == "list"
    arrays = (name for name, value in payload.items() if isinstance(value, list))
    return any(rules.fields.get(name, rules.other_fields) != REPLACE for name in arrays)


def has_list(payload: Any) -> bool:
    """Returns whether a JSON value is a list, or has one as a field."""
    return _has_list(Rules(), payload)


def merge_rules(notes: str | None, payload: Any) -> StoredRules:
    """Returns the rules by which a duplicate merges, like the SQL function."""
    if notes is not None:
        return parse_notes(notes).merge_rules or {}
    if isinstance(payload, dict) and len(payload) == 1:
        [(name, value)] = payload.items()
        if isinstance(value, dict) and any(isinstance(field, list) for field in value.values()):
            return {name: {}}
    return {}


def can_merge(old: Any, old_notes: str | None, new: Any, new_notes: str | None) -> bool:
    """Returns whether the task would get what both JSON values have sent if they were merged, like the SQL function."""
    sent = [*notes_as_sent(old_notes), parse_notes(new_notes)]
    if sent[0].merge_class != sent[-1].merge_class:
        return False
    for path, length_max in sent[-1].merge_limits or sent[0].merge_limits:
        if _length_at(old, path) + _length_at(new, path) > length_max:
            return False
    argument = next((name for name, rule in merge_rules(new_notes, new).items() if rule != REPLACE), None)
    # A sender that stores rules has checked that its type has a list.
    if argument is None and sent[-1].merge_rules is None and not has_list(merged(old, new, {})):
        overwrites = old | new != new | old if isinstance(old, dict) and isinstance(new, dict) else old != new
        if overwrites:
            return False
    records = sent if argument is None else [note.part(argument) for note in sent]
    # What follows from a converted field cannot be derived anew. Of two changed fields, either may follow the other.
    if any(note.attributes or len(note.changed) > 1 for note in records):
        return False
    # The fields of a dict have yet to be converted, and a validator takes a whole list.
    return all(note.rules for note in records) or not any(note.changed for note in records)


def _length_at(payload: Any, path: Sequence[str]) -> int:
    for key in path:
        payload = payload.get(key) if isinstance(payload, dict) else None
    return len(payload) if isinstance(payload, list) else 0


def merged(old: Any, new: Any, rules: str | StoredRules) -> Any:
    """Merges two JSON values like the SQL function `merged_by_rules`."""
    if isinstance(rules, str):
        return new
    if isinstance(old, list) and isinstance(new, list):
        return old + new
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    result = old | new
    for name in old.keys() & new.keys():
        if name in rules or isinstance(new[name], list):
            result[name] = merged(old[name], new[name], rules.get(name, {}))
        elif new[name] is None and isinstance(old[name], list):
            result[name] = old[name]  # An optional list that was left out has no items to add.
    return result


@functools.lru_cache(maxsize=1024)
def _stored_fields(cls: Any) -> Mapping[str, Any]:
    """Returns the annotations of a class's fields, under each name that they may have in JSON."""
    types = annotations.declared_fields(cls, include_extras=True)
    if issubclass(cls, msgspec.Struct):
        return dict(zip(cls.__struct_encode_fields__, map(types.get, cls.__struct_fields__), strict=True))
    for name, field in getattr(cls, "model_fields", {}).items():
        keys = name, field.validation_alias, field.serialization_alias
        types |= {key: field.rebuild_annotation() for key in keys if isinstance(key, str)}
    return types


def _limits_of_fields(types: Mapping[str, Any]) -> Iterator[ListLimit]:
    for name, annotation in types.items():
        yield from _limits((name,), annotation)


def _limits(path: tuple[str, ...], annotation: Any) -> Iterator[ListLimit]:
    """Yields the `max_length` of a list's annotation, as pydantic or msgspec declares it."""
    if _shape_of(annotation, None) != "list":
        return
    for member in annotations.members(annotation):
        for one in annotations.unwrapped(member)[1]:
            for constraint in one.metadata if records.is_field_info(one) else [one]:
                if (length := getattr(constraint, "max_length", None)) is not None:
                    yield path, length


def _aliases(cls: Any) -> dict[str, str | None]:
    given = {name: field.validation_alias for name, field in getattr(cls, "model_fields", {}).items()}
    return {name: one if isinstance(one, str) else None for name, one in given.items() if one not in (None, name)}


def _shape_of(annotation: Any, value: Any) -> _Shape:
    """Returns what an array of this type stands for. If the type allows both kinds of array, the value decides."""
    members = annotations.alternatives(annotation)
    if _has_fixed_length(type(value)):
        return REPLACE
    if any(map(_is_list, members)):
        return "list"
    if Any not in members and any(map(_has_fixed_length, members)):
        return REPLACE
    return "unknown"


def _is_list(annotation: Any) -> bool:
    """Returns whether this is a collection of any length that is stored as an array."""
    cls = typing.get_origin(annotation) or annotation
    if not isinstance(cls, type) or _has_fixed_length(annotation):
        return False
    return issubclass(cls, Collection) and not issubclass(cls, Mapping | str | bytes | bytearray | memoryview | Enum)


def _has_fixed_length(annotation: Any) -> bool:
    cls = typing.get_origin(annotation) or annotation
    if cls is tuple:
        items = typing.get_args(annotation)
        return bool(items) and ... not in items
    if not isinstance(cls, type):
        return False
    if issubclass(cls, msgspec.Struct):
        return cls.__struct_config__.array_like
    if issubclass(cls, Enum):
        return any(isinstance(member.value, tuple) for member in cls)
    return issubclass(cls, tuple) and hasattr(cls, "_fields")
