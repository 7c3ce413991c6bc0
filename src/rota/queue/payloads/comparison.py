"""When a value in a filter equals a stored value, whatever their spelling.

Each side has a set of keys, one for each way to read it. The values are equal if they share a key. A default's keys are
stored as digests, so a filter can be compared with a default that may be a secret.
"""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final, Literal

import msgspec

type Declared = Literal["text", "decimal"] | None
"""What a declared type says about a stored string: it is only text, it is a number, or it may be either."""
type Form = Literal["boolean", "number", "duration", "datetime", "date", "UUID"]
"""A declared type that only some values of a filter can equal."""
type Source = Literal["typed", "quoted", "number", "text"]
"""Whether a person has typed a value, with or without quotes, or a program has passed a number or a string."""

PLACES_MAX: Final = 30
"""A string with more decimal places is only text, so that an index can look up every spelling of a number."""

EXAMPLES: Final[Mapping[Form, str]] = {
    "boolean": "true or false",
    "number": "7 or 9.9",
    "duration": "PT1H or PT90S, or pass a timedelta",
    "datetime": "2027-01-31T09:00Z",
    "date": "2027-01-31",
    "UUID": "0192f3a4-5b6c-7d8e-9f01-23456789abcd",
}

parse_json: Final = json.JSONDecoder(parse_float=Decimal, parse_int=Decimal).decode
"""Parses JSON with every digit of its numbers."""

_NUMBER: Final = re.compile(r"-?(?:0|[1-9][0-9]{0,99})(?:\.[0-9]{1,99})?(?:[eE][-+]?[0-9]{1,3})?")
_UUID: Final = re.compile(r"[0-9a-f]{8}(-?)[0-9a-f]{4}\1[0-9a-f]{4}\1[0-9a-f]{4}\1[0-9a-f]{12}", re.IGNORECASE)
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_MOMENT: Final = re.compile(rf"{_DATE.pattern}[T ][0-9]{{2}}:[0-9]{{2}}\S*")
_CLOCK: Final = re.compile(r"[0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:\.[0-9]+)?)?")
_DURATION: Final = re.compile(r"-?P[0-9T][0-9.DTHMS]+")
_WORDS: Final = ("true", "false", "null")
_ZONED: Final = "a time with a zone"
_NAIVE: Final = "a time without a zone"
_EPOCH: Final = datetime.fromisoformat("1970-01-01T00:00Z")


@dataclass(frozen=True, slots=True)
class Value:
    """The value of a condition.

    Attributes:
        text: The value as text.
        keys: A stored value with one of these keys is equal.
        doubts: Otherwise, one with one of these keys cannot be compared, for the reason that goes with it.
        as_json: The number, boolean or null that it equals, as JSON.
        pattern: A regular expression for PostgreSQL, in any case, that finds every other string with such a key.
    """

    text: str
    keys: frozenset[str]
    doubts: frozendict[str, str]
    as_json: str | None
    pattern: str | None

    def has_form(self, form: Form) -> bool:
        """Returns whether it can equal a value of this type, or has a doubt that says more about one."""
        sorts = {key.partition(":")[0] for key in self.keys}
        match form:
            case "boolean":
                return self.as_json in ("true", "false")
            case "number":
                return "decimal" in sorts or self.text.lstrip("-").lower() in ("nan", "inf", "infinity")
            case "datetime":
                return _DATE.match(self.text) is not None
            case "date":
                with suppress(ValueError):
                    return date.fromisoformat(self.text).isoformat() == self.text
                return False
            case _:
                return form.lower() in sorts

    def spellings(self) -> list[str] | None:
        """Returns the JSON of all stored values with one of its keys or doubts, or None if there are too many."""
        strings = {self.text}
        for key in (*self.keys, *self.doubts):
            form, _, rest = key.partition(":")
            if form == "uuid":
                hyphenated = "-".join((rest[:8], rest[8:12], rest[12:16], rest[16:20], rest[20:]))
                strings |= {rest, rest.upper(), hyphenated, hyphenated.upper()}
            elif form == "digits" and rest != "0":
                strings |= _spellings_of(Decimal(rest))
            elif form not in ("text", "json", "number", "decimal", "numeral"):
                return None
        found = [json.dumps(string, ensure_ascii=False) for string in sorted(strings)]
        return found if self.as_json is None else [*found, self.as_json]


def value_of(text: str, source: Source) -> Value:
    """Returns the value of a condition for its text."""
    keys, doubts = {f"text:{text}"}, {}
    as_json = pattern = None
    bare = text.removeprefix("urn:uuid:").strip("{}")
    if _UUID.fullmatch(bare):
        keys.add(_uuid_key(bare))
        pattern = bare[-12:]
    if _is_number(text) or (source in ("typed", "number") and _NUMBER.fullmatch(text)):
        number = _normal(Decimal(text))
        keys.add(f"decimal:{number}")
        if source != "quoted":
            keys.add(f"number:{number}")
            as_json = text
        if source == "number":
            keys |= {f"digits:{number}", f"numeral:{number}"}
        if source == "typed":
            doubts[f"digits:{number}"] = f'a string that may or may not be the number {text}. For text, write "{text}"'
        whole_part = format(Decimal(text).copy_abs(), "f").partition(".")[0]
        pattern = "." if pattern else rf"^-?{whole_part}(\.|$)|E[-+]"
    elif source == "typed" and text.lower() in _WORDS:
        as_json = text.lower()
        keys.add(f"json:{as_json}")
    elif source == "typed" and text.startswith(("{", "[")):
        with suppress(ValueError, RecursionError, ArithmeticError):
            keys |= keys_of(parse_json(text), None)
    elif _DATE.match(text):
        moment = _moment(text)
        if moment is not None:
            keys.add(_moment_key(moment))
        if source != "quoted":
            forms = {_ZONED: "2027-01-31T09:00Z", _NAIVE: "2027-01-31T09:00"}
            doubts = {form: f"{form}. Write it like {like}" for form, like in forms.items() if form != _form_of(moment)}
        pattern = f"^{_DATE.pattern}"
    elif span := _span_key(text):
        keys.add(span)
        pattern = "^(-?P|[0-9]{2}:)"
    return Value(text, frozenset(keys), frozendict(doubts), as_json, pattern)


def keys_of(stored: Any, declared: Declared) -> set[str]:
    """Returns the keys of a value from `parse_json`."""
    if isinstance(stored, Decimal):
        return {f"number:{_normal(stored)}"}
    if isinstance(stored, str):
        return _keys_of_string(stored, declared)
    if not isinstance(stored, dict | list):
        return {f"json:{json.dumps(stored)}"}
    # Celery wraps a Decimal, a date or a UUID in an object.
    match stored:
        case {"__type__": "uuid", "__value__": {"hex": str(text)}}:
            return keys_of(text, None)
        case {"__type__": "decimal", "__value__": text}:
            return keys_of(text, "decimal")
        case {"__type__": _, "__value__": inner}:
            return keys_of(inner, None)
    return {"whole:" + json.dumps(stored, sort_keys=True, default=lambda number: {"": _normal(number)})}


def _keys_of_string(text: str, declared: Declared) -> set[str]:
    keys = {f"text:{text}"}
    if _UUID.fullmatch(text) and text in (text.lower(), text.upper()):
        keys.add(_uuid_key(text))
    if _is_number(text):
        form = {"text": "numeral", "decimal": "decimal", None: "digits"}[declared]
        keys.add(f"{form}:{_normal(Decimal(text))}")
    elif (moment := _moment(text)) is not None:
        keys.add(_moment_key(moment))
        if declared != "text":
            keys.add(_form_of(moment))
    elif declared != "text" and (span := _span_key(text)):
        keys.add(span)
    return keys


def _is_number(text: str) -> bool:
    """Returns whether a `Decimal` is written this way. A code such as 007 or 12e345 is not."""
    if not _NUMBER.fullmatch(text):
        return False
    number = Decimal(text)
    return int(number.as_tuple().exponent) >= -PLACES_MAX and text in (str(number), format(number, "f"))


def _normal(number: Decimal) -> str:
    """Like `Decimal.normalize`, which would round."""
    sign, digits, exponent = number.as_tuple()
    significant = "".join(map(str, digits)).rstrip("0")
    if not significant:
        return "0"
    return f"{'-' * sign}{significant}E{int(exponent) + len(digits) - len(significant)}"


def _spellings_of(number: Decimal) -> set[str]:
    sign, digits, exponent = number.as_tuple()
    paddings = range(int(exponent) + PLACES_MAX + 1)
    padded = [Decimal((sign, digits + (0,) * zeros, int(exponent) - zeros)) for zeros in paddings]
    return {text for one in padded for text in (str(one), format(one, "f"))}


def _uuid_key(text: str) -> str:
    return f"uuid:{text.replace('-', '').lower()}"


def _moment(text: str) -> datetime | None:
    with suppress(ValueError):
        if _MOMENT.fullmatch(text):
            return datetime.fromisoformat(text)
    return None


def _form_of(moment: datetime | None) -> str:
    if moment is None:
        return ""
    return _NAIVE if moment.tzinfo is None else _ZONED


def _moment_key(moment: datetime) -> str:
    return f"local:{moment.isoformat()}" if moment.tzinfo is None else f"instant:{moment - _EPOCH}"


def _span_key(text: str) -> str | None:
    """Returns the key of a duration, or of a time of day."""
    with suppress(ValueError, msgspec.ValidationError):
        if _DURATION.fullmatch(text):
            return f"duration:{msgspec.convert(text, timedelta)}"
        if _CLOCK.fullmatch(text):
            return f"clock:{time.fromisoformat(text)}"
    return None
