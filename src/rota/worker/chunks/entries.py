"""Turns the return value of a chunk task into one entry for each job. Pure."""

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob
from rota.queue.outcomes import HandlerOutcome
from rota.worker.completions import transitions
from rota.worker.completions.transitions import Write


def entries_of(returned: Any, count: int) -> Sequence[Any]:
    """Returns an entry for each of `count` items.

    Raises:
        TypeError: The value is neither None nor a sequence.
        ValueError: Its length is wrong.
        Exception: It is an outcome such as `rota.Fail`, which is about the whole call.
    """
    if returned is None:
        return (None,) * count
    if isinstance(returned, HandlerOutcome):
        raise returned
    if not _is_sequence(returned):
        raise TypeError(
            f"The chunk task returned a {type(returned).__name__}: return None, or a list with one entry for each item."
        )
    entries = list(returned)
    if len(entries) != count:
        raise ValueError(
            f"The chunk task returned {len(entries)} entries for {count} items: return one for each, in order."
        )
    return entries


def is_error(entry: Any) -> bool:
    """Returns whether an entry counts as raised by its job. An outcome counts as returned, unless it was caught."""
    return isinstance(entry, BaseException) and (
        entry.__traceback__ is not None or not isinstance(entry, HandlerOutcome)
    )


def settle_entry(job: ClaimedJob, entry: Any, *, kind: KindSettings, random: Random) -> Write:
    """Returns the completion of a job from its entry."""
    if is_error(entry):
        return transitions.settle(job, kind=kind, error=entry, random=random)
    return transitions.settle(job, kind=kind, returned=entry, random=random)


def _is_sequence(value: Any) -> bool:
    """Accepts arrays too, which are no `Sequence`. Iterating over a table that has `columns` yields no rows."""
    if isinstance(value, str | bytes | bytearray | memoryview | Mapping) or hasattr(value, "columns"):
        return False
    return hasattr(type(value), "__len__") and hasattr(type(value), "__getitem__")
