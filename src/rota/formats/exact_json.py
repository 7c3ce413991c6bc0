"""Reads JSON from other programs without losing anything silently.

A usual decoder keeps the last of two equal keys, and rounds `9.007199254740993e15` to the integer below it. Either can
turn one id or idempotency key into another.
"""

import json
import math
import sys
from collections import Counter
from decimal import Decimal, InvalidOperation
from typing import Any, Final

EXACT_BELOW: Final = 2**53
"""From here on, several integers share one floating-point number."""
SHOWN_CHARS_MAX: Final = 40


def decode(text: bytes) -> Any:
    """Decodes UTF-8 JSON. A number with a fraction or an exponent becomes a `Decimal`.

    Raises:
        ValueError: The text is not JSON, repeats a key, or has a whole or tiny number that a `float` would change.
        RecursionError: It is nested too deeply.
    """
    return json.loads(text.decode(), object_pairs_hook=_object, parse_float=number_of, parse_constant=_constant)


def check_keys(text: bytes) -> None:
    """Raises `ValueError` if an object in this JSON text repeats a key."""
    json.loads(text.decode(), object_pairs_hook=_object, parse_float=str, parse_int=str)


def whole(number: Decimal) -> int | None:
    """Returns the integer that a number such as `5.0` stands for, or None if it may have been rounded or is none."""
    return int(number) if number.copy_abs() < EXACT_BELOW and number == number.to_integral_value() else None


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) < len(pairs):
        [(key, _)] = Counter(key for key, _ in pairs).most_common(1)
        raise ValueError(f"the key {key[:SHOWN_CHARS_MAX]!r} appears more than once in an object")
    return members


def number_of(text: str) -> Decimal:
    """Decodes one number with a fraction or an exponent. Raises `ValueError` as `decode` does."""
    shown = text[:SHOWN_CHARS_MAX]
    try:
        number = Decimal(text)
    except InvalidOperation:
        raise ValueError(f"the number {shown} is out of range") from None
    if len(text) <= sys.float_info.dig and abs(number.adjusted()) < sys.float_info.max_10_exp:
        # A float keeps this many digits, and the conversions below are slow for large exponents.
        return number
    rounded = float(text)
    if math.isinf(rounded):
        raise ValueError(f"the number {shown} is out of range")
    if number and not rounded:
        raise ValueError(f"the number {shown} would be rounded to 0; write it as a string")
    # Encoders write a float either in its shortest form or with all its digits.
    if number.copy_abs() >= EXACT_BELOW and Decimal(repr(rounded)) != number != Decimal.from_float(rounded):
        raise ValueError(f"the number {shown} would be rounded; write an integer without a fraction or an exponent")
    return number


def _constant(name: str) -> None:
    raise ValueError(f"{name} is not a JSON number")
