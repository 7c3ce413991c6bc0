"""Merges the payloads of a merge key. An array that is one value, such as a size, is replaced and not extended.

JSON does not tell the two kinds of array apart, so an enqueue derives rules from the payload's type.
"""

import typing
from collections.abc import Mapping
from enum import Enum
from typing import Any, Final

import msgspec

from rota.queue.payloads import annotations

type Rules = str | Mapping[str, Rules]
"""Either `REPLACE`, or the rules of those fields that need any."""
REPLACE: Final = "replace"


def merged(old: Any, new: Any, rules: Rules) -> Any:
    """Merges two JSON values like the SQL function `merged_by_rules`."""
    if isinstance(rules, str):
        return new
    if isinstance(old, dict) and isinstance(new, dict):
        result = old | new
        for name, value in new.items():
            if name in old and (name in rules or isinstance(value, list)):
                result[name] = merged(old[name], value, rules.get(name, {}))
        return result
    if isinstance(old, list) and isinstance(new, list):
        return old + new
    return new


def rules_for(annotation: Any, value: Any) -> Rules:
    """Returns the rules for a payload of this type."""
    if _is_one_value(annotation, value):
        return REPLACE
    given = value if isinstance(value, Mapping) else {}
    _, of_values = annotations.of_entries([annotation])
    fields = dict.fromkeys(given, of_values[0])
    for one in (*annotations.alternatives(annotation), type(value)):
        cls = typing.get_origin(one) or one
        if isinstance(cls, type) and annotations.has_fields(cls):
            fields |= _stored_fields(cls)
    return rules_for_fields(fields, given)


def rules_for_fields(types: Mapping[str, Any], values: Mapping[str, Any]) -> Rules:
    """Returns the rules for an object whose fields have these types."""
    return {name: REPLACE for name, annotation in types.items() if _is_one_value(annotation, values.get(name))}


def _stored_fields(cls: Any) -> dict[str, Any]:
    """Returns the annotations of a class's fields, under each name that they may have in JSON."""
    types = dict(annotations.of_fields(cls))
    if issubclass(cls, msgspec.Struct):
        return dict(zip(cls.__struct_encode_fields__, map(types.get, cls.__struct_fields__), strict=True))
    for field in getattr(cls, "model_fields", {}).values():
        aliases = field.validation_alias, field.serialization_alias
        types |= {alias: field.annotation for alias in aliases if isinstance(alias, str)}
    return types


def _is_one_value(annotation: Any, value: Any) -> bool:
    """Returns whether an array of this type is one value. If the type also allows a collection, the value decides."""
    members = annotations.alternatives(annotation)
    others = [one for one in members if not _has_fixed_length(one)]
    allows_collection = any(annotations.allows(others, sample) for sample in ([0], (0,), {0}))
    if allows_collection:
        return _has_fixed_length(type(value))
    return len(others) < len(members)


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
