"""A progress report, which belongs to the work that made it: a manual retry clears both or neither."""

from typing import Any


class Progress(dict[str, Any]):
    """The values of a `ctx.progress` call.

    Attributes:
        step: The number of the step in or after which the task made the call, or 0 before the first.
    """

    __slots__ = ("step",)

    def __init__(self, values: dict[str, Any], step: int) -> None:
        super().__init__(values)
        self.step = step


def step_of(progress: object) -> int | None:
    """Returns the step of a report, or None for no report."""
    return progress.step if isinstance(progress, Progress) else None
