"""Validates records whose fields hold the output of their validators, which must not be converted again.

For a pydantic model, this builds a validator from a changed copy of its core schema.
"""

import copy
import functools
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Any, Final

lazy from pydantic_core import SchemaValidator, core_schema

from rota.queue.payloads import records
from rota.queue.payloads.codec import encode

_given: Final[ContextVar[Mapping[str, Any]]] = ContextVar("given fields")
"""Passes the values of the given fields to a cached validator, which knows only their names."""


def validate_rest(cls: Any, given: Mapping[str, Any], stored: Any) -> Any:
    """Builds a record around the given fields, and runs the hooks of its class. It may raise any exception.

    A model validates its other fields from the JSON value `stored`. In other records, they get their defaults.
    """
    if records.has_hooks(cls):
        given = copied(given)  # A hook may change a list in place.
    if getattr(cls, "__pydantic_root_model__", False) and not given:
        return cls.model_validate_json(encode(stored))
    if not records.is_pydantic(cls):
        return records.call(cls, given)
    token = _given.set(given)
    try:
        return _validator_of_rest(cls, frozenset(given)).validate_json(encode(_as_input(cls, stored)))
    finally:
        _given.reset(token)


def _as_input(cls: Any, stored: Any) -> Any:
    """Returns the JSON of a model without computed fields, and with names in place of its serialization aliases."""
    if not isinstance(stored, dict):
        return stored
    names = {records.key_of(cls, name, stored): name for name in records.fields(cls)}
    return {names.get(key, key): item for key, item in stored.items() if key not in cls.model_computed_fields}


@functools.lru_cache(maxsize=1024)
def _validator_of_rest(cls: Any, given: frozenset[str]) -> Any:
    """Returns a validator of a model in which the fields `given` take their values from `_given`."""
    root = cls.__pydantic_core_schema__
    config = {"populate_by_name": True, "validate_by_name": True}

    def constant(name: str) -> Any:
        """Returns the schema of a field that has its given value, whatever is stored for it."""

        def get(*_: Any) -> Any:
            return _given.get()[name]

        return core_schema.with_default_schema(core_schema.no_info_plain_validator_function(get), default_factory=get)

    def build(validated: Any) -> Any:
        values, extras, fields_set = validated
        return records.construct(cls, values | (extras or {}), fields_set | given)

    def changed(schema: Any) -> Any:
        # Without its `ref`, a model that contains itself keeps the original schema for the inner ones.
        schema = {key: part for key, part in schema.items() if key != "ref"}
        match schema["type"]:
            case "definition-ref":
                definition = next(one for one in root["definitions"] if one["ref"] == schema["schema_ref"])
                return changed(definition)
            case "model" if schema.get("custom_init"):
                raise TypeError(f"{cls.__name__} can only be validated as a whole")
            case "model" if schema.get("root_model"):
                return core_schema.no_info_plain_validator_function(lambda _: records.construct(cls, _given.get()))
            case "model":
                config.update(schema.get("config", {}) | config)
                return core_schema.no_info_after_validator_function(build, changed(schema["schema"]))
            case "model-fields":
                fields = schema["fields"]
                kept = {name: fields[name] | {"schema": constant(name)} for name in fields.keys() & given}
                return schema | {"fields": fields | kept}
        return schema | {"schema": changed(schema["schema"])}

    return SchemaValidator(changed(root), config)  # type: ignore[arg-type]


def copied[T](value: T) -> T:
    """Returns a deep copy for a validator, which may change it. It shares what cannot be copied, such as a lock."""
    try:
        return copy.deepcopy(value)
    except Exception:
        # `deepcopy` takes the entries of its memo for finished copies.
        memo = {id(part): part for part in _leaves(value) if not _can_copy(part)}
        return copy.deepcopy(value, memo)


def _leaves(root: Any) -> Iterator[Any]:
    """Yields the parts of a value that are neither records nor containers."""
    seen: set[int] = set()
    todo = [root]
    while todo:
        part = todo.pop()
        if id(part) in seen:
            continue
        seen.add(id(part))
        fields = records.fields_of(part)
        if fields is not None:
            todo += [*fields.values(), *records.attributes_of(part).values()]
        elif isinstance(part, Mapping):
            todo += part.values()
        elif isinstance(part, records.ARRAYS):
            todo += part
        else:
            yield part


def _can_copy(value: Any) -> bool:
    try:
        copy.deepcopy(value)
    except Exception:
        return False
    return True
