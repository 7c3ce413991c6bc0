"""The plan of a type: what Rota finds out about an annotation, once.

The plans of a type and its parts form a graph, which has a cycle if the type contains itself. `survey` follows it to
write a value, `decoders` to validate JSON, and `note_reader` to apply notes.
"""

import typing
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum, auto
from functools import cached_property
from types import NoneType
from typing import Annotated, Any, Final, Literal
from uuid import UUID

from rota.queue.payloads import annotations, records
from rota.queue.payloads.scalars import ATOMS

IMPLEMENTATIONS: Final[dict[type, type]] = {}
"""The class that stands for each of Rota's own protocols in an annotation."""

_WITHOUT_NOTES: Final = ATOMS | {Decimal, UUID, date, timedelta}


class Shape(Enum):
    """The structure of a type."""

    ANY = auto()
    UNION = auto()
    SCALAR = auto()
    """This includes every class that is none of the others."""
    ARRAY = auto()
    MAPPING = auto()
    RECORD = auto()


class Plan:
    """The facts about one annotation. Those about its parts are found on first use.

    Attributes:
        source: The annotation as it was written.
        annotation: The same without its outer aliases and qualifiers.
        bare: That without `Annotated`.
        metadata: The arguments of `Annotated`.
        cls: The class of its values: `object` for `Any`, a union or a literal.
        trusts: Whether its values are valid already, so that pydantic's constraints and validators in `Annotated` do
            not apply. That holds for results, which must not be refused.
        decode: Set by `decoders`.
    """

    def __init__(self, annotation: Any, trusts: bool) -> None:
        self.source = annotation
        bare, self.metadata = annotations.unwrapped(annotation)
        self.bare: Any = IMPLEMENTATIONS.get(bare, bare) if isinstance(bare, type) else bare
        self.annotation: Any = Annotated[self.bare, *self.metadata] if self.metadata else self.bare
        self.trusts = trusts
        self.decode: Callable[[Any], Any] | None = None
        origin = typing.get_origin(self.bare) or self.bare
        self.shape = _shape_of(origin)
        self.cls: Any = origin
        if not isinstance(origin, type) or self.shape in (Shape.ANY, Shape.UNION):
            self.cls = object

    def of(self, annotation: Any) -> Plan:
        """Returns the plan of another type in the same value."""
        return plan_of(annotation, self.trusts)

    def of_class(self, cls: type) -> Plan:
        """Returns the member for a class, which may have type arguments, or else the plan of the class itself."""
        return self.classes.get(cls) or self.of(cls)

    # The classes that it allows

    @cached_property
    def options(self) -> list[Plan]:
        """The direct members of a union. A sentinel is left out, because it can only be a default."""
        if self.shape is not Shape.UNION:
            return []
        return [self.of(one) for one in typing.get_args(self.bare) if type(one).__name__.lower() != "sentinel"]

    @cached_property
    def members(self) -> list[Plan]:
        """The members of a union and of the unions in it, except `None`. Any other type is its only member."""
        if self.shape is not Shape.UNION:
            return [self]
        return [member for option in self.options for member in option.members if member.cls is not NoneType]

    @cached_property
    def classes(self) -> Mapping[type, Plan]:
        """The member for each class that is declared."""
        found: dict[type, Plan] = {}
        for member in reversed(self.members):
            if typing.get_origin(member.bare) is Literal:
                found |= dict.fromkeys(map(type, typing.get_args(member.bare)), member)
            elif member.cls is not object:
                found[dict if member.is_typed_dict else member.cls] = member
        return found

    @cached_property
    def is_any(self) -> bool:
        """Whether it allows every value."""
        return any(member.shape is Shape.ANY for member in self.members)

    @cached_property
    def is_open(self) -> bool:
        """Whether it leaves the class of a value to a note: it is `Any`, a union, or abstract like `Sequence`."""
        if self.is_any or len(self.members) > 1:
            return True
        return any(cls.__module__ == "collections.abc" for cls in self.classes)

    @cached_property
    def takes_none(self) -> bool:
        """Whether it names `None`, as `int | None` does."""
        return self.cls is NoneType or any(option.takes_none for option in self.options)

    @property
    def is_typed_dict(self) -> bool:
        """Whether it is a TypedDict."""
        return hasattr(self.cls, "__required_keys__")

    def allows(self, cls: type) -> bool:
        """Returns whether a value of this class needs no conversion. Its items and fields may still need one."""
        if self.is_any or cls in self.classes:
            return True
        return any(base in cls.__mro__ or _is_abstract_base(base, cls) for base in self.classes)

    # Its parts

    @cached_property
    def fields(self) -> Mapping[str, Plan]:
        """The fields of a record, a TypedDict or a named tuple by name, and those of a fixed tuple by index."""
        arguments = typing.get_args(self.bare)
        if self.cls is tuple and ... not in arguments:
            return {str(index): self.of(one) for index, one in enumerate(arguments)}
        if not annotations.has_fields(self.cls):
            return {}
        declared = annotations.declared_fields(self.cls, include_extras=True)
        names = records.fields(self.cls) if self.shape is Shape.RECORD else getattr(self.cls, "_fields", declared)
        return {name: self.of(annotations.substituted(declared.get(name, Any), self.bare)) for name in names}

    @cached_property
    def undeclared_fields(self) -> Mapping[str, Plan]:
        """The `fields` of a record that no annotation declares. Only a model checks their types."""
        looser: Mapping[str, Plan] = {}
        if records.is_pydantic(self.cls):
            # A reader may not have created the class for these type arguments yet.
            looser = self.of(self.cls.__pydantic_generic_metadata__["origin"] or self.cls).fields
        return {name: self._either([field, looser.get(name, ANY)]) for name, field in self.fields.items()}

    @cached_property
    def keys(self) -> Plan:
        """The keys of the JSON objects that it takes."""
        if self.shape is Shape.UNION:
            return self._either(one.keys for one in self.members if one.shape in _OBJECTS)
        if self.is_typed_dict or self.shape is Shape.RECORD:
            return self.of(str)
        return self.of((*typing.get_args(self.bare), Any)[0])

    @cached_property
    def items(self) -> Plan:
        """The items of an array or the values of a mapping, unless they are among the `fields`."""
        arguments = typing.get_args(self.bare)
        if self.is_typed_dict:
            return self.of(_extra_items(self.cls))
        if self.shape is Shape.MAPPING and len(arguments) == 2:
            return self.of(arguments[1])
        if self.shape is Shape.ARRAY and arguments and not self.fields:
            return self.of(arguments[0])
        return self.of(Any)

    @cached_property
    def by_key(self) -> Mapping[str, Plan]:
        """The `fields` under each key or index that they may have in JSON."""
        if self.shape is Shape.ARRAY:
            return {str(index): field for index, field in enumerate(self.fields.values())}
        if self.shape is not Shape.RECORD:
            return self.fields
        return {key: field for name, field in self.fields.items() for key in records.keys_of(self.cls, name)}

    @cached_property
    def has_fields(self) -> bool:
        """Whether its parts can differ in type."""
        return any(member.fields for member in self.members)

    def entry(self, key: str | None = None) -> Plan:
        """Returns the plan of a value in a JSON object. Without a key, it is one that is not among the `fields`."""
        return self._part(key, _OBJECTS)

    def item(self, index: int | str | None = None) -> Plan:
        """Like `entry`, for a JSON array."""
        return self._part(str(index), _ARRAYS)

    def _part(self, key: Any, shapes: Collection[Shape]) -> Plan:
        if self.shape is not Shape.UNION:
            return self.by_key.get(key) or self.items
        return self._either(one.by_key.get(key) or one.items for one in self.members if one.shape in shapes)

    def _either(self, plans: Iterable[Plan]) -> Plan:
        distinct = list(dict.fromkeys(plans))
        if len(distinct) == 1:
            return distinct[0]
        return self.of(typing.Union[tuple(one.source for one in distinct) or (Any,)])  # noqa: UP007

    @cached_property
    def parts(self) -> list[Plan]:
        """The plans that it directly consists of."""
        if self.shape is Shape.MAPPING:
            return [self.keys, self.items, *self.fields.values()]
        if self.shape is Shape.ARRAY and not self.fields:
            return [self.items]
        return [*self.options, *self.fields.values()]

    def reached(self, *, into_models: bool = True) -> list[Plan]:
        """Returns this plan and its parts at all levels."""
        found = {self: None}
        todo = [self]
        while todo:
            plan = todo.pop()
            if into_models or not records.is_pydantic(plan.cls):
                new = [part for part in plan.parts if part not in found]
                found |= dict.fromkeys(new)
                todo += new
        return list(found)

    # What its values need

    @cached_property
    def runs_code(self) -> bool:
        """Whether decoding may call a validator or a default factory, whose outcome can vary."""
        for plan in self.reached(into_models=False):
            if records.runs_own_code(plan.cls) or any(map(records.is_validator, plan.metadata)):
                return True
        return False

    @cached_property
    def converts(self) -> bool:
        """Whether an annotation in it has a validator such as `AfterValidator`."""
        metadata = [one for plan in self.reached(into_models=False) for one in plan.metadata]
        return any(type(one).__name__ == "AfterValidator" for one in metadata)

    @cached_property
    def has_serializer(self) -> bool:
        """Whether an annotation in it may write a value in a form that only its validation can read."""
        metadata = [one for plan in self.reached(into_models=False) for one in plan.metadata]
        hooks = [type(one) for one in metadata if records.is_validator(one)]
        return any(hook.__module__ != "pydantic.functional_validators" for hook in hooks)

    @cached_property
    def converted_fields(self) -> frozenset[str]:
        """The fields of a record that code of its class, or of their own types, may change."""
        if records.has_hooks(self.cls):
            return frozenset(self.fields)
        own = records.validated_fields(self.cls)
        return frozenset(name for name, field in self.fields.items() if name in own or field.runs_code)

    @cached_property
    def record_classes(self) -> list[type]:
        """The classes of the records in it, at all levels."""
        return list(dict.fromkeys(plan.cls for plan in self.reached() if plan.shape is Shape.RECORD))

    @cached_property
    def keeps_json(self) -> bool:
        """Whether decoding only checks JSON values, and converts none."""
        for plan in self.reached():
            is_json = plan.cls in ATOMS or plan.cls in (list, dict) or plan.is_typed_dict
            if not (is_json or plan.shape in (Shape.ANY, Shape.UNION)):
                return False
            if plan.shape is Shape.MAPPING and plan.keys.cls is not str and not plan.keys.is_any:
                return False
        return not self.runs_code

    @cached_property
    def flat_fields(self) -> tuple[Callable[[Any], Iterable[Any]], list[Collection[type]]] | None:
        """For a record of unconstrained simple fields, the function that lists them, and the classes of each."""
        if self.shape is not Shape.RECORD or self.metadata or records.instructs_pydantic(self.cls) or self.runs_code:
            return None
        fields = self.fields.values()
        if not all(field.needs_no_note and not any(part.metadata for part in field.reached()) for field in fields):
            return None
        if any(typing.get_origin(member.bare) is Literal for field in fields for member in field.members):
            return None
        return records.field_values(self.cls), [{*one.classes, *[NoneType] * one.takes_none} for one in fields]

    @cached_property
    def needs_no_note(self) -> bool:
        """Whether it is a scalar that its JSON restores in full."""
        return not self.is_open and all(cls in _WITHOUT_NOTES or issubclass(cls, Enum) for cls in self.classes)


_OBJECTS: Final = (Shape.ANY, Shape.MAPPING, Shape.RECORD)
_ARRAYS: Final = (Shape.ANY, Shape.ARRAY)


def _shape_of(origin: Any) -> Shape:
    if origin is Any:
        return Shape.ANY
    if origin is typing.Union:
        return Shape.UNION
    if not isinstance(origin, type) or issubclass(origin, str | bytes | bytearray | memoryview | Enum):
        return Shape.SCALAR
    cls: Any = origin
    if annotations.is_record(cls):
        return Shape.RECORD
    if issubclass(origin, Mapping):
        return Shape.MAPPING
    if issubclass(origin, records.ARRAYS) or (origin.__module__ == "collections.abc" and issubclass(origin, Iterable)):
        return Shape.ARRAY
    return Shape.SCALAR


def _is_abstract_base(base: type, cls: type) -> bool:
    return base.__module__ == "collections.abc" and issubclass(cls, base)


def _extra_items(typed_dict: Any) -> Any:
    """Returns the type of the keys that a TypedDict does not name."""
    extra = getattr(typed_dict, "__extra_items__", Any)
    if type(extra).__name__.lower() in ("sentinel", "noextraitemstype") or extra in (typing.Never, typing.NoReturn):
        return Any
    return extra


_cached_plan: Final = annotations.cached(Plan)


def plan_of(annotation: Any, trusts: bool = False) -> Plan:
    """Returns the plan of an annotation."""
    return _cached_plan(annotation, trusts)


def forget_unresolved(plan: Plan) -> bool:
    """Returns whether a type uses a name that is not defined yet. Its plan is then made anew on its next use."""
    if not any(isinstance(part.source, typing.ForwardRef) for part in plan.reached()):
        return False
    vars(_cached_plan)["cache_clear"]()
    return True


ANY: Final = plan_of(Any)
