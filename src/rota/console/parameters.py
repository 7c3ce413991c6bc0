"""Converts a query string, a form or a JSON body to the typed parameters of an operation or a page.

Every error is a `Problem` that names the field.
"""

import functools
import math
import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Annotated, Any, ClassVar, Final
from urllib.parse import parse_qsl

import msgspec
from msgspec import Meta, Raw, Struct, inspect

from rota.console import csrf
from rota.console.problems import Problem, invalid
from rota.formats import exact_json, viewer_time
from rota.formats.typed_names import BLANK, is_blank
from rota.formats.units import parse_boolean, parse_duration

FIELDS_MAX: Final = 2000
"""The most fields in a query string or form. A page of selected rows needs one field per row."""
YEARS: Final = range(2, 9999)
"""The years of a time. Converting a time in the first or last year to another time zone could overflow."""

Name = Annotated[str, Meta(min_length=1, max_length=200)]
"""A name or a search term, without the spaces around it."""
ExactName = Annotated[str, Meta(min_length=1, max_length=200, extra={"verbatim": True, "not_blank": True})]
"""A tenant or a kind. Without its spaces, it would name another one. One that only looks empty is refused."""
Seconds = Annotated[float, Meta(ge=0, le=3_155_760_000, extra={"duration": True})]
"""A duration of up to a hundred years. Forms and query strings also accept a unit, as in `5m`."""
Verbatim = Annotated[str, Meta(max_length=1024, extra={"verbatim": True})]
"""A text whose surrounding spaces count, such as a password."""
Clearable = Annotated[str, Meta(max_length=4000, extra={"keep_empty": True})]
"""A text that a form can set to empty. Any other empty field counts as absent."""

_EMPTY: Final = "it is empty. Give a value, or leave the field out"
_NUL_ESCAPE: Final = re.compile(rb"(?<!\\)(?:\\\\)*\\u0000")
_SEQUENCES: Final = (inspect.ListType, inspect.VarTupleType, inspect.SetType, inspect.FrozenSetType)
_JSON_TYPES: Final = (inspect.RawType, inspect.AnyType, inspect.DictType, inspect.StructType)
_EXPECTED: Final[Mapping[type, str]] = {
    inspect.IntType: "a whole number",
    inspect.FloatType: "a number",
    inspect.UUIDType: "an ID such as 0192f0c1-7b5e-7c3a-9d41-3f6a2b8c5e70",
    inspect.DateTimeType: "a time such as 2026-01-31T14:00:00Z",
}


class Params(Struct, frozen=True, kw_only=True):
    """The base class of parameters. `__post_init__` may raise a `Problem`.

    A `list` field collects a repeated form field. A `msgspec.Raw` field is JSON that is kept as it was written; give
    it a `default_factory`, because a default could not be written to the OpenAPI document.

    Attributes:
        selects: Whether the fields select what an action changes. Ignoring one would select more, so a field that is
            empty, null, unknown or repeated is refused.
        form_may_omit: With `selects`, the inputs that a form sends although the user has left them empty.
    """

    selects: ClassVar[bool] = False
    form_may_omit: ClassVar[tuple[str, ...]] = ()


def split_fields(data: bytes) -> list[tuple[str, str]]:
    """Splits a query string or a URL-encoded form into names and values."""
    try:
        return parse_qsl(data.decode(), keep_blank_values=True, errors="strict", max_num_fields=FIELDS_MAX)
    except UnicodeError:
        raise Problem(400, "The parameters are not valid UTF-8.") from None
    except ValueError:
        raise Problem(400, f"The request has more than {FIELDS_MAX} parameters.") from None


def from_text[P: Params](params: type[P], fields: Iterable[tuple[str, str]], *, strict: bool = False) -> P:
    """Converts the fields of a query string or form. An empty field counts as absent, unless `params.selects`.

    Args:
        params: The type of the result.
        fields: The names and values. If a field that takes one value is repeated, the last one counts.
        strict: Refuses unknown fields.
    """
    return _build(params, _text_values(params, fields, strict=strict))


def from_json[P: Params](params: type[P], body: bytes, *, path: Mapping[str, str]) -> P:
    """Converts a JSON object, together with the parameters from the URL's path. An empty body counts as `{}`.

    Unknown fields are refused, because ignoring a misspelled filter would widen a bulk action.
    """
    body = body.removeprefix(b"\xef\xbb\xbf").strip() or b"{}"
    try:
        members = msgspec.json.decode(body, type=dict[str, Raw])
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise invalid("body", f"expected a JSON object ({_reason(error)})") from None
    known = {name: field for name, field in _fields(params).items() if name not in path}
    _refuse_unknown(members, known)
    values = {name: _decode(known[name], bytes(raw)) for name, raw in members.items()}
    for name, value in values.items():
        if params.selects and value in (None, "", ()):
            raise invalid(name, _EMPTY)
    try:
        exact_json.check_keys(body)
    except (ValueError, RecursionError) as error:
        raise invalid("body", _reason(error)) from None
    return _build(params, values | _text_values(params, path.items(), strict=True))


@functools.cache
def _fields(params: type[Params]) -> dict[str, msgspec.structs.FieldInfo]:
    return {field.encode_name: field for field in msgspec.structs.fields(params)}


@functools.cache
def _shape(annotation: Any) -> tuple[inspect.Type, Mapping[str, Any], bool]:
    """Returns the type of a field's single values, their `Meta.extra`, and whether the field takes several."""
    info: Any = inspect.type_info(annotation)
    extra: Mapping[str, Any] = {}
    many = False
    while True:
        if isinstance(info, inspect.Metadata):
            info, extra = info.type, info.extra or extra
        elif isinstance(info, inspect.UnionType):
            info = next(member for member in info.types if not isinstance(member, inspect.NoneType))
        elif isinstance(info, _SEQUENCES):
            info, many = info.item_type, True
        else:
            return info, extra, many


def _text_values(params: type[Params], fields: Iterable[tuple[str, str]], *, strict: bool) -> dict[str, Any]:
    known = _fields(params)
    texts: dict[str, list[str]] = {}
    for name, text in fields:
        texts.setdefault(name, []).append(text)
    if strict or params.selects:
        checked = {name: given for name, given in texts.items() if strict or name not in (csrf.FIELD, "next")}
        _refuse_unknown(checked, known)
        for name, given in checked.items() if params.selects else ():
            if _given(known[name], given) != given and name not in params.form_may_omit:
                raise invalid(name, _EMPTY)
            if len(set(given)) > 1 and not _shape(known[name].type)[2]:
                raise invalid(name, "give it only once")
    return {
        name: _convert(known[name], given)
        for name in texts
        if name in known and (given := _given(known[name], texts[name]))
    }


def _given(field: msgspec.structs.FieldInfo, texts: list[str]) -> list[str]:
    extra = _shape(field.type)[1]
    if extra.get("keep_empty"):
        return texts
    if extra.get("not_blank"):
        return [text for text in texts if text]
    return [text for text in texts if text.strip()]


def _convert(field: msgspec.structs.FieldInfo, texts: Sequence[str]) -> Any:
    info, extra, many = _shape(field.type)
    if isinstance(info, _JSON_TYPES):
        return _decode(field, texts[-1].strip().removeprefix("\ufeff").encode())
    try:
        values = [_scalar(text, info, extra) for text in (texts if many else texts[-1:])]
        return _checked(field, msgspec.convert(values if many else values[0], field.type, strict=False))
    except ValueError as error:
        raise invalid(field.encode_name, _reason(error, info)) from None


def _scalar(text: str, info: inspect.Type, extra: Mapping[str, Any]) -> Any:
    if "\0" in text:
        raise ValueError("it contains a NUL character")
    if extra.get("not_blank") and is_blank(text):
        raise ValueError(BLANK)
    if extra.get("verbatim"):
        return text
    text = text.strip()
    if extra.get("duration"):
        return parse_duration(text)
    if isinstance(info, inspect.BoolType):
        return parse_boolean(text)
    if isinstance(info, inspect.IntType) and re.fullmatch("[0-9-]+[.eE][0-9eE+-]+", text):
        number = exact_json.whole(exact_json.decode(text.encode()))
        if number is None:  # msgspec would round it
            raise ValueError("it is not exactly an integer")
        return number
    if isinstance(info, inspect.DateTimeType):
        # In a query string, an unescaped plus before the UTC offset arrives as a space.
        return datetime.fromisoformat(
            re.sub(r"(?<=:\d\d) (?=\d\d:?\d\d$)|(?<=\d{3}) (?=\d\d:?\d\d$)", "+", text.upper())
        )
    return next((choice for choice in _choices(info) if str(choice).lower() == text.lower()), text)


def _decode(field: msgspec.structs.FieldInfo, text: bytes) -> Any:
    if _NUL_ESCAPE.search(text):
        raise invalid(field.encode_name, "it contains a NUL character")
    info, extra, many = _shape(field.type)
    try:
        text.decode()
        value = msgspec.json.decode(text, type=field.type)
        if value and extra.get("not_blank") and any(map(is_blank, value if many else [value])):
            raise ValueError(BLANK)
        if value and isinstance(info, inspect.StrType) and not extra.get("verbatim"):
            value = msgspec.convert([one.strip() for one in value] if many else value.strip(), field.type)
        return _checked(field, value)
    except (ValueError, RecursionError) as error:
        raise invalid(field.encode_name, _reason(error, info)) from None


def _checked(field: msgspec.structs.FieldInfo, value: Any) -> Any:
    """Refuses values that PostgreSQL or JSON cannot hold."""
    if isinstance(value, datetime):
        if value.year not in YEARS:
            raise invalid(field.encode_name, f"use a year from {YEARS[0]} to {YEARS[-1]}")
        return viewer_time.as_utc(value)
    if isinstance(value, float) and not math.isfinite(value):
        raise invalid(field.encode_name, "expected a finite number")
    return value


def _choices(info: inspect.Type | None) -> list[Any]:
    if isinstance(info, inspect.EnumType):
        return [member.value for member in info.cls]
    return list(info.values) if isinstance(info, inspect.LiteralType) else []


def _reason(error: Exception, info: inspect.Type | None = None) -> str:
    """Rewrites the message of a failed conversion for a person."""
    text = str(error)
    if isinstance(error, RecursionError):
        return "it is nested too deeply"
    if text.startswith("Invalid enum") and (choices := _choices(info)):
        return f"use one of {', '.join(map(str, choices))}"
    if bound := re.match(r"Expected `(\w+)` (of length )?([<>])= (\S+)", text):
        type_name, of_length, comparison, limit = bound.groups()
        advice = f"use at {'most' if comparison == '<' else 'least'} {limit.removesuffix('.0')}"
        if not of_length:
            return advice
        return f"{advice} characters" if type_name == "str" else f"{advice} items"
    if type(info) in _EXPECTED and not text.startswith("use "):
        return f"expected {_EXPECTED[type(info)]}"
    return re.sub(r"^[A-Z](?=[a-z])", lambda first: first[0].lower(), text.replace("`", ""))[:200]


def _refuse_unknown(names: Iterable[str], known: Mapping[str, Any]) -> None:
    for name in names:
        if name not in known:
            advice = f"Use {', '.join(known)}." if known else "This operation takes none."
            raise Problem(400, f"Unknown field {name[:100]!r}. {advice}", field=name[:100])


def _build[P: Params](params: type[P], values: Mapping[str, Any]) -> P:
    fields = _fields(params)
    for name, field in fields.items():
        if field.required and name not in values:
            raise Problem(400, f"The field {name} is required.", field=name)
    return params(**{fields[name].name: value for name, value in values.items()})
