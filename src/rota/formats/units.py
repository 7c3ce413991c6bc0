"""Parses durations, sizes and booleans as people write them in settings, configuration files and flags. Pure."""

import math
import re
from fractions import Fraction
from typing import Final

MINUTE_S: Final = 60
HOUR_S: Final = 3600
DAY_S: Final = 86_400
MIB: Final = 1024**2
TEXT_LENGTH_MAX: Final = 100
"""No valid duration or size is longer than this, and Python refuses to convert integers of thousands of digits."""

_SECONDS: Final = {
    name: seconds
    for seconds, names in (
        (Fraction(1, 1000), "ms msec msecs millisecond milliseconds"),
        (Fraction(1), "s sec secs second seconds"),
        (Fraction(MINUTE_S), "m min mins minute minutes"),
        (Fraction(3600), "h hr hrs hour hours"),
        (Fraction(DAY_S), "d day days"),
        (Fraction(7 * DAY_S), "w wk week weeks"),
        (Fraction(365 * DAY_S), "y yr year years"),
    )
    for name in names.split()
}
_BYTES: Final = {"b": 1, "byte": 1, "bytes": 1} | {
    prefix + suffix: base**power
    for power, prefix in enumerate("kmgtp", 1)
    for suffix, base in (("", 1000), ("b", 1000), ("i", 1024), ("ib", 1024))
}
_TRUE: Final = frozenset({"true", "t", "yes", "y", "on", "1"})
_FALSE: Final = frozenset({"false", "f", "no", "n", "off", "0"})

_NUMBER: Final = r"(?:[0-9]+(?:_[0-9]+)*(?:\.[0-9]*)?|\.[0-9]+)"
_QUANTITY: Final = re.compile(rf"({_NUMBER})\s*([a-z]+)")
_QUANTITIES: Final = re.compile(rf"(?:{_NUMBER}\s*[a-z]+\s*)+")
_ISO_DURATION: Final = re.compile(
    rf"p(?:{_NUMBER}w)?(?:{_NUMBER}d)?(?:t(?:{_NUMBER}h)?(?:{_NUMBER}m)?(?:{_NUMBER}s)?)?"
)


def parse_duration(text: str, *, unit_s: float = 1) -> float:
    """Parses `30s`, `500ms`, `1h30m`, `2 hours`, `7d`, ISO 8601 such as `PT5M`, or a plain number.

    Args:
        text: The duration, in any letter case.
        unit_s: The unit of the result and of a plain number, in seconds: `DAY_S` for a setting in days.

    Raises:
        ValueError: The text is not a duration. The caller checks the range; a plain number may be negative.
    """
    if (number := _plain_number(text)) is not None:
        return number
    if unit_s >= DAY_S and re.fullmatch(rf"{_NUMBER}\s*M", text.strip()):
        raise ValueError("M could mean months or minutes; use a duration such as 90d or 30min")
    lowered = text.strip().lower()
    if _ISO_DURATION.fullmatch(lowered):
        lowered = lowered[1:].replace("t", "")
    parts = _QUANTITY.findall(lowered) if len(lowered) <= TEXT_LENGTH_MAX and _QUANTITIES.fullmatch(lowered) else []
    if not parts or any(unit not in _SECONDS for _, unit in parts):
        raise ValueError("use a duration such as 30s, 5m, 1h30m or 7d")
    return float(sum(Fraction(amount) * _SECONDS[unit] for amount, unit in parts) / Fraction(unit_s))


def parse_size(text: str, *, unit_bytes: int = 1) -> int:
    """Parses `512Mi`, `1.5 GiB`, `2GB` or a plain whole number.

    As in Kubernetes, `Ki`, `Mi`, `Gi` and `Ti` are powers of 1,024, and `k`, `M`, `G` and `T` are powers of 1,000.
    A `B` may follow either.

    Args:
        text: The size, in any letter case.
        unit_bytes: The unit of the result, which is rounded up, and of a plain number: `MIB` for a setting in MiB.

    Raises:
        ValueError: The text is not a size. The caller checks the range; a plain number may be negative.
    """
    lowered = text.strip().lower()
    if len(lowered) <= TEXT_LENGTH_MAX:
        if re.fullmatch(r"[+-]?[0-9]+(?:_[0-9]+)*", lowered):
            return int(lowered)
        if (found := _QUANTITY.fullmatch(lowered)) and found[2] in _BYTES:
            return math.ceil(Fraction(found[1]) * _BYTES[found[2]] / unit_bytes)
    raise ValueError("use a size such as 512Mi or 2GB")


def parse_boolean(text: str) -> bool:
    """Parses true, yes, on, 1 and their opposites, in any letter case. Raises `ValueError` for anything else."""
    word = text.strip().lower()
    if word not in _TRUE and word not in _FALSE:
        raise ValueError("use true or false")
    return word in _TRUE


def _plain_number(text: str) -> float | None:
    try:
        number = float(text)
    except ValueError:
        return None
    return number if math.isfinite(number) else None
