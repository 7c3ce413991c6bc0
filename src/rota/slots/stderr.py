"""Picks the lines of a command's stderr that explain a failure. This module is pure."""

import re
from typing import Final

from rota.formats.text import lines_of

ERROR_WORDS: Final = re.compile(
    r"error|exception|fatal|panic|fail|cannot|can't|could not|unable|invalid|denied|refused|not found|no such|no space"
    r"|killed|abort|unknown|unrecognized|unsupported|missing|out of memory|partial|truncated|corrupt|damaged",
    re.IGNORECASE,
)
LINES_MAX: Final = 6
"""How many lines an error message quotes."""


def explaining_lines(stderr: str) -> list[str]:
    """Returns up to `LINES_MAX` distinct lines, in their order.

    Many programs report the cause first and its consequences afterwards, while a traceback ends with the cause. The
    first and the last error lines are therefore preferred, followed by the last lines of any kind.
    """
    lines = list(dict.fromkeys(lines_of(stderr.encode("utf-8", "replace"))))
    errors = [line for line in lines if ERROR_WORDS.search(line)]
    half = LINES_MAX // 2
    preferred = dict.fromkeys([*errors[:half], *lines[-1:], *errors[::-1], *lines[::-1]])
    chosen = set(list(preferred)[:LINES_MAX])
    return [line for line in lines if line in chosen]
