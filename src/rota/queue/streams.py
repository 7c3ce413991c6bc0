"""The stream of a job: the items that its handler emits, and the values with which both stores write and read them.

A stream only grows, so an offset stays valid until the job is deleted. Appends are fenced by the lease.
"""

from datetime import datetime
from enum import StrEnum
from typing import Any, Final

import msgspec
from msgspec import Struct

from rota.errors import SettingsError
from rota.model.lease import Lease
from rota.queue.record import Record

ITEM_BYTES_MAX: Final = 1024 * 1024
"""The most JSON in one item."""
ITEMS_MAX: Final = 1_000_000
"""The most items of one job, over all of its runs."""
BYTES_MAX: Final = 64 * 1024 * 1024
"""The most JSON in all items of one job."""
PAGE_ITEMS_MAX: Final = 500
PAGE_BYTES_MAX: Final = 1024 * 1024
"""A page takes no further item once it has this much JSON."""


class StreamItem(Record, frozen=True):
    """A value that a task has passed to `ctx.emit`, as `app.stream` yields it.

    Attributes:
        offset: Its position in the job's stream, from 0. To resume after it, read from `offset + 1`.
        value: The value, as JSON values.
        step: The name of the step that emitted it, or None outside steps.
        run: The run of the task that emitted it, from 1.
        tries: The try (attempt) of its step, or outside steps of the job. A try that a crash or a postponement has
            ended may be repeated in a later run, so `(run, tries)` identifies a try.
        emitted_at: When it was stored, by the database's clock.
    """

    offset: int
    value: Any
    step: str | None
    run: int
    tries: int
    emitted_at: datetime


class StoredItem(Struct, frozen=True, gc=False):
    """A `StreamItem` whose value is JSON text."""

    offset: int
    value: str
    step: str | None
    run: int
    tries: int
    emitted_at: datetime

    def decoded(self) -> StreamItem:
        """Returns the item for a reader."""
        value = msgspec.json.decode(self.value)
        return StreamItem(self.offset, value, self.step, self.run, self.tries, self.emitted_at)


class StreamPage(Struct, frozen=True):
    """The next items of a stream. If there are none and the job has `ended`, the reader has everything."""

    items: list[StoredItem]
    ended: bool


class StreamTail(Struct, frozen=True):
    """The size of a stream and its `last` items, whose values may be truncated."""

    items: int = 0
    bytes: int = 0
    last: list[StoredItem] = []


class Emitted(Struct, frozen=True, gc=False, tag=True):
    """An item on its way to the store.

    Attributes:
        value: JSON text. None adds no item, and only records that the handler has called a step.
        step: The step whose function emitted it.
        after_step: Outside steps, the step call that it follows, or an empty text if it follows none.
        place: Outside steps, how many items the run has emitted before it after that same call.
        calls: How many step calls the run has made.
        tries: The try of its step, or outside steps of the job.
    """

    value: str | None
    step: str | None = None
    after_step: str | None = None
    place: int | None = None
    calls: int = 0
    tries: int = 1


class Append(Struct, frozen=True):
    """Items of one run. `sequence` counts the run's appends from 1, so that a repeated one adds nothing."""

    lease: Lease
    sequence: int
    items: list[Emitted]


class Appended(StrEnum):
    """The outcome of an `Append`."""

    STORED = "stored"
    FULL = "full"
    """Only the items within the limits were stored."""
    BUSY = "busy"
    """Another transaction has locked the job. Repeat the append."""
    LOST = "lost"


def repeats(item: Emitted, earlier: StoredItem, *, steps: int, retried_at: int) -> bool:
    """Returns whether a replay's item repeats one that an earlier run emitted at the same place.

    A different value, such as a timestamp, is also a repetition if the job has gone on to further steps. Otherwise the
    handler has taken another branch than in a run that failed, and the item is new.

    Args:
        item: The replay's item.
        earlier: The stored item.
        steps: How many steps the job has stored.
        retried_at: The size of the stream at the last manual retry, which may have changed the outcome of any step.
    """
    return item.value == earlier.value or (earlier.offset >= retried_at and item.calls < steps)


def why_full() -> str:
    """Returns why an item was refused."""
    return (
        f"ctx.emit has exceeded the limit of a job's stream, {ITEMS_MAX:,} items and {BYTES_MAX:,} bytes of JSON. "
        "Emit less, or continue in a new job."
    )


def checked_offset(offset: Any) -> int:
    """Returns a reader's offset, or raises `SettingsError`."""
    if isinstance(offset, bool) or not isinstance(offset, int) or not 0 <= offset < 2**62:
        raise SettingsError(f"Invalid stream offset {offset!r:.50}: use an integer of at least 0.")
    return offset
