"""The words that people read for the values that have another name in JSON and SQL."""

from typing import Final

_LABELS: Final = {"leased": "running", "kind": "task", "kinds": "tasks", "servers": "workers"}


def label(value: str) -> str:
    """Returns the word to show for a job's state, a pause's scope or a check's subject."""
    return _LABELS.get(value, value)
