"""The warnings about likely mistakes in a task's calls. They change no result, because the program may be correct.

A warning is a record in the job's log. Its worker stores and logs it unless the job has one with the same event and
reason, so a job reports it once, however many replays and workers it has.
"""

from collections.abc import Callable
from enum import StrEnum
from typing import Final


class Mistake(StrEnum):
    """The log event of a warning."""

    RESULT_CHANGES = "step result changes"
    SHORT_SOUND = "short sound"
    PROGRESS_RANGE = "progress out of range"


Warn = Callable[[Mistake, str, str | None], None]
"""Reports a mistake, given a reason that names the fix, and the name of the step if there is one."""

EVENTS: Final = frozenset(mistake.value for mistake in Mistake)
STORED_MAX: Final = 20
"""The most warnings that one run stores with its job. Further ones are only logged."""
