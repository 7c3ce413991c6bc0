"""Makes the function that validates JSON text as the type of a plan.

msgspec decodes a whole type where it can, and pydantic its own types. Any other type is taken apart: msgspec decodes
its outer level, and passes each part that it does not support to that part's own decoder.
"""

import dataclasses
import functools
import re
import typing
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import Enum
from typing import Annotated, Any, Final

import msgspec

from rota.errors import PayloadError
from rota.queue.payloads import records
from rota.queue.payloads.adapters import adapter_of, reading_by_name
from rota.queue.payloads.codec import short_path, to_json
from rota.queue.payloads.extent import DEPTH_MAX
from rota.queue.payloads.plans import Plan, Shape, plan_of
from rota.queue.payloads.scalars import from_json, is_known_scalar

type Decode = Callable[[Any], Any]

INVALID = sentinel("INVALID")
"""Stands for a value that cannot be decoded."""

_PYDANTIC_DEPTH_MAX: Final = 200
"""The deepest nesting that pydantic's JSON parser accepts."""
_NATIVE_CONTAINERS: Final = (list, tuple, set, frozenset, dict, frozendict)
_STRUCT_OPTIONS: Final = ("array_like", "forbid_unknown_fields", "tag", "tag_field")
_parse: Final = msgspec.json.Decoder().decode


class Unfit(ValueError):
    """JSON does not fit a type. `below` leads from that type to the invalid part, as `.parts[2]` does."""

    def __init__(self, reason: str, *, below: str = "") -> None:
        super().__init__(reason)
        self.below = below


def decoder_of(plan: Plan, outer: tuple[Plan, ...] = ()) -> Decode:
    """Returns the function that decodes JSON text or bytes. Its errors are explained by `explained`.

    `outer` are the plans whose decoders are being made, which this one may contain again.

    Raises:
        TypeError: JSON cannot be decoded into this type at all.
    """
    if plan.decode is None:
        plan.decode = _new_decoder(plan, (*outer, plan))
    return plan.decode


def converted(plan: Plan, stored: Any) -> Any:
    """Decodes a JSON value. Returns `INVALID` if it does not fit."""
    try:
        return decoder_of(plan)(to_json(stored))
    except Exception:
        return INVALID


def takes_as_it_is(plan: Plan, stored: Any) -> bool:
    """Returns whether a JSON value is known to fit a plan. It saves parsing the parts that the plan does not check."""
    if not (plan.keeps_json and _is_native(plan)):
        return False
    try:
        msgspec.convert(stored, plan.annotation)
    except msgspec.ValidationError:
        return False
    return True


def explained(error: Exception) -> PayloadError | None:
    """Returns the error for JSON that a decoder has refused, or None if the type's own code has raised `error`."""
    if isinstance(error, PayloadError):
        return error
    if isinstance(error, RecursionError):
        return PayloadError(f"The payload is nested over {DEPTH_MAX} levels deep.")
    if isinstance(error, Unfit | msgspec.DecodeError):
        unfit = _as_unfit(error)
        return does_not_fit(str(unfit), below=unfit.below)
    return None


def does_not_fit(reason: str, *, below: str = "") -> PayloadError:
    """Returns the error for JSON that cannot be decoded."""
    path = f"${below}"
    return PayloadError(f"The payload does not fit the task's type: {short_path(path)}: {reason}.", path=path)


def _as_unfit(error: Exception) -> Unfit:
    """Moves the path from the text of msgspec's error, and joins it with that of a part's decoder."""
    if isinstance(error, Unfit):
        return error
    reason = str(error)
    below = error.__cause__.below if isinstance(error.__cause__, Unfit) else ""
    match = re.search(r" - at (?P<in_key>`key` in )?`\$(?P<path>.*)`$", reason)
    if match is None:
        return Unfit(reason, below=below)
    as_key = " as a key" if match["in_key"] else ""
    return Unfit(reason[: match.start()] + as_key, below=match["path"] + below)


# Which library decodes a type


def _new_decoder(plan: Plan, outer: tuple[Plan, ...]) -> Decode:
    if _uses_pydantic(plan):
        return functools.partial(_with_pydantic, adapter_of(plan).read, 1)
    if _has_constraints(plan) and not (plan.trusts and _is_native(plan)):
        # pydantic lacks the type, but it can check the decoded value.
        decode = decoder_of(plan.of(plan.bare), outer)
        check = adapter_of(plan.of(Annotated[Any, *plan.metadata])).check
        return lambda text: _with_pydantic(check, 1, decode(text))
    if records.is_pydantic(plan.cls):
        validate = plan.cls.model_validate_json
        return functools.partial(_with_pydantic, functools.partial(validate, **reading_by_name(validate)), 0)
    if _is_native(plan):
        return _msgspec_decoder(plan.annotation)
    if plan.shape is Shape.UNION:
        return _union_decoder(plan, outer)
    if plan.shape is Shape.RECORD or (plan.fields and plan.cls is not tuple):
        return _fields_decoder(plan, outer)
    if plan.shape in (Shape.ARRAY, Shape.MAPPING):
        return _container_decoder(plan, outer)
    return _scalar_decoder(plan)


@functools.lru_cache(maxsize=4096)
def _uses_pydantic(plan: Plan) -> bool:
    """Returns whether pydantic reads a whole type."""
    if _is_native(plan) or (records.is_pydantic(plan.cls) and not _has_constraints(plan)):
        return False
    is_union_of_models = len(plan.members) > 1 and all(records.is_pydantic(member.cls) for member in plan.members)
    # The `Field` of a dataclass may have an alias.
    has_fields = plan.shape is Shape.RECORD and any(map(_has_field_info, plan.fields.values()))
    is_own = _has_constraints(plan) or records.instructs_pydantic(plan.cls)
    return (is_own or is_union_of_models or has_fields or _is_unknown(plan)) and _pydantic_accepts(plan)


@functools.lru_cache(maxsize=4096)
def needs_pydantic(plan: Plan) -> bool:
    """Returns whether pydantic may have to write a value of this type, because msgspec does not know how."""
    return any(map(_has_own_form, plan.reached(into_models=False))) and _pydantic_accepts(plan)


def _pydantic_accepts(plan: Plan) -> bool:
    try:
        adapter_of(plan)
    except TypeError:
        return False
    return True


def _has_own_form(plan: Plan) -> bool:
    return plan.has_serializer or _is_unknown(plan) or (_uses_pydantic(plan) and not msgspec_accepts(plan.annotation))


@functools.lru_cache(maxsize=4096)
def _is_native(plan: Plan) -> bool:
    """Returns whether msgspec decodes a whole type as it must be, given a hook for models and a few scalars."""
    for part in plan.reached(into_models=False):
        is_pydantic_dataclass = hasattr(part.cls, "__pydantic_validator__") and not records.is_pydantic(part.cls)
        if (is_pydantic_dataclass or _has_constraints(part)) and not plan.trusts:
            return False
        is_container = part.shape in (Shape.ARRAY, Shape.MAPPING) and not hasattr(part.cls, "_fields")
        if _is_unknown(part) or (is_container and _container_to_build(part) is not None):
            return False
        if dataclasses.is_dataclass(part.cls) and part.cls.__new__ is not object.__new__:
            return False  # msgspec would not initialize its built-in base class, which can crash the process.
        if isinstance(part.source, type) and part.source is not part.bare and part.shape is not Shape.ANY:
            return False  # A protocol
    return msgspec_accepts(plan.annotation)


def msgspec_accepts(annotation: Any) -> bool:
    """Returns whether msgspec can make a decoder for a type."""
    try:
        _msgspec_decoder(annotation)
    except TypeError, NameError, RecursionError:
        return False
    return True


def _has_constraints(plan: Plan) -> bool:
    return any(map(records.is_from_pydantic, plan.metadata))


def _has_field_info(plan: Plan) -> bool:
    return any(records.is_field_info(one) and one.validation_alias for one in plan.metadata)


def _own_constraints(plan: Plan) -> list[Any]:
    return [one for one in plan.metadata if isinstance(one, msgspec.Meta)]


def _is_unknown(plan: Plan) -> bool:
    return plan.shape is Shape.SCALAR and plan.cls is not object and not is_known_scalar(plan.cls)


def _container_to_build(plan: Plan) -> Any:
    """Returns the class of a container that msgspec cannot build, or None."""
    if plan.cls in _NATIVE_CONTAINERS or plan.cls.__module__ == "collections.abc":
        return None
    return plan.cls


# msgspec


class _Part(type):
    """Stands in a type for a part that msgspec passes to the decoder of `plan`. Every value is an instance."""

    plan: Plan

    def __instancecheck__(cls, instance: Any) -> bool:
        return True


def _for_msgspec(plan: Plan, outer: tuple[Plan, ...]) -> Any:
    """Returns the annotation of a part in a type that msgspec decodes."""
    if _is_native(plan):
        return plan.annotation
    if plan not in outer:
        decoder_of(plan, outer)  # It raises now if the part is not supported.
    return _Part("Part", (), {"plan": plan})


def _msgspec_decoder(annotation: Any) -> Decode:
    return msgspec.json.Decoder(annotation, dec_hook=_decode_part).decode


def _decode_part(wanted: Any, stored: Any) -> Any:
    plan = wanted.plan if isinstance(wanted, _Part) else plan_of(wanted)
    if plan.shape is Shape.SCALAR and not isinstance(wanted, _Part):
        return from_json(plan.cls, stored)
    try:
        return decoder_of(plan)(to_json(stored))
    except msgspec.DecodeError as error:
        raise _as_unfit(error) from None


def _scalar_decoder(plan: Plan) -> Decode:
    """Returns the decoder for a scalar that is not native. That of an unknown class refuses every value."""
    try:
        return _msgspec_decoder(plan.annotation)
    except TypeError:
        if issubclass(plan.cls, Enum):
            return functools.partial(_decode_choice, list(plan.cls))
        if typing.get_origin(plan.bare) is typing.Literal:
            return functools.partial(_decode_choice, typing.get_args(plan.bare))
        raise


def _decode_choice(choices: Sequence[Any], text: Any) -> Any:
    """Decodes a member of an enum or a literal whose values msgspec does not support. As a key, it is a string."""
    stored = _parse(text)
    forms = [to_json(choice).decode() for choice in choices]
    for texts in (map(_parse, forms), forms):
        for choice, form in zip(choices, texts, strict=True):
            if form == stored:
                return choice
    raise Unfit(f"Expected one of {', '.join(forms):.200}")


def _container_decoder(plan: Plan, outer: tuple[Plan, ...]) -> Decode:
    cls = _container_to_build(plan)
    arguments: list[Any] = [_for_msgspec(part, outer) for part in plan.parts]
    origin: Any = plan.cls
    if cls is not None:
        origin = list if plan.shape is Shape.ARRAY else dict
    elif origin is tuple and not plan.fields:
        arguments.append(...)
    annotation = origin[tuple(arguments)]
    if constraints := _own_constraints(plan):
        annotation = Annotated[annotation, *constraints]
    decode = _msgspec_decoder(annotation)
    if cls is None:
        return decode
    return lambda text: build_container(cls, decode(text))


def build_container(cls: Any, parts: Any) -> Any:
    """Returns a container of this class with the items of a list, or the entries of a dict."""
    if hasattr(cls, "_fields"):
        # The class may have gained a field with a default.
        return cls._make(parts) if len(parts) == len(cls._fields) else cls(*parts)
    if hasattr(cls, "__dataclass_fields__") and isinstance(parts, dict):
        return cls(**parts)
    if issubclass(cls, defaultdict):
        return cls(None, parts)
    return cls(parts)


def _fields_decoder(plan: Plan, outer: tuple[Plan, ...]) -> Decode:
    """Returns the decoder for a record, a TypedDict or a named tuple. A Struct with the same keys checks the fields."""
    cls = plan.cls
    options: dict[str, Any] = {"array_like": plan.shape is Shape.ARRAY}
    keys = list(plan.fields)
    if plan.is_typed_dict:
        required = cls.__required_keys__
    elif plan.shape is Shape.ARRAY:
        required = plan.fields.keys() - cls._field_defaults
    else:
        required = {name for name, field in records.fields(cls).items() if field.is_required}
    if issubclass(cls, msgspec.Struct):
        options = {name: getattr(cls.__struct_config__, name) for name in _STRUCT_OPTIONS}
        keys = list(cls.__struct_encode_fields__)
    specs: list[Any] = []
    for key, (name, field) in zip(keys, plan.fields.items(), strict=True):
        default = msgspec.NODEFAULT if name in required else msgspec.UNSET
        specs.append((f"f{len(specs)}", _for_msgspec(field, outer), msgspec.field(name=key, default=default)))
    check = _msgspec_decoder(msgspec.defstruct(cls.__name__, specs, kw_only=True, **options))
    check_rest = (
        None if plan.items.is_any else _msgspec_decoder(dict.__class_getitem__((str, _for_msgspec(plan.items, outer))))
    )

    def decode(text: Any) -> Any:
        checked = zip(plan.fields, msgspec.structs.astuple(check(text)), strict=True)
        values = {name: value for name, value in checked if value is not msgspec.UNSET}
        if plan.is_typed_dict:
            stored = _parse(text)
            if check_rest is not None:
                stored |= check_rest(to_json({key: stored[key] for key in stored.keys() - values}))
            return stored | values
        try:
            return records.call(cls, values) if plan.shape is Shape.RECORD else cls(**values)
        except (TypeError, ValueError) as error:
            raise Unfit(str(error)) from None

    return decode


def _union_decoder(plan: Plan, outer: tuple[Plan, ...]) -> Decode:
    options = [_for_msgspec(option, outer) for option in plan.options]
    with suppress(TypeError):
        return _msgspec_decoder(typing.Union[tuple(options)])  # noqa: UP007
    return functools.partial(_decode_union, [_msgspec_decoder(option) for option in options])


def _decode_union(decoders: Sequence[Decode], text: Any) -> Any:
    """Decodes a union whose members may have the same JSON type, such as `str | Path` or two dataclasses.

    If several members fit, the unconverted JSON value is preferred, and then the member with exactly the stored fields.
    """
    stored = _parse(text)
    fitting = []
    reasons = []
    for decode in decoders:
        try:
            value = decode(text)
        except msgspec.DecodeError as error:
            unfit = _as_unfit(error)
            reasons.append(f"${unfit.below}: {unfit}".removeprefix("$: "))
            continue
        if type(value) is type(stored) and value == stored:
            return value
        fitting.append(value)
    if not fitting:
        raise Unfit("; or ".join(dict.fromkeys(reasons)))
    if len(fitting) > 1:
        fitting = [value for value in fitting if _parse(to_json(value)) == stored] or fitting
    if any(value != fitting[0] for value in fitting[1:]):
        names = " and ".join(type(value).__name__ for value in fitting)
        raise Unfit(f"It fits {names} equally well, so declare only one or make their fields differ")
    return fitting[0]


# pydantic


def _with_pydantic(validate: Decode, skip: int, given: Any) -> Any:
    """Calls a validator of pydantic. The first `skip` parts of an error's location are not in the value."""
    try:
        return validate(given)
    except ValueError as error:
        if not hasattr(error, "errors"):
            raise
        first = error.errors()[0]
    if first["type"] == "json_invalid" and "recursion limit" in first["msg"]:
        raise PayloadError(f"The payload is nested over {_PYDANTIC_DEPTH_MAX} levels deep, the limit of pydantic.")
    steps = [f"[{step}]" if isinstance(step, int) else f".{step}" for step in first["loc"][skip:]]
    raise Unfit(first["msg"], below="".join(steps))
