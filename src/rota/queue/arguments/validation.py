"""Checks for options, numbers and ids that an application passes in."""

import re
from datetime import UTC, datetime
from typing import Any, Final
from uuid import UUID

from rota.errors import EnqueueError
from rota.formats.durations import to_seconds
from rota.model.stored_options import CHECKS, Check
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.scalars import to_builtin

DELAY_S_MAX: Final = 3_155_760_000
"""The longest delay: 100 years, as in the SQL function `rota.enqueue`."""
FIRST: Final = datetime(2, 1, 1, tzinfo=UTC)
LAST: Final = datetime(9998, 12, 31, tzinfo=UTC)
"""The range of `run_after`. It keeps the time within Python's years 1 to 9999 in every time zone."""
PRIORITY_MIN: Final = -(2**31)
PRIORITY_MAX: Final = int(CHECKS["priority"].highest)
"""Priorities range from `-PRIORITY_MAX` to `PRIORITY_MAX`."""


def is_number(value: Any, lowest: float, highest: float, *, whole: bool = False) -> bool:
    """Returns whether this is a number from `lowest` to `highest`. NaN, True and False are not."""
    if isinstance(value, bool) or not isinstance(value, int if whole else int | float):
        return False
    return lowest <= value <= highest


def checked_option(name: str, given: Any, check: Check | None = None) -> Any:
    """Returns the value as it is stored. Raises `EnqueueError` unless it passes the check, by default the option's."""
    of_type, lowest, highest, advice, pattern = check or CHECKS[name]
    value = to_builtin(to_seconds(given) if of_type is float else given)
    if of_type is not str:
        if not is_number(value, lowest, highest, whole=of_type is int):
            raise EnqueueError(f"Invalid {name}={given!r}: use {advice}.")
        return of_type(value)
    if not (isinstance(value, str) and lowest <= len(value) <= highest) or (
        pattern and not re.fullmatch(pattern, value)
    ):
        raise EnqueueError(f"Invalid {name} {given!r:.60}: use {advice}.")
    check_text(name, value)
    return value


def as_uuid(value: Any) -> UUID | None:
    """Returns a UUID or its text as a UUID, and None for anything else."""
    if isinstance(value, UUID):
        return value
    try:
        return UUID(value)
    except TypeError, ValueError, AttributeError:
        return None
