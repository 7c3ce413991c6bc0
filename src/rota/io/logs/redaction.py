"""Removes secrets from values before they are logged, and bounds their size."""

import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from rota.formats.redaction import CHARS_MAX, redact, redact_whole

__all__ = ["CHARS_MAX", "redact", "redact_whole", "redacted"]

PARTS_MAX: Final = 1000
"""The most elements logged of one value, including nested ones."""
DEPTH_MAX: Final = 20
NUMBER_MAX: Final = 1 << 64
"""Larger numbers are logged as text, because Python refuses to print huge integers and JSON has no infinity."""


def redacted(value: Any) -> Any:
    """Returns a copy of a value that is safe to log. Numbers are kept, containers are redacted element by element, and
    everything else becomes redacted text.

    Long texts lose their middle and large containers their end. A value that cannot be converted is replaced by a note,
    because logging must never make a job or a worker fail.
    """
    return _redacted(value, _Budget(), depth=0)


@dataclass(slots=True)
class _Budget:
    """How much more of one value may be logged."""

    parts: int = PARTS_MAX
    chars: int = CHARS_MAX


def _redacted(value: Any, budget: _Budget, *, depth: int) -> Any:
    budget.parts -= 1
    if depth > DEPTH_MAX or budget.parts < 0 or budget.chars < 0:
        return "…"
    try:
        match value:
            case None | bool():
                return value
            case int() | float() if abs(value) < NUMBER_MAX:
                return value
            case Mapping():
                some = itertools.islice(value.items(), budget.parts + 1)
                return {redact_whole(str(key)): _redacted(part, budget, depth=depth + 1) for key, part in some}
            case list() | tuple():
                return [_redacted(part, budget, depth=depth + 1) for part in value[: budget.parts + 1]]
            case _:
                text = redact_whole(str(value))
                budget.chars -= len(text)
                return text
    except Exception as error:
        return f"<{type(value).__name__} that cannot be shown: {type(error).__name__}>"
