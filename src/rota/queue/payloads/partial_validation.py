"""Validates records whose fields hold the output of their validators, which must not be converted again.

For a pydantic model, this builds a validator from a changed copy of its core schema.
"""

import copy
import functools
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import Any, Final

from rota.queue.payloads import records
from rota.queue.payloads.codec import encode, fields_of

_given: Final[ContextVar[Mapping[str, Any]]] = ContextVar("given fields")
_PARSERS: Final = ("function-before", "function-wrap", "function-plain", "json")
_ANY: Final = {"type": "any"}


def validate_rest(cls: Any, given: Mapping[str, Any], stored: Any) -> Any:
    """Builds a record around the given fields, and runs the hooks of its class. It may raise any exception.

    A model validates its other fields from the JSON value `stored`. In other records, they get their defaults.
    """
    given = copy.deepcopy(given) if records.has_hooks(cls) else given  # A hook may change a list in place.
    if getattr(cls, "__pydantic_root_model__", False) and not given:
        return cls.model_validate_json(encode(stored))
    if not records.is_pydantic(cls):
        return cls(**{name: value for name, value in given.items() if records.fields(cls)[name].is_parameter})
    token = _given.set(given)
    try:
        return _validator_of_rest(cls, frozenset(given)).validate_json(encode(stored))
    finally:
        _given.reset(token)


@functools.lru_cache(maxsize=1024)
def _validator_of_rest(cls: Any, given: frozenset[str]) -> Any:
    from pydantic_core import SchemaValidator, core_schema  # noqa: PLC0415 - optional

    root, config = cls.__pydantic_core_schema__, {"populate_by_name": True, "validate_by_name": True}

    def constant(name: str) -> Any:
        def get(*_: Any) -> Any:
            return _given.get()[name]

        return core_schema.with_default_schema(core_schema.no_info_plain_validator_function(get), default_factory=get)

    def build(validated: Any) -> Any:
        values, extras, fields_set = validated
        return records.construct(cls, values | (extras or {}), fields_set)

    def changed(schema: Any) -> Any:
        # Without its `ref`, a model that contains itself keeps the original schema for the inner ones.
        schema = {key: part for key, part in schema.items() if key != "ref"}
        match schema["type"]:
            case "definition-ref":
                return changed(next(one for one in root["definitions"] if one["ref"] == schema["schema_ref"]))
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


def passes_checks(model: Any) -> bool:
    """Returns whether a model's fields satisfy their types, their constraints and its "after" validators.

    The other validators parse input, so they need not accept what they have returned.
    """
    try:
        _checker(model.__class__).validate_python(copy.deepcopy(model))
    except Exception:
        return False
    return True


@functools.lru_cache(maxsize=1024)
def _checker(cls: Any) -> Any:
    from pydantic_core import SchemaValidator  # noqa: PLC0415 - optional

    config: Any = {key: value for key, value in cls.model_config.items() if key.startswith(("str_m", "regex_"))}
    return SchemaValidator(_only_checks(cls.__pydantic_core_schema__), config)


def _only_checks(schema: Any) -> Any:
    """Returns a core schema that takes validated values, and in which no function changes them."""
    if type(schema) in (list, tuple):
        return type(schema)(map(_only_checks, schema))
    if type(schema) is not dict:
        return schema
    schema = {
        key: _only_checks(part) for key, part in schema.items() if key not in ("validation_alias", "serialization")
    }
    ref = {"ref": schema["ref"]} if "ref" in schema else {}
    kind = schema.get("type")
    # The wrappers of pydantic's own types, such as URLs, accept their results.
    is_own = kind == "function-wrap" and getattr(schema["function"]["function"], "__module__", "").startswith(
        "pydantic."
    )
    if kind in _PARSERS and not is_own:
        return schema.get("schema", _ANY) | ref
    if kind == "function-after":
        schema["function"]["function"] = functools.partial(_check_with, schema["function"]["function"])
    elif kind == "model":
        function = {"type": "no-info", "function": functools.partial(_check_model, schema["cls"])}
        return {"type": "function-wrap", "function": function, "schema": schema["schema"]} | ref
    return schema


def _check_with(validator: Callable[..., Any], value: Any, *info: Any) -> Any:
    validator(value, *info)
    return value


def _check_model(cls: Any, model: Any, check_fields: Callable[[Any], Any]) -> Any:
    if not isinstance(model, cls.__pydantic_generic_metadata__["origin"] or cls):
        raise ValueError(f"Expected {cls.__name__}")
    if not records.skips_validation(model):
        # pydantic does not validate defaults, so `name: str = None` is common.
        defaults = {name for name, field in records.fields(cls).items() if getattr(model, name) is field.default}
        given = {name: value for name, value in (fields_of(model) or {}).items() if name not in defaults}
        check_fields(model.root if cls.__pydantic_root_model__ else given)
    return model
