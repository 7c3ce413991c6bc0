"""Streams in memory: the equivalent of the tables `streams` and `stream_items`, with their function and triggers."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from msgspec import structs

from rota.model.ids import JobId
from rota.queue import streams
from rota.queue.memory.rows import MemoryRows
from rota.queue.streams import Append, Appended, StoredItem, StreamPage, StreamTail, repeats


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
        if stream.last_append < (lease.epoch, append.sequence):
            stream.last_append, stream.is_full = (lease.epoch, append.sequence), False
            for item in append.items:
                place = None if item.place is None else (item.after_step, item.place)
                earlier = stream.places.get(place, ()) if place is not None and stream.has_steps else ()
                steps = self._step_count(lease.job_id) if earlier else 0
                if item.value is None or any(
                    repeats(item, one, steps=steps, retried_at=stream.retried_at) for one in earlier
                ):
                    continue
                size = stream.bytes + len(item.value.encode())
                if len(stream.items) >= streams.ITEMS_MAX or size > streams.BYTES_MAX:
                    stream.is_full = True
                    break
                stream.items.append(StoredItem(len(stream.items), item.value, item.step, lease.epoch, item.tries, at))
                stream.bytes = size
                if place is not None:
                    stream.places.setdefault(place, []).append(stream.items[-1])
            stream.has_steps |= any(item.calls for item in append.items)
        return Appended.FULL if stream.is_full else Appended.STORED

    def pages(self, starts: Sequence[tuple[JobId, int]]) -> list[StreamPage | None]:
        """Returns the items of each job from an offset on, or None if the job does not exist."""
        return [self._page(job_id, offset) for job_id, offset in starts]

    def _page(self, job_id: JobId, offset: int) -> StreamPage | None:
        if job_id not in self._rows.open and job_id not in self._rows.ended:
            return None
        page, size = StreamPage([], ended=job_id in self._rows.ended), 0
        for item in self._streams.get(job_id, _Stream()).items[offset : offset + streams.PAGE_ITEMS_MAX]:
            if size >= streams.PAGE_BYTES_MAX:
                break
            page.items.append(item)
            size += len(item.value.encode())
        return page

    def tail(self, job_id: JobId, *, items: int, chars: int) -> StreamTail:
        """Returns the size of a stream and its last `items`, with the first `chars` of their values."""
        stream = self._streams.get(job_id, _Stream())
        last = stream.items[max(0, len(stream.items) - items) :]
        return StreamTail(len(stream.items), stream.bytes, [structs.replace(i, value=i.value[:chars]) for i in last])

    def steps_cleared(self, job_id: JobId, left: Collection[str]) -> None:
        """Forgets the places that follow other steps than those `left`, like `forget_stream_places`."""
        if (stream := self._streams.get(job_id)) is not None:
            stream.has_steps = bool(left)
            kept = {*left, ""} if left else set()
            stream.places = {place: items for place, items in stream.places.items() if place[0] in kept}

    def retried(self, job_id: JobId) -> None:
        """Records that an ended job is open again."""
        if (stream := self._streams.get(job_id)) is not None:
            stream.retried_at = len(stream.items)

    def delete_job(self, job_id: JobId) -> None:
        """Deletes a job's stream."""
        self._streams.pop(job_id, None)
