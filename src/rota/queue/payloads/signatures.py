"""What a filter must know about a task's parameters: their names, positions, types and defaults.

Workers store it in `declared_kinds`, for the processes that do not have the task's code.
"""

import hashlib
import inspect
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, Flag
from inspect import Parameter
from typing import Any, Final, Literal, get_args, get_origin
from uuid import UUID

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from rota.errors import PayloadError
from rota.queue.payloads import annotations, records
from rota.queue.payloads.codec import encode
from rota.queue.payloads.comparison import Declared, Form, keys_of, parse_json
from rota.queue.payloads.plans import ANY, Plan, Shape, plan_of
from rota.reflection.introspection import signature_of

type Layout = Literal["rota", "django", "celery"]
"""Rota stores arguments by name. Django and Celery store them as the caller gave them, in `args` and `kwargs`."""

DEPTH_MAX: Final = 4
"""How many levels of records are described. Each worker sends its signatures with every heartbeat."""
FIELDS_MAX: Final = 200
"""No further record of a task is described after this many fields, nor a default with more."""
MEMBERS_MAX: Final = 300
"""The largest enum whose members a filter can name. It has room for the countries."""

_FORMS: Final[dict[type, Form]] = {
    bool: "boolean",
    int: "number",
    float: "number",
    Decimal: "number",
    timedelta: "duration",
    datetime: "datetime",
    date: "date",
    UUID: "UUID",
}
_POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_VARIADIC: Final = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


class Field(Struct, frozen=True, omit_defaults=True):
    """An argument, or a part of one.

    Attributes:
        aliases: Its other keys in the stored JSON.
        type: What its declared type says about a string.
        is_decimal: Whether it is declared as a `Decimal`, which is stored as a string.
        members: For an enum, the JSON value of each name that differs from it.
        form: Its declared type, if only some values have that.
        choices: For an enum or a `Literal`, the JSON of all its values.
        default: The digests of its default's keys. A record or dict has them for the `path_key` of each value in it.
        has_unknown_default: Whether it has a default that cannot be compared, such as the result of a factory.
        fields: The fields of a record.
        is_closed: Whether it is a record that stores no other fields.
        each: The items of a list, or the values of a dict.
        is_cut: Whether it has parts that are not described.
    """

    aliases: tuple[str, ...] = ()
    type: Declared = None
    is_decimal: bool = False
    members: dict[str, str] = {}
    form: Form | None = None
    choices: tuple[str, ...] = ()
    default: dict[str, list[str]] = {}
    has_unknown_default: bool = False
    fields: dict[str, Field] = {}
    is_closed: bool = False
    each: Field | None = None
    is_cut: bool = False

    def name_of(self, key: str) -> str | None:
        """Returns the name of the field that has this name or alias, if there is one."""
        if key in self.fields:
            return key
        return next((name for name, field in self.fields.items() if key in field.aliases), None)

    def part(self, key: str) -> tuple[tuple[str, ...], Field]:
        """Returns the keys under which a part may be stored, and its description."""
        name = self.name_of(key)
        if name is not None:
            return (name, *self.fields[name].aliases), self.fields[name]
        if self.is_cut:
            return (key,), Field(has_unknown_default=True, is_cut=True)
        return (key,), self.each or Field()


class Signature(Struct, frozen=True, omit_defaults=True):
    """The parameters of a task. Without any values, it describes a payload that is plain JSON.

    Attributes:
        root: The payload, whose `fields` are the arguments.
        layout: How the payload holds them.
        positions: With Django and Celery, the parameters that can be given by position.
        is_closed: Whether the task takes no other arguments than `root.fields`.
        only: The only parameter, if it is a record. A filter can name its fields directly.
        unplaced: The parameters of a function whose decorator takes `*args` or `**kwargs`, and may fill any of them.
        takes_unnamed: Whether it takes `*args` for which no function names the parameters.
        task: The name of a Django task, which has a kind for each backend and queue.
    """

    root: Field = Field()
    layout: Layout = "rota"
    positions: tuple[str, ...] = ()
    is_closed: bool = False
    only: str | None = None
    unplaced: tuple[str, ...] = ()
    takes_unnamed: bool = False
    task: str | None = None

    def as_json(self) -> str:
        """Returns the text that `read_signature` reads."""
        return msgspec.json.encode(self).decode()


def read_signature(text: str) -> Signature:
    """Restores a signature from its JSON."""
    return msgspec.json.decode(text, type=Signature)


def digest(key: str) -> str:
    """Returns the stored form of a default's key."""
    return hashlib.sha256(key.encode()).hexdigest()[:16]


def path_key(path: Sequence[str]) -> str:
    """Returns the key of `Field.default` for a value inside a default."""
    return json.dumps(list(path)) if path else ""


def signature_of_payload(plan: Plan) -> Signature:
    """Describes a handler that takes its payload as one value."""
    return Signature(_Describer().whole(plan, depth=0))


def signature_of_parameters(
    function: Callable[..., Any], parameters: Iterable[Parameter], layout: Layout = "rota"
) -> Signature:
    """Describes a task by the parameters that its caller fills."""
    given = list(parameters)
    named = [one for one in given if one.kind not in _VARIADIC]
    variadic = [one for one in given if one.kind in _VARIADIC]
    rest = [one.name for one in variadic if one.kind is Parameter.VAR_POSITIONAL]
    behind = []
    if variadic and layout != "rota" and hasattr(function, "__wrapped__"):
        inner = signature_of(inspect.unwrap(function)).parameters.values()
        behind = [one for one in inner if one.kind not in _VARIADIC and all(one.name != own.name for own in named)]
    describer = _Describer()
    fields = {one.name: describer.parameter(one, function) for one in (*named, *behind)}
    if layout == "rota":
        fields |= dict.fromkeys(rest, Field())
    takes_one_record = len(given) == len(named) == 1 and fields[named[0].name].fields
    return Signature(
        Field(fields=fields),
        layout,
        positions=() if layout == "rota" else tuple(one.name for one in named if one.kind in _POSITIONAL),
        is_closed=len(variadic) == len(rest),
        only=named[0].name if takes_one_record else None,
        unplaced=tuple(one.name for one in behind),
        takes_unnamed=layout != "rota" and not behind and bool(rest),
    )


class _Describer:
    """Describes the fields of one task, within the bounds."""

    def __init__(self) -> None:
        self._count = 0
        self._is_plain = False

    def whole(self, plan: Plan, *, depth: int) -> Field:
        """Describes an argument or a payload. A serializer in it may store other values than it declares."""
        self._is_plain = False
        with suppress(Exception):  # An annotation in a class cannot be resolved.
            self._is_plain = not plan.has_serializer and not any(map(records.has_serializers, plan.record_classes))
        return self.field(plan, depth=depth)

    def parameter(self, parameter: Parameter, function: Callable[..., Any]) -> Field:
        plan = ANY
        # Django and Celery never evaluate an annotation, so it may be anything.
        with suppress(Exception):
            plan = plan_of(annotations.resolve(parameter.annotation, function=function))
        field, default = self.whole(plan, depth=1), parameter.default
        if default is Parameter.empty:
            return field
        if not records.is_field_info(default):
            return _with_default(field, default, None)
        return field if default.is_required() else _with_default(field, default.default, default.default_factory)

    def field(self, plan: Plan, *, depth: int) -> Field:
        self._count += 1
        try:
            field = Field(type=_declared(plan), is_decimal=Decimal in plan.classes, members=_members(plan))
            # A validator in `Annotated` may take values of any type.
            is_exact = self._is_plain and not any(one.is_any or one.metadata for one in (plan, *plan.members))
            if is_exact:
                field = replace(field, form=_form(plan), choices=_choices(plan))
            if not any(member.parts for member in plan.members):
                return field
            if depth >= DEPTH_MAX or self._count > FIELDS_MAX:
                return replace(field, is_cut=True)
            field = replace(field, is_closed=is_exact and all(map(_is_closed, plan.members)))
            return replace(field, fields=self._fields(plan, depth + 1), each=self._each(plan, depth + 1))
        except Exception:  # An annotation in a class cannot be resolved.
            return Field(is_cut=True)

    def _fields(self, plan: Plan, depth: int) -> dict[str, Field]:
        variants = [self._fields_of(member, depth) for member in plan.members if member.fields]
        found: dict[str, Field] = {}
        for variant in variants:
            for name, field in variant.items():
                if all(other.get(name) == field for other in variants):
                    found[name] = field
                    continue
                # The stored JSON does not say which member of a union it is.
                earlier = found.get(name, field)
                has_default = any(one.default or one.has_unknown_default for one in (earlier, field))
                aliases = tuple(dict.fromkeys(earlier.aliases + field.aliases))
                common = field if earlier == field else Field(is_cut=True)
                found[name] = replace(common, aliases=aliases, default={}, has_unknown_default=has_default)
        return found

    def _fields_of(self, member: Plan, depth: int) -> dict[str, Field]:
        found = {}
        for index, (name, plan) in enumerate(member.fields.items()):
            field = self.field(plan, depth=depth)
            if member.shape is Shape.RECORD:
                declared = records.fields(member.cls)[name]
                aliases = dict.fromkeys(key for key in records.keys_of(member.cls, name) if key != name)
                field = replace(field, aliases=tuple(aliases))
                if not declared.is_required:
                    field = _with_default(field, declared.default, declared.factory)
            elif hasattr(member.cls, "_fields"):
                field = replace(field, aliases=(str(index),))
            found[name] = field
        return found

    def _each(self, plan: Plan, depth: int) -> Field | None:
        containers = [one for one in plan.members if one.shape in (Shape.ARRAY, Shape.MAPPING) and not one.fields]
        if len(containers) != 1:
            return None
        each = self.field(containers[0].items, depth=depth)
        return None if each == Field() else each


def _declared(plan: Plan) -> Declared:
    if plan.is_any or not plan.classes:
        return None
    if all(issubclass(cls, str) for cls in plan.classes):
        return "text"
    return "decimal" if all(issubclass(cls, Decimal | float | int) for cls in plan.classes) else None


def _members(plan: Plan) -> dict[str, str]:
    members = [member for cls in plan.classes if issubclass(cls, Enum) for member in cls]
    values = [member.value for member in members]
    if len(members) > MEMBERS_MAX:
        return {}
    return {one.name: encode(one.value) for one in members if one.name not in values and type(one.value) in (str, int)}


def _form(plan: Plan) -> Form | None:
    forms = {_FORMS.get(cls) for cls in plan.classes}
    return forms.pop() if len(forms) == 1 else None


def _choices(plan: Plan) -> tuple[str, ...]:
    values: list[Any] = []
    for member in plan.members:
        if get_origin(member.bare) is Literal:
            values += get_args(member.bare)
        elif issubclass(member.cls, Enum) and not issubclass(member.cls, Flag):
            values += [one.value for one in member.cls]
        else:
            return ()
    is_simple = len(values) <= MEMBERS_MAX and all(type(value) in (str, int) for value in values)
    return tuple(map(encode, values)) if is_simple else ()


def _is_closed(plan: Plan) -> bool:
    if plan.shape is not Shape.RECORD or type.__subclasses__(plan.cls) or records.allows_extras(plan.cls):
        return False
    config = getattr(plan.cls, "__struct_config__", None)
    return config is None or (config.tag is None and not config.array_like)


def _with_default(field: Field, value: Any, factory: Any) -> Field:
    if factory not in records.CONSTANT_FACTORIES:
        return replace(field, has_unknown_default=True)
    try:
        stored = parse_json(encode(value if factory is None else factory(), as_input=True))
    except PayloadError:
        return field  # No filter can name a value without a JSON form, such as a sentinel.
    leaves = list(_leaves(stored, ()))
    if len(leaves) > FIELDS_MAX or any(isinstance(leaf, list) and leaf for _, leaf in leaves):
        return replace(field, has_unknown_default=True)
    default = {}
    for path, leaf in leaves:
        part = field
        for key in path:
            part = part.part(key)[1]
        declared: Declared = "decimal" if isinstance(value, Decimal) else part.type
        default[path_key(path)] = sorted(map(digest, keys_of(leaf, declared)))
    return replace(field, default=default)


def _leaves(value: Any, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    if isinstance(value, dict) and value:
        for key, part in value.items():
            yield from _leaves(part, (*path, key))
    else:
        yield path, value
