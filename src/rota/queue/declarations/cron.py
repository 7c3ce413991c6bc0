"""Normalises common spellings of a cron expression to the syntax of the cronsim library.

An expression that cronsim already accepts is left unchanged, so that the stored schedule of a pass stays the same.
"""

import re
from collections.abc import Sequence
from typing import Final

NICKNAMES: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}

_DAYS: Final = ("sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday")
_MONTHS: Final = (
    "january", "february", "march", "april", "may", "june",
    "july", "august", "september", "october", "november", "december",
)  # fmt: skip
# The values and the names of second, minute, hour, day, month and weekday.
_FIELDS: Final[Sequence[tuple[range, Sequence[str]]]] = (
    (range(60), ()),
    (range(60), ()),
    (range(24), ()),
    (range(1, 32), ()),
    (range(1, 13), _MONTHS),
    (range(7), _DAYS),
)
_RANGE: Final = re.compile(r"(\w{1,3})-(\w{1,3})(?:/([1-9]\d?))?", re.ASCII)


def normalize(line: str) -> str:
    """Expands nicknames, long names, `?` and ranges that wrap around, such as `sat-sun`.

    Raises:
        ValueError: The expression uses an unsupported feature. The message says what to write instead.
    """
    fields = re.sub(r" ?, ?", ",", " ".join(line.split())).split()
    first = fields[0].lower() if fields else ""
    if first == "@every":
        raise ValueError("use @app.every for an interval, or every_s in a stored schedule")
    if first.startswith("@"):
        if first not in NICKNAMES or len(fields) > 1:
            raise ValueError(f"the nicknames are {', '.join(NICKNAMES)}")
        return NICKNAMES[first]
    if first.startswith(("tz=", "cron_tz=")):
        raise ValueError("give the time zone as tz=…")
    if len(fields) not in (5, 6):
        return " ".join(fields)
    if len(fields) == 6 and fields[3] == "?" and re.search(r"(?<![#/])\d", fields[5]):
        raise ValueError("write the weekday as a name, because Quartz counts Sunday as 1 and cron as 0")
    for position in (-3, -1):
        if fields[position] == "?":
            fields[position] = "*"
    return " ".join(_field(text, *field) for text, field in zip(fields, _FIELDS[-len(fields) :], strict=True))


def _field(text: str, values: range, names: Sequence[str]) -> str:
    def abbreviated(word: re.Match[str]) -> str:
        return word[0][:3] if any(name.startswith(word[0].lower()) for name in names) else word[0]

    terms = re.sub("[A-Za-z]{4,}", abbreviated, text).split(",")
    return ",".join(_unwrapped(term, values, names) for term in terms)


def _unwrapped(term: str, values: range, names: Sequence[str]) -> str:
    """Expands a range that wraps around into a list of values. Returns any other term unchanged."""
    match = _RANGE.fullmatch(term)
    if match is None:
        return term
    numbers = {name[:3]: value for name, value in zip(names, values, strict=False)}
    start, end = (int(word) if word.isdigit() else numbers.get(word.lower()) for word in match.group(1, 2))
    # Sunday is also 7.
    highest = 7 if names is _DAYS else values[-1]
    if start is None or end is None or not values[0] <= end < start <= highest:
        return term
    wrapped = [*range(start, values.stop), *range(values.start, end + 1)]
    return ",".join(map(str, wrapped[:: int(match[3] or 1)]))
