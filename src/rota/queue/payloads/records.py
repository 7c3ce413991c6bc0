"""What notes need to know about dataclasses, Structs, attrs classes and pydantic models, and how to build them."""

import dataclasses
import functools
import re
import sys
import typing
import zlib
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgspec

from rota.queue.payloads import annotations
from rota.queue.payloads.adapters import instructs_pydantic, parts_of
from rota.queue.payloads.codec import CustomPayload

_ABSENT: Final = (dataclasses.MISSING, msgspec.NODEFAULT)
_CONSTANT_FACTORIES: Final = (None, *_ABSENT, list, dict, set, tuple, frozenset)
_CODE_IN_SCHEMA: Final = re.compile(
    r"'function-|'now_op'|'post_init'|'custom_init': True|"
    r"'default_factory': (?!<class '(list|dict|set)'>)|MockCoreSchema"
)
"""Finds validators, hooks, varying defaults and checks against the clock in the text of a model's core schema."""
_CONSTRAINTS: Final = ("gt", "ge", "lt", "le", "multiple_of", "min_length", "max_length", "pattern")


class Field(NamedTuple):
    """What a class declares about a field.

    Attributes:
        is_generated: Whether it has a default factory whose result can vary.
        is_parameter: Whether the constructor takes it.
    """

    default: Any
    is_required: bool
    is_generated: bool
    is_parameter: bool


@functools.lru_cache(maxsize=1024)
def fields(cls: Any) -> Mapping[str, Field]:
    """Returns the fields of a record's class by name."""
    if is_pydantic(cls):
        return {name: _model_field(field) for name, field in cls.model_fields.items()}
    if hasattr(cls, "__attrs_attrs__"):
        return {field.name: _attrs_field(field) for field in cls.__attrs_attrs__}
    if dataclasses.is_dataclass(cls):
        return {field.name: _dataclass_field(field) for field in dataclasses.fields(cls)}
    return {field.name: _dataclass_field(field) for field in msgspec.structs.fields(cls)}


def _model_field(field: Any) -> Field:
    return Field(
        default=field.default,
        is_required=field.is_required(),
        is_generated=field.default_factory not in _CONSTANT_FACTORIES,
        is_parameter=True,
    )


def _attrs_field(field: Any) -> Field:
    return Field(
        default=field.default,
        is_required=field.init and field.default is sys.modules["attr"].NOTHING,
        is_generated=hasattr(field.default, "factory"),
        is_parameter=field.init,
    )


def _dataclass_field(field: Any) -> Field:
    """Converts the field of a dataclass or a Struct. Each library marks a missing default and factory alike."""
    is_parameter = getattr(field, "init", True)
    has_no_default = field.default_factory in _ABSENT and field.default is field.default_factory
    return Field(
        default=field.default,
        is_required=is_parameter and has_no_default,
        is_generated=field.default_factory not in _CONSTANT_FACTORIES,
        is_parameter=is_parameter,
    )


def attributes_of(record: Any) -> dict[str, Any]:
    """Returns the attributes that a record has beside its fields, including a model's private ones."""
    declared = fields(record.__class__)
    own = {name: value for name, value in getattr(record, "__dict__", {}).items() if name not in declared}
    private = getattr(record, "__pydantic_private__", None) or {}
    return own | private


@functools.lru_cache(maxsize=1024)
def has_hooks(cls: Any) -> bool:
    """Returns whether a class has code that may set any field, such as `__post_init__` or a model validator."""
    hooks = ("__post_init__", "__attrs_post_init__", "__pydantic_post_init__", "__pydantic_custom_init__")
    if any(getattr(cls, hook, None) for hook in hooks):
        return True
    if any(field.converter for field in getattr(cls, "__attrs_attrs__", ())):
        return True
    return bool(_validators(cls, None))


@functools.lru_cache(maxsize=1024)
def convertible_fields(cls: Any) -> frozenset[str]:
    """Returns the fields that code of the class, or of their own types, may change."""
    if has_hooks(cls):
        return frozenset(fields(cls))
    if not is_pydantic(cls) and any(map(_is_validator, parts_of(cls))):
        return frozenset(fields(cls))
    names = set()
    for name, annotation in annotations.of_fields(cls).items():
        if _validators(cls, name) or runs_code(annotation) or any(map(_is_validator, _metadata(cls, name))):
            names.add(name)
    return frozenset(names)


def validators_set_private(cls: Any) -> bool:
    """Returns whether a model has private attributes that its model validators may have to set."""
    return bool(getattr(cls, "__private_attributes__", None) and _validators(cls, None))


def skips_validation(model: Any) -> bool:
    """Returns whether a model is known to be built without validation.

    Either it lacks a required field, or its class has its own `model_construct`, as in the SDKs of OpenAI and others.
    """
    cls = model.__class__
    given = model.model_fields_set
    if any(field.is_required and name not in given for name, field in fields(cls).items()):
        return True
    package = cls.model_construct.__module__.partition(".")[0]
    return bool(package != "pydantic")


def is_pydantic(cls: type) -> bool:
    """Returns whether this is a pydantic model."""
    return hasattr(cls, "__pydantic_fields_set__")


@functools.lru_cache(maxsize=1024)
def name_of(cls: type) -> str:
    """Returns the name by which a note refers to a class."""
    module = cls.__module__
    # A child process imports the main script under another name, which also has underscores around it.
    if module.startswith("__"):
        module = "__main__"
    return f"{module}:{cls.__name__}"


def bare_name(name: str) -> str:
    """Returns a class's name without its module and type arguments. A generic model is often created without those."""
    return name.partition("[")[0].rpartition(":")[2]


@annotations.cached
def runs_code(annotation: Any) -> bool:
    """Returns whether decoding this type may call a validator or a default factory, whose outcome can vary."""
    if isinstance(annotation, CustomPayload):
        return any(map(runs_code, annotation.annotations()))
    try:
        return any(map(_runs_own_code, parts_of(annotation)))
    except NameError, TypeError:
        return True


def _runs_own_code(part: Any) -> bool:
    cls: Any = part if isinstance(part, type) else type(part)
    if is_pydantic(cls):
        return _CODE_IN_SCHEMA.search(repr(cls.__pydantic_core_schema__)) is not None
    if instructs_pydantic(cls) or hasattr(cls, "__pydantic_validator__"):
        return True
    if cls is not part or not annotations.is_record(cls):
        return False
    if hasattr(cls, "__post_init__") or hasattr(cls, "__attrs_attrs__"):
        return True
    return any(field.is_generated for field in fields(cls).values())


@functools.lru_cache(maxsize=1024)
def field_rules(cls: Any) -> Mapping[str, int]:
    """Returns for each field a checksum of its type, its constraints and the names of its validators."""
    return {
        name: rules_checksum(annotation, *_metadata(cls, name), *_validators(cls, name), *_validators(cls, None))
        for name, annotation in annotations.of_fields(cls).items()
    }


def _validators(cls: Any, field: str | None) -> list[str]:
    """Returns the names of the methods that validate a field, or with None, the whole record."""
    decorators = getattr(cls, "__pydantic_decorators__", None)
    if decorators is None:
        return []
    if field is None:
        return [*decorators.root_validators, *decorators.model_validators]
    of_fields = {**decorators.validators, **decorators.field_validators}
    return [name for name, one in of_fields.items() if {field, "*"} & set(one.info.fields)]


def _metadata(cls: Any, field: str) -> list[Any]:
    if not is_pydantic(cls):
        return []
    return list(cls.model_fields[field].metadata)


def _is_validator(metadata: Any) -> bool:
    return hasattr(type(metadata), "__get_pydantic_core_schema__")


def rules_checksum(*rules: Any) -> int:
    """Returns a checksum of annotations and their metadata that is the same in every process."""
    words = set()
    todo = list(rules)
    while todo:
        rule = todo.pop()
        arguments = typing.get_args(rule)
        todo += arguments
        if isinstance(rule, str | int):
            words.add(str(rule))
        elif not arguments:
            # A validator such as `AfterValidator(check)` goes by the name of its function.
            named = getattr(rule, "func", rule)
            words.add(bare_name(getattr(named, "__name__", "")))
            words |= {f"{key}={getattr(rule, key)}" for key in _CONSTRAINTS if getattr(rule, key, None) is not None}
    return zlib.crc32(" ".join(sorted(words)).encode()) & 0xFFFF


def key_of(cls: type, name: str, stored: Mapping[str, Any]) -> str | None:
    """Returns the key under which a field is stored, which may be its alias or its index."""
    if name in stored:
        return name
    alias = _aliases(cls).get(name)
    if alias in stored:
        return alias
    return None


@functools.lru_cache(maxsize=1024)
def _aliases(cls: Any) -> Mapping[str, str]:
    if issubclass(cls, msgspec.Struct):
        config = cls.__struct_config__
        if config.array_like:
            first_index = 0 if config.tag is None else 1
            return {name: str(index) for index, name in enumerate(cls.__struct_fields__, first_index)}
        return dict(zip(cls.__struct_fields__, cls.__struct_encode_fields__, strict=True))
    return {name: field.serialization_alias for name, field in getattr(cls, "model_fields", {}).items()}


def as_object(cls: type, stored: Any) -> dict[str, Any]:
    """Returns the stored fields of a record by key. There are none if its class writes another form."""
    if getattr(cls, "__pydantic_root_model__", False):
        return {"root": stored}
    if isinstance(stored, list):
        return {str(index): item for index, item in enumerate(stored)}
    if isinstance(stored, dict):
        return stored
    return {}


def assign(record: Any, name: str, value: Any) -> None:
    """Sets a field or another attribute without validation, also in a frozen record."""
    if isinstance(record, msgspec.Struct):
        msgspec.structs.force_setattr(record, name, value)
    elif name in (getattr(record, "__pydantic_extra__", None) or ()):
        record.model_extra[name] = value
    elif name in getattr(record, "__private_attributes__", ()):
        record.__pydantic_private__[name] = value
    else:
        object.__setattr__(record, name, value)


def construct(cls: Any, values: Mapping[str, Any], fields_set: set[str] | None = None) -> Any:
    """Builds a record from the values of its fields, without its validators. It may raise any exception.

    A model's `model_post_init` and a Struct's `__post_init__` still run.
    """
    if is_pydantic(cls):
        # The SDKs of OpenAI and others override this method with one that converts its arguments.
        return sys.modules["pydantic"].BaseModel.model_construct.__func__(cls, fields_set, **values)
    if issubclass(cls, msgspec.Struct):
        return cls(**values)
    if not hasattr(cls, "__post_init__") and not instructs_pydantic(cls):
        return cls(**values)
    record = object.__new__(cls)
    for name, value in values.items():
        assign(record, name, value)
    return record
