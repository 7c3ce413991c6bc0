"""A progress report, which belongs to the work that made it: a manual retry clears both or neither.

It is stored only while the steps that came before it are stored. A failover may lose one, such as `truncate`, and a
replay would run that step again and then resume from the report. The statement that stores the report decides this,
so no failover can come in between.
"""

from collections.abc import Iterable
from typing import Any

from rota.queue.steps import WAITING, Step


class Progress(dict[str, Any]):
    """The values of a `ctx.progress` call.

    Attributes:
        step: The number of the step in or after which the task made the call, or 0 before the first.
        after: The steps that must be stored as ended, from `as_bitmap`.
    """

    __slots__ = ("after", "step")

    def __init__(self, values: dict[str, Any], step: int, after: bytes | None = None) -> None:
        super().__init__(values)
        self.step = step
        self.after = after


def step_of(progress: object) -> int | None:
    """Returns the step of a report, or None for no report."""
    return progress.step if isinstance(progress, Progress) else None


def steps_before(progress: object) -> bytes | None:
    """Returns the steps that a report depends on, or None if there are none."""
    return progress.after if isinstance(progress, Progress) else None


def as_bitmap(bits: int) -> bytes | None:
    """Encodes a set of steps, in which bit N stands for step number N, for PostgreSQL's `get_bit`."""
    return bits.to_bytes((bits.bit_length() + 7) // 8, "little") or None


def are_ended(bitmap: bytes, steps: Iterable[Step]) -> bool:
    """Returns whether each step of a bitmap is among these and has ended, like the SQL function `are_ended`."""
    ended = sum({1 << step.number for step in steps if step.number and step.state is not WAITING})
    return int.from_bytes(bitmap, "little") & ~ended == 0
