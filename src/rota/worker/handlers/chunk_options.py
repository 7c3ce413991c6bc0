"""Validates the options of a chunk task. Pure."""

from collections.abc import Mapping
from typing import Any, Final

from rota.errors import SettingsError
from rota.formats.durations import to_seconds
from rota.queue.arguments.validation import is_number
from rota.queue.limits import Chunking

SIZE_MAX: Final = 1000
"""The most jobs in one call. One statement claims them all."""
WAIT_S_MAX: Final = 3600
"""The longest wait of a due job for others."""
_FOR_STEPS: Final = ("compensate", "step_threads")


def checked_chunking(size: Any, wait_s: Any, *, kind: str) -> Chunking:
    """Returns the decorator's own options. Raises `SettingsError` if one is invalid."""
    seconds = to_seconds(wait_s)
    if not is_number(size, 1, SIZE_MAX, whole=True):
        raise SettingsError(f"Chunk task {kind!r} has size={size!r}; give a whole number, 1 to {SIZE_MAX:,}.")
    if not is_number(seconds, 0, WAIT_S_MAX):
        raise SettingsError(f"Chunk task {kind!r} has wait_s={wait_s!r}; give 0 to {WAIT_S_MAX:,} seconds.")
    return Chunking(int(size), float(seconds))


def for_chunks(merged: Mapping[str, Any], *, own: Mapping[str, Any], kind: str) -> dict[str, Any]:
    """Returns a chunk task's options without the app's defaults for steps.

    Args:
        merged: The task's options with the app's defaults.
        own: Those that the task states itself.
        kind: The task's name.

    Raises:
        SettingsError: An option has no meaning for jobs that share a call.
    """
    for option in _FOR_STEPS:
        if own.get(option):
            raise SettingsError(
                f"Chunk task {kind!r} has {option}={own[option]!r}, but jobs that share a call cannot have steps. "
                "Leave it out, or use @app.task."
            )
    if merged.get("at_most_once"):
        source = "" if "at_most_once" in own else " from the app's defaults"
        raise SettingsError(
            f"Chunk task {kind!r} has at_most_once=True{source}, but the items of a failed call are passed again. "
            "Write at_most_once=False, or use @app.task."
        )
    return {option: value for option, value in merged.items() if option not in _FOR_STEPS}
