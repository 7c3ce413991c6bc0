"""What Rota needs to know about dataclasses, Structs, attrs classes and pydantic models, and how to build them."""

import dataclasses
import functools
import re
import sys
import typing
import zlib
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

import msgspec

from rota.queue.payloads import annotations

CONSTANT_FACTORIES: Final = (None, list, dict, set, tuple, frozenset)
ARRAYS: Final = (list, tuple, deque, Set)
"""The classes that are stored as JSON arrays."""

_CODE_IN_SCHEMA: Final = re.compile(
    r"'function-|'now_op'|'post_init'|'custom_init': True|"
    r"'default_factory': (?!<class '(list|dict|set)'>)|MockCoreSchema"
)
"""Finds validators, hooks, varying defaults and checks against the clock in the text of a model's core schema."""
_SERIALIZER_IN_SCHEMA: Final = re.compile(
    r"'serialization': \{|'serialization_exclude(_if)?': (?!False|None)|'ser_json_"
)
"""Finds there what makes a model's JSON differ from its fields."""
_CONSTRAINTS: Final = ("gt", "ge", "lt", "le", "multiple_of", "min_length", "max_length", "pattern")


class Field(NamedTuple):
    """What a class declares about a field.

    Attributes:
        factory: Its default factory.
        parameter: Its name in the constructor, or None if that does not take it.
    """

    default: Any
    factory: Any
    is_required: bool
    parameter: str | None

    @property
    def is_generated(self) -> bool:
        """Whether it has a default factory whose result can vary."""
        return self.factory not in CONSTANT_FACTORIES


@functools.lru_cache(maxsize=1024)
def fields(cls: Any) -> Mapping[str, Field]:
    """Returns the fields of a record's class by name."""
    if is_pydantic(cls):
        declared = cls.model_fields.items()
        return {name: Field(one.default, one.default_factory, one.is_required(), name) for name, one in declared}
    if hasattr(cls, "__attrs_attrs__"):
        return {field.name: _attrs_field(field) for field in cls.__attrs_attrs__}
    if dataclasses.is_dataclass(cls):
        return {field.name: _dataclass_field(field) for field in dataclasses.fields(cls)}
    # `msgspec.structs.fields` fails for an annotation that cannot be resolved.
    missing = [msgspec.NODEFAULT] * (len(cls.__struct_fields__) - len(cls.__struct_defaults__))
    defaults = zip(cls.__struct_fields__, [*missing, *cls.__struct_defaults__], strict=True)
    return {name: Field(one, getattr(one, "factory", None), one is msgspec.NODEFAULT, name) for name, one in defaults}


def _attrs_field(field: Any) -> Field:
    has_default = field.default is not sys.modules["attr"].NOTHING
    return Field(
        default=field.default if has_default else dataclasses.MISSING,
        factory=getattr(field.default, "factory", None),
        is_required=field.init and not has_default,
        parameter=field.alias if field.init else None,
    )


def _dataclass_field(field: Any) -> Field:
    factory = None if field.default_factory is dataclasses.MISSING else field.default_factory
    return Field(
        default=field.default,
        factory=factory,
        is_required=field.init and factory is None and field.default is dataclasses.MISSING,
        parameter=field.name if field.init else None,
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


def validated_fields(cls: Any) -> set[str]:
    """Returns the fields for which the class itself names a validator."""
    return {name for name in fields(cls) if _validators(cls, name) or any(map(is_validator, _metadata(cls, name)))}


@functools.lru_cache(maxsize=1024)
def has_serializers(cls: Any) -> bool:
    """Returns whether the JSON of a record, or of one in it, may leave out or rewrite a field."""
    if is_pydantic(cls):
        overrides_dump = not cls.model_dump.__module__.startswith("pydantic.")
        return overrides_dump or _SERIALIZER_IN_SCHEMA.search(_schema_text(cls)) is not None
    # msgspec leaves out the private fields of an attrs class.
    return any(field.name.startswith("_") for field in getattr(cls, "__attrs_attrs__", ()))


@functools.lru_cache(maxsize=1024)
def stored_fields(cls: Any) -> Sequence[str]:
    """Returns the names of the fields that are not excluded from the JSON."""
    if is_pydantic(cls):
        return [name for name, field in cls.model_fields.items() if field.exclude is not True]
    is_attrs = hasattr(cls, "__attrs_attrs__")
    return [name for name in fields(cls) if not (is_attrs and name.startswith("_"))]


def allows_extras(cls: Any) -> bool:
    """Returns whether this is a model whose instances may have fields that it does not name."""
    return is_pydantic(cls) and cls.model_config.get("extra") == "allow"


def field_values(cls: Any) -> Callable[[Any], Iterable[Any]]:
    """Returns a fast function that lists the values of `fields_of`."""
    names = list(fields(cls))
    is_model = is_pydantic(cls)
    # The attribute of a model's deprecated field would warn.
    getter: Any = itemgetter if is_model else attrgetter
    get_all = getter(*names) if len(names) > 1 and not allows_extras(cls) else None

    def values(record: Any) -> Iterable[Any]:
        try:
            if get_all is not None:
                found: Iterable[Any] = get_all(record.__dict__ if is_model else record)
                return found
        except AttributeError, KeyError:
            pass
        return (fields_of(record) or {}).values()

    return values


def fields_of(value: Any) -> dict[str, Any] | None:
    """Returns the fields of a dataclass, Struct, attrs or pydantic instance by name, and None for any other value."""
    cls: Any = type(value)
    if not annotations.is_record(cls):
        return None
    if is_pydantic(cls):
        own = vars(value)
        return {name: own[name] for name in fields(cls) if name in own} | (value.model_extra or {})
    found = {name: getattr(value, name, msgspec.UNSET) for name in fields(cls)}
    return {name: field for name, field in found.items() if field is not msgspec.UNSET}


@functools.lru_cache(maxsize=1024)
def compares_all_fields(cls: Any) -> bool:
    """Returns whether `==` on a class compares all its data."""
    if dataclasses.is_dataclass(cls) and not all(field.compare for field in dataclasses.fields(cls)):
        return False
    if not all(field.eq and field.eq_key is None for field in getattr(cls, "__attrs_attrs__", ())):
        return False
    # The __eq__ of a Struct has no code, and that of a dataclass has code without a file.
    code = getattr(cls.__eq__, "__code__", None)
    return code is None or code.co_filename.startswith("<") or cls.__eq__.__module__.startswith("pydantic.")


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
    """Returns the name of a class in the `type` of a note."""
    return f"{module_of(cls)}:{cls.__name__}"


def module_of(cls: type) -> str:
    """Returns the module of a class. A child process imports the main script under another name in underscores."""
    return "__main__" if cls.__module__.startswith("__") else cls.__module__


def bare_name(name: str) -> str:
    """Returns a class's name without its module and type arguments. A generic model is often created without those."""
    return name.partition("[")[0].rpartition(":")[2]


@functools.lru_cache(maxsize=1024)
def runs_own_code(cls: Any) -> bool:
    """Returns whether validating a class calls code whose outcome can vary. That of a model includes its fields."""
    if is_pydantic(cls):
        return _CODE_IN_SCHEMA.search(_schema_text(cls)) is not None
    if instructs_pydantic(cls):
        return True
    if not annotations.is_record(cls):
        return False
    if hasattr(cls, "__post_init__") or hasattr(cls, "__attrs_attrs__"):
        return True
    return any(field.is_generated for field in fields(cls).values())


@functools.lru_cache(maxsize=64)
def _schema_text(cls: Any) -> str:
    if not cls.__pydantic_complete__:
        # The SDKs of OpenAI and others defer this.
        cls.model_rebuild(raise_errors=False)
    return repr(cls.__pydantic_core_schema__)


def imports_by_name(cls: Any) -> bool:
    """Returns whether validating a class imports what its input names, as a field of type `ImportString` does."""
    return "import_string" in repr(getattr(cls, "__pydantic_core_schema__", None))


@functools.lru_cache(maxsize=1024)
def instructs_pydantic(cls: type) -> bool:
    """Returns whether a class has a schema, a configuration, or methods with pydantic's decorators."""
    return is_from_pydantic(cls) or any(map(is_from_pydantic, vars(cls).values()))


def is_from_pydantic(part: Any) -> bool:
    """Returns whether a class, or the metadata of an annotation, means something only to pydantic."""
    cls = part if isinstance(part, type) else type(part)
    if any(base.__module__.startswith(("pydantic.", "pydantic_core", "annotated_types")) for base in cls.__mro__):
        return True
    return hasattr(cls, "__get_pydantic_core_schema__") or hasattr(cls, "__pydantic_config__")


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


def is_field_info(value: Any) -> bool:
    """Returns whether this is pydantic's `Field`, or FastAPI's `Query` or the like."""
    return any((cls.__module__, cls.__name__) == ("pydantic.fields", "FieldInfo") for cls in type(value).__mro__)


def is_validator(metadata: Any) -> bool:
    """Returns whether the metadata of an annotation is more than a constraint."""
    return hasattr(metadata, "__get_pydantic_core_schema__") or hasattr(metadata, "func")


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


def keys_of(cls: Any, name: str) -> list[str]:
    """Returns the keys that a field may have in JSON."""
    others = [_aliases(cls).get(name)]
    if is_pydantic(cls):
        others.append(cls.model_fields[name].validation_alias)
    return [name, *(key for key in others if isinstance(key, str))]


def usual_key(cls: Any, name: str, *, as_input: bool) -> str:
    """Returns the key that `encode` writes for a field."""
    if is_pydantic(cls) and (as_input or not cls.model_config.get("serialize_by_alias")):
        return name
    return _aliases(cls).get(name) or name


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
    elif name in getattr(record, "__private_attributes__", ()):
        record.__pydantic_private__[name] = value
    elif _is_extra(record, name):
        record.model_extra[name] = value
        record.model_fields_set.add(name)
    else:
        object.__setattr__(record, name, value)


def _is_extra(record: Any, name: str) -> bool:
    extras = getattr(record, "__pydantic_extra__", None)
    return extras is not None and (name in extras or not (name in fields(record.__class__) or name.startswith("_")))


def construct(cls: Any, values: Mapping[str, Any], fields_set: set[str] | None = None) -> Any:
    """Builds a record from the values of its fields, without its validators. It may raise any exception.

    A model's `model_post_init` and a Struct's `__post_init__` still run.
    """
    if is_pydantic(cls):
        given = set(values) if fields_set is None else fields_set
        # The SDKs of OpenAI and others override this method with one that converts its arguments.
        return sys.modules["pydantic"].BaseModel.model_construct.__func__(cls, given, **values)
    if issubclass(cls, msgspec.Struct):
        return cls(**values)
    record = object.__new__(cls)
    for name, field in fields(cls).items():
        if name in values:
            assign(record, name, values[name])
        elif field.factory is not None:
            takes_self = getattr(field.default, "takes_self", False)  # attrs
            assign(record, name, field.factory(record) if takes_self else field.factory())
        elif field.default is not dataclasses.MISSING:
            assign(record, name, field.default)
    return record


def call(cls: Any, values: Mapping[str, Any]) -> Any:
    """Builds a record other than a model with its constructor, which runs its hooks. It may raise any exception."""
    if hasattr(cls, "__attrs_attrs__"):
        # Like msgspec, this leaves out the converters.
        record = construct(cls, values)
        sys.modules["attr"].validate(record)
        getattr(record, "__attrs_post_init__", bool)()
        return record
    declared = fields(cls)
    record = cls(**{key: value for name, value in values.items() if (key := declared[name].parameter)})
    for name, value in values.items():
        field = declared[name]
        # A hook may have derived a field that is no parameter.
        if not field.parameter and (not has_hooks(cls) or getattr(record, name, field.default) is field.default):
            assign(record, name, value)
    return record
