"""A journal's marker: a small object that says who writes the journal and when it may be deleted."""

from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

ABANDONED_AFTER_S: Final = 24 * 3600
"""How long the journal of an execution that is not a job is kept after its last use. No session lasts as long."""
REPLACED: Final = "replaced"
"""The `SessionLost.reason` for a workspace that finds another writer in the marker."""


class Marker(Struct, frozen=True, rename="camel", kw_only=True):
    """The content of a marker.

    Attributes:
        writer: Identifies the workspace that opened the journal last. No other may replace an object of the journal.
        iteration: The writer's run of the execution. For a job, this is the epoch of its lease.
        queue: Identifies the database and schema whose job is the execution. `None` if the execution is not a job.
        entries: How many entries the journal has at least. A listing cannot show that the last ones are missing.
        used_at: When the marker was written, in Unix time.
        ended: Whether the deletion of the journal has begun, so that what remains of it must not be restored.
        restarted_at: The number of entries when a try last started over, in a journal whose commands have no owners.
            Unknown changes before that are left out.
    """

    writer: str
    iteration: str
    queue: str | None
    entries: Annotated[int, Meta(ge=0)]
    used_at: float
    ended: bool = False
    restarted_at: int = 0


def read_marker(data: bytes) -> Marker | None:
    """Parses a marker. Returns `None` if it is malformed."""
    try:
        return msgspec.json.decode(data, type=Marker)
    except ValueError, RecursionError:
        return None


def is_later_try(marker: Marker, *, queue: str | None, iteration: str) -> bool:
    """Returns whether a later try of the same job than `iteration` wrote the marker."""
    comparable = queue is not None and marker.queue == queue and marker.iteration.isdecimal() and iteration.isdecimal()
    return comparable and int(marker.iteration) > int(iteration)


def is_due(marker: Marker, *, queue: str, now: float) -> bool:
    """Returns whether to delete a journal whose execution is not an open job of `queue`."""
    if marker.ended:
        return True
    if marker.queue is None:
        return now - marker.used_at >= ABANDONED_AFTER_S
    return marker.queue == queue
