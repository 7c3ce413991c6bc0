"""Decides whether a pydantic model is valid although its class refuses its JSON.

That happens if a validator parses or converts its input, and also if the program has assigned a wrong value. To tell
them apart, a changed copy of the model's core schema checks the fields as they are. See docs/adr/0029-stored-values.md.
"""

import functools
import typing
from collections.abc import Callable, Set
from contextlib import suppress
from typing import Any, Final

lazy from pydantic_core import SchemaValidator
lazy from pydantic_core.core_schema import ErrorType

from rota.queue.payloads import received, records
from rota.queue.payloads.adapters import reading_by_name
from rota.queue.payloads.codec import encode
from rota.queue.payloads.partial_validation import copied
from rota.queue.payloads.records import fields_of
from rota.queue.payloads.scalars import are_distinct

_Check = Callable[[Any], Any]
"""The handler that pydantic passes to a wrap validator. It validates a value against the inner schema."""

_PARSERS: Final = ("function-before", "function-plain", "json")
_NOT_CHECKS: Final = ("validation_alias", "serialization")
_ANY: Final = {"type": "any"}
_VARYING_ERRORS: Final = {"value_error", "assertion_error", "date_future", "datetime_future"}
"""The errors of pydantic that an unchanged value can begin to cause."""


def passes_checks(model: Any, *, ignores_clock: bool = False) -> bool:
    """Returns whether a model's fields satisfy their types, their constraints and its "after" validators."""
    try:
        _checker(model.__class__, ignores_clock).validate_python(model)
    except Exception:
        return False
    return True


@functools.lru_cache(maxsize=1024)
def _checker(cls: Any, ignores_clock: bool) -> Any:
    # Only the settings that constrain strings apply, such as `str_max_length`. The others convert values.
    config: Any = {key: value for key, value in cls.model_config.items() if key.startswith(("str_m", "regex_"))}
    left_out = (*_NOT_CHECKS, "now_op") if ignores_clock else _NOT_CHECKS
    return SchemaValidator(_only_checks(cls.__pydantic_core_schema__, left_out), config)


def _only_checks(schema: Any, left_out: tuple[str, ...]) -> Any:
    """Returns a core schema that takes validated values, and in which no function changes them."""
    if type(schema) in (list, tuple):
        return type(schema)(_only_checks(part, left_out) for part in schema)
    if type(schema) is not dict:
        return schema
    schema = {key: _only_checks(part, left_out) for key, part in schema.items() if key not in left_out}
    ref = {"ref": schema["ref"]} if "ref" in schema else {}
    match schema.get("type"):
        case kind if kind in _PARSERS:
            return schema.get("schema", _ANY) | ref
        case "function-after":
            return _wrapped(schema, _check_after)
        # The wrappers of pydantic's own types, such as URLs, accept their results.
        case "function-wrap" if not getattr(schema["function"]["function"], "__module__", "").startswith("pydantic."):
            return _wrapped(schema, _check_wrap)
        case "model":
            function = {"type": "no-info", "function": functools.partial(_check_model, schema["cls"])}
            return {"type": "function-wrap", "function": function, "schema": schema["schema"]} | ref
        case "str" if schema.get("to_lower") or schema.get("to_upper"):
            return schema | {"pattern": ""}  # It describes the text before the change of case.
    return schema


def _wrapped(schema: dict[str, Any], check: Callable[..., Any]) -> dict[str, Any]:
    """Returns the schema of a validator, with `check` in its place."""
    function = schema["function"] | {"function": functools.partial(check, schema["function"]["function"])}
    return schema | {"type": "function-wrap", "function": function}


def _check_after(validator: Callable[..., Any], value: Any, check_input: _Check, *info: Any) -> Any:
    """Runs an "after" validator on a copy of the value, and returns the value unconverted."""

    def validate(given: Any) -> Any:
        try:
            return validator(copied(given), *info)
        except Exception as error:
            if fields_of(given) is not None and received.match(given).is_whole:
                return given
            raise ValueError("The validator refuses the value") from error

    try:
        checked = check_input(value)
    except ValueError as error:
        if not _is_from_conversion(error, value, validate(value)):
            raise
        return value
    validate(checked)
    return checked


def _check_wrap(validator: Callable[..., Any], value: Any, check_input: _Check, *info: Any) -> Any:
    """Like `_check_after`. This validator may parse its input, so it need not accept what it has returned."""
    try:
        return check_input(value)
    except ValueError as error:
        with suppress(Exception):
            returned = validator(copied(value), lambda given, *_: given, *info)
            if _is_from_conversion(error, value, returned):
                return value
        raise


def _is_from_conversion(error: Any, value: Any, returned: Any) -> bool:
    """Returns whether a validator has changed everything that an error is about.

    Such an error does not count, because the constraints on a validator's input need not hold for its output.
    """
    if fields_of(value) is None:
        return are_distinct(value, returned)
    return _failed_fields(error, value) <= _differing_fields(value, returned)


def _check_model(cls: Any, model: Any, check_fields: _Check) -> Any:
    """Checks the class and the fields of a model, and returns it unchanged."""
    generic_origin = cls.__pydantic_generic_metadata__["origin"]
    if not isinstance(model, generic_origin or cls):
        raise ValueError(f"Expected {cls.__name__}")
    if records.skips_validation(model):
        return model
    # pydantic does not validate defaults, so `name: str = None` is common.
    defaults = {name for name, field in records.fields(cls).items() if getattr(model, name) is field.default}
    fields = fields_of(model) or {}
    given = {name: value for name, value in fields.items() if name not in defaults}
    try:
        if cls.__pydantic_root_model__:
            check_fields(model.root)
        else:
            check_fields(given)
    except ValueError as error:
        excused = _readable_fields(model) | _converted_by_post_init(model) | _expired_fields(error, model)
        if not _failed_fields(error, model) <= excused:
            raise
    return model


def _readable_fields(model: Any) -> Set[str]:
    """Returns the fields that the class accepts as JSON. A serializer may undo a validator, as in `Base64Bytes`."""
    cls = model.__class__
    names = (fields_of(model) or {}).keys()
    try:
        cls.model_validate_json(encode(model, as_input=True), **reading_by_name(cls.model_validate_json))
    except Exception as error:
        failed = _failed_fields(error, model)
        if not failed <= names:
            # An error of the whole model may have come before those of its fields.
            return set()
        return names - failed
    return names


def _converted_by_post_init(model: Any) -> set[str]:
    with suppress(Exception):
        other = copied(model)
        other.model_post_init(None)
        return _differing_fields(model, other)
    return set()


def _expired_fields(error: Any, model: Any) -> Set[str]:
    """Returns the fields that the job has received, and that only the clock or a validator refuses."""
    fixed = set(typing.get_args(ErrorType)) - _VARYING_ERRORS
    wrong = {_field_of(one, model) for one in error.errors() if one["type"] in fixed}
    return received.match(model).fields - wrong


def _failed_fields(error: Any, record: Any) -> set[str]:
    """Returns the fields that an error is about. An empty name stands for the whole record."""
    if not hasattr(error, "errors"):
        return {""}
    return {_field_of(one, record) for one in error.errors()}


def _field_of(detail: Any, record: Any) -> str:
    if getattr(record, "__pydantic_root_model__", False):
        return "root"
    if not detail["loc"]:
        return ""
    return str(detail["loc"][0])


def _differing_fields(record: Any, other: Any) -> set[str]:
    fields = fields_of(record) or {}
    others = fields_of(other) or {}
    return {name for name in fields.keys() & others.keys() if are_distinct(fields[name], others[name])}
