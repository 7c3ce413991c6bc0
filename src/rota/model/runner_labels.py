"""The labels that a runner has, and that a session requires or prefers. A label is `NAME=VALUE` or just `NAME`."""

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, Final

from msgspec import Meta

LABELS_MAX: Final = 32
"""The most labels in one list. Every claim compares them."""
_PATTERN: Final = r"^[A-Za-z0-9_./:+-]{1,63}(=[A-Za-z0-9_./:+-]{1,63})?$(?!\n)"

Labels = Annotated[tuple[Annotated[str, Meta(pattern=_PATTERN)], ...], Meta(max_length=LABELS_MAX)]
GivenLabels = Mapping[str, str] | Iterable[str] | None


def parse_labels(given: object) -> tuple[str, ...]:
    """Returns the sorted labels of a dict, a list or a comma-separated text. Raises `ValueError` if one is invalid."""
    if given is None:
        return ()
    if isinstance(given, str):
        given = [re.sub(r" *= *", "=", part.strip()) for part in given.split(",") if part.strip()]
    elif isinstance(given, Mapping):
        given = [f"{name}={value}" if isinstance(value, str) else {name: value} for name, value in given.items()]
    labels: list[Any] = list(given) if isinstance(given, Iterable) else [given]
    for label in labels:
        if not isinstance(label, str) or not re.match(_PATTERN, label):
            raise ValueError(
                f"{label!r:.140} is not a label: use NAME=VALUE or NAME, each a string of 1 to 63 letters, digits or "
                "characters from _./:+-"
            )
    if len(set(labels)) > LABELS_MAX:
        raise ValueError(f"use at most {LABELS_MAX} labels")
    return tuple(sorted(set(labels)))
