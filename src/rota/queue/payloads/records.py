"""What notes need to know about dataclasses, Structs, attrs classes and pydantic models, and how to build them."""

import dataclasses
import functools
import re
import sys
import typing
import zlib
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from rota.queue.payloads import annotations
from rota.queue.payloads.adapters import instructs_pydantic, parts_of
from rota.queue.payloads.codec import CustomPayload

_CONSTANT_FACTORIES: Final = (None, dataclasses.MISSING, msgspec.NODEFAULT, list, dict, set, tuple, frozenset)
_CODE_IN_SCHEMA: Final = re.compile(
    r"'function-|'now_op'|'post_init'|'custom_init': True|"
    r"'default_factory': (?!<class '(list|dict|set)'>)|MockCoreSchema"
)
_CONSTRAINTS: Final = ("gt", "ge", "lt", "le", "multiple_of", "min_length", "max_length", "pattern")


def is_pydantic(cls: type) -> bool:
    """Returns whether this is a pydantic model."""
    return hasattr(cls, "__pydantic_fields_set__")


def name_of(cls: type) -> str:
    """Returns the name by which a note refers to a class."""
    # A child process imports the main script under another name, which also has underscores around it.
    return f"{'__main__' if cls.__module__.startswith('__') else cls.__module__}:{cls.__name__}"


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
    except (NameError, TypeError):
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
    fields: Iterable[Any] = dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else msgspec.structs.fields(cls)
    return any(field.default_factory not in _CONSTANT_FACTORIES for field in fields)


@functools.lru_cache(maxsize=1024)
def field_rules(cls: Any) -> Mapping[str, int]:
    """Returns for each field a checksum of its type, its constraints and the names of its validators."""
    decorators = getattr(cls, "__pydantic_decorators__", None)
    of_fields = {**decorators.validators, **decorators.field_validators} if decorators else {}
    of_model = [*decorators.root_validators, *decorators.model_validators] if decorators else []
    rules = {}
    for name, annotation in annotations.of_fields(cls).items():
        validators = [key for key, one in of_fields.items() if {name, "*"} & set(one.info.fields)]
        metadata = cls.model_fields[name].metadata if is_pydantic(cls) else ()
        rules[name] = rules_checksum(annotation, *metadata, *validators, *of_model)
    return rules


def rules_checksum(*rules: Any) -> int:
    """Returns a checksum of annotations and their metadata that is the same in every process."""
    words, todo = set(), list(rules)
    while todo:
        todo += typing.get_args(rule := todo.pop())
        if isinstance(rule, str | int):
            words.add(str(rule))
        elif not typing.get_args(rule):
            words.add(bare_name(getattr(getattr(rule, "func", rule), "__name__", "")))
            words |= {f"{key}={getattr(rule, key)}" for key in _CONSTRAINTS if getattr(rule, key, None) is not None}
    return zlib.crc32(" ".join(sorted(words)).encode()) & 0xFFFF


def key_of(cls: type, name: str, stored: Mapping[str, Any]) -> str | None:
    """Returns the key under which a field is stored, which may be its alias or its index."""
    if name in stored:
        return name
    return alias if (alias := _aliases(cls).get(name)) in stored else None


@functools.lru_cache(maxsize=1024)
def _aliases(cls: Any) -> Mapping[str, str]:
    if issubclass(cls, msgspec.Struct):
        if (config := cls.__struct_config__).array_like:
            return {name: str(index) for index, name in enumerate(cls.__struct_fields__, config.tag is not None)}
        return dict(zip(cls.__struct_fields__, cls.__struct_encode_fields__, strict=True))
    return {name: field.serialization_alias for name, field in getattr(cls, "model_fields", {}).items()}


def as_object(cls: type, stored: Any) -> dict[str, Any]:
    """Returns the stored fields of a record by key. There are none if its class writes another form."""
    if getattr(cls, "__pydantic_root_model__", False):
        return {"root": stored}
    if isinstance(stored, list):
        return {str(index): item for index, item in enumerate(stored)}
    return stored if isinstance(stored, dict) else {}


def assign(record: Any, name: str, value: Any) -> None:
    """Sets a field without validation, also in a frozen record."""
    if isinstance(record, msgspec.Struct):
        msgspec.structs.force_setattr(record, name, value)
    elif name in (getattr(record, "__pydantic_extra__", None) or ()):
        record.model_extra[name] = value
    else:
        object.__setattr__(record, name, value)


def construct(cls: Any, values: Mapping[str, Any]) -> Any:
    """Builds a record from the values of its fields, without its validators. It may raise any exception."""
    if is_pydantic(cls):
        if cls.__private_attributes__ and cls.__pydantic_decorators__.model_validators:
            raise TypeError("A validator may have to set the private attributes")
        # The SDKs of OpenAI and others override this method with one that converts its arguments.
        record = sys.modules["pydantic"].BaseModel.model_construct.__func__(cls, **values)
    elif issubclass(cls, msgspec.Struct) or (not hasattr(cls, "__post_init__") and not instructs_pydantic(cls)):
        record = cls(**values)
    else:
        record = object.__new__(cls)
    for name, value in values.items():
        assign(record, name, value)
    return record
