"""Predicts how PostgreSQL stores the numbers in JSON text. jsonb has no exponents, so `1e308` takes 309 bytes."""

import re
from collections import Counter
from decimal import Decimal
from typing import Final

_DIGITS_MAX: Final = 16_383
"""The most digits that PostgreSQL stores after the decimal point."""
_STRING: Final = r'"(?:[^"\\]++|\\.)*+"'
_CHANGING: Final = re.compile(rf"{_STRING}|([\d.]++[eE][+-]?\d++|[\d.]{{{_DIGITS_MAX},}}+)|[\d.]++")
"""Captures the numbers with an exponent or very many digits. Strings and other numbers match only to be skipped."""
_LARGE: Final = re.compile(rf"{_STRING}|[\d.]++(?:e-\d+|(?P<exponent>e\+?\d+))?")
"""Matches strings and numbers, and captures a positive exponent."""

may_have_exponent: Final = re.compile(r"e[+-]?\d++(?:[,\]}]|$)").search
"""A quick test for text that msgspec has written."""
_may_be_large: Final = re.compile(r"e\+?\d++(?:[,\]}]|$)").search


def growth(text: str, *, as_text: bool) -> int:
    """Returns the bytes that JSON text gains when it is stored. A text column keeps negative exponents.

    Raises:
        ArithmeticError: A number has too many digits.
    """
    added = 0
    for token, count in Counter(_CHANGING.findall(text)).items():
        if not token:
            continue
        if as_text and "-" in token:
            continue
        _, digits, exponent = Decimal(token).as_tuple()
        if not isinstance(exponent, int) or abs(exponent) > _DIGITS_MAX:
            raise OverflowError
        before_point = max(1, len(digits) + exponent)
        after_point = max(1, -exponent)
        added += count * (before_point + len(".") + after_point - len(token))
    return added


def write_out_large(text: str) -> str:
    """Writes large floats without exponents. jsonb would turn 1e23 into an integer, which differs from that float."""
    if not _may_be_large(text):
        return text
    return _LARGE.sub(_without_exponent, text)


def _without_exponent(token: re.Match[str]) -> str:
    if not token["exponent"]:
        return token[0]
    digits = f"{Decimal(token[0]):f}"
    if "." not in digits:
        digits += ".0"
    return digits
