"""Streams in memory: the equivalent of the tables `streams` and `stream_items`, with their function and triggers."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from msgspec import structs

from rota.model.ids import JobId
from rota.queue import streams
from rota.queue.memory.rows import MemoryRows
from rota.queue.streams import Append, Appended, Emitted, StoredItem, StreamPage, StreamTail, repeats


@dataclass(slots=True)
class _Stream:
    items: list[StoredItem] = field(default_factory=list)
    places: dict[tuple[str | None, int], list[StoredItem]] = field(default_factory=dict)
    bytes: int = 0
    last_append: tuple[int, int] = (0, 0)
    retried_at: int = 0
    is_full: bool = False
    has_steps: bool = False


class MemoryStreams:
    """Offers the methods of `SqlStreams` as synchronous calls. `step_count` counts a job's steps."""

    def __init__(self, rows: MemoryRows, step_count: Callable[[JobId], int]) -> None:
        self._rows = rows
        self._step_count = step_count
        self._streams: dict[JobId, _Stream] = {}

    def append(self, appends: Sequence[Append], *, now: datetime | None = None) -> list[Appended]:
        """Stores the items of any runs, except those that a replay repeats."""
        return [self._append(append, self._rows.time(now)) for append in appends]

    def _append(self, append: Append, at: datetime) -> Appended:
        lease = append.lease
        if self._rows.leased(lease) is None:
            return Appended.LOST
        stream = self._streams.setdefault(lease.job_id, _Stream())
        # An append that is sent twice is stored once.
        if stream.last_append < (lease.epoch, append.sequence):
            stream.last_append = (lease.epoch, append.sequence)
            self._store_items(stream, append, at)
            stream.has_steps |= any(item.calls for item in append.items)
        return Appended.FULL if stream.is_full else Appended.STORED

    def _store_items(self, stream: _Stream, append: Append, at: datetime) -> None:
        """Stores the new items of an append, up to the first one that does not fit."""
        stream.is_full = False
        for item in append.items:
            if item.value is None or self._is_repeated(stream, item, append.lease.job_id):
                continue
            size = stream.bytes + len(item.value.encode())
            if len(stream.items) >= streams.ITEMS_MAX or size > streams.BYTES_MAX:
                stream.is_full = True
                return
            stored = StoredItem(len(stream.items), item.value, item.step, append.lease.epoch, item.tries, at)
            stream.items.append(stored)
            stream.bytes = size
            if item.place is not None:
                stream.places.setdefault((item.after_step, item.place), []).append(stored)

    def _is_repeated(self, stream: _Stream, item: Emitted, job_id: JobId) -> bool:
        """Returns whether a replay emits an item that an earlier run has stored at the same place."""
        if item.place is None or not stream.has_steps:
            return False
        earlier = stream.places.get((item.after_step, item.place))
        if not earlier:
            return False
        steps = self._step_count(job_id)
        return any(repeats(item, stored, steps=steps, retried_at=stream.retried_at) for stored in earlier)

    def pages(self, starts: Sequence[tuple[JobId, int]]) -> list[StreamPage | None]:
        """Returns the items of each job from an offset on, or None if the job does not exist."""
        return [self._page(job_id, offset) for job_id, offset in starts]

    def _page(self, job_id: JobId, offset: int) -> StreamPage | None:
        if job_id not in self._rows.open and job_id not in self._rows.ended:
            return None
        stream = self._streams.get(job_id, _Stream())
        page = StreamPage([], ended=job_id in self._rows.ended)
        size = 0
        for item in stream.items[offset : offset + streams.PAGE_ITEMS_MAX]:
            if size >= streams.PAGE_BYTES_MAX:
                break
            page.items.append(item)
            size += len(item.value.encode())
        return page

    def tail(self, job_id: JobId, *, items: int, chars: int) -> StreamTail:
        """Returns the size of a stream and its last `items`, with the first `chars` of their values."""
        stream = self._streams.get(job_id, _Stream())
        last = stream.items[max(0, len(stream.items) - items) :]
        shortened = [structs.replace(item, value=item.value[:chars]) for item in last]
        return StreamTail(len(stream.items), stream.bytes, shortened)

    def steps_cleared(self, job_id: JobId, left: Collection[str]) -> None:
        """Forgets the places that follow other steps than those `left`, like `forget_stream_places`."""
        stream = self._streams.get(job_id)
        if stream is None:
            return
        stream.has_steps = bool(left)
        kept = {*left, ""} if left else set()
        stream.places = {place: items for place, items in stream.places.items() if place[0] in kept}

    def retried(self, job_id: JobId) -> None:
        """Records that an ended job is open again."""
        stream = self._streams.get(job_id)
        if stream is not None:
            stream.retried_at = len(stream.items)

    def delete_job(self, job_id: JobId) -> None:
        """Deletes a job's stream."""
        self._streams.pop(job_id, None)
