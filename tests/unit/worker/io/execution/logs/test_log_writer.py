"""`LogWriter` keeps records in order, and buffers a bounded number while the database is unavailable."""

import asyncio
from collections.abc import Sequence
from random import Random
from typing import Any
from uuid import UUID

import asyncpg
import pytest

from rota.errors import DatabaseAway
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.history.tries import LOG_LINES_MAX, LogEntry
from rota.worker.io.execution.logs import log_writer
from rota.worker.io.execution.logs.log_writer import LogWriter

LEASE = Lease(JobId(UUID(int=1)), 1)


class FakeStore:
    """Stores records, or raises `raises` if that is set."""

    def __init__(self) -> None:
        self.stored: list[str] = []
        self.raises: Exception | None = None
        self.replies = asyncio.Event()
        self.replies.set()

    async def log(self, writer: Sequence[LogEntry], *, clock: float) -> None:
        await self.replies.wait()
        if self.raises is not None:
            raise self.raises
        self.stored += [line.event for line in writer]


@pytest.fixture
def store() -> FakeStore:
    return FakeStore()


@pytest.fixture
def writer(store: FakeStore) -> LogWriter:
    made: Any = store
    return LogWriter(made, random=Random(1))


async def test_records_are_buffered_while_the_database_is_unavailable(store: FakeStore, writer: LogWriter) -> None:
    store.raises = DatabaseAway("away")
    writer.add(LEASE, "info", "first", {})
    assert not await writer.write()
    writer.add(LEASE, "info", "second", {})
    store.raises = None
    assert await writer.write()
    assert store.stored == ["first", "second"]


async def test_records_of_a_cancelled_write_are_written_by_the_next(store: FakeStore, writer: LogWriter) -> None:
    store.replies.clear()
    writer.add(LEASE, "info", "first", {})
    writing = asyncio.create_task(writer.write())
    await asyncio.sleep(0)
    writer.add(LEASE, "info", "second", {})
    writing.cancel()
    await asyncio.wait([writing])
    store.replies.set()
    assert await writer.write()
    assert store.stored == ["first", "second"]


async def test_the_buffer_is_bounded(store: FakeStore, writer: LogWriter, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_writer, "BATCH_MAX", 100)
    store.raises = DatabaseAway("away")
    for number in range(log_writer.PENDING_MAX + 5):
        writer.add_entry(LogEntry(LEASE, number, 0.0, "info", str(number), None))
    assert not await writer.write()
    store.raises = None
    assert await writer.write()
    assert len(store.stored) == log_writer.PENDING_MAX
    assert store.stored[0] == "5" and store.stored[-1] == str(log_writer.PENDING_MAX + 4)


async def test_a_failed_batch_is_dropped_if_newer_records_filled_the_buffer(
    store: FakeStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(log_writer, "PENDING_MAX", 2)
    made: Any = store
    writer = LogWriter(made, random=Random(1))
    store.replies.clear()
    store.raises = DatabaseAway("away")
    for event in ("first", "second"):
        writer.add(LEASE, "info", event, {})
    writing = asyncio.create_task(writer.write())
    await asyncio.sleep(0)
    for event in ("third", "fourth"):
        writer.add(LEASE, "info", event, {})
    store.replies.set()
    assert not await writing
    store.raises = None
    assert await writer.write()
    assert store.stored == ["third", "fourth"]


async def test_rejected_records_do_not_block_later_ones(store: FakeStore, writer: LogWriter) -> None:
    store.raises = asyncpg.exceptions.DataError("no")
    writer.add(LEASE, "info", "bad", {})
    assert await writer.write()
    store.raises = None
    writer.add(LEASE, "info", "good", {})
    assert await writer.write()
    assert store.stored == ["good"]


async def test_the_records_of_one_run_are_capped(store: FakeStore, writer: LogWriter) -> None:
    for number in range(LOG_LINES_MAX + 1):
        writer.add(LEASE, "info", str(number), {})
    writer.close(LEASE)
    writer.close(LEASE)
    assert await writer.write()
    assert len(store.stored) == LOG_LINES_MAX


async def test_records_are_written_in_the_background(
    store: FakeStore, writer: LogWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(log_writer, "COLLECT_S", 0.0)
    running = asyncio.create_task(writer.run())
    try:
        await asyncio.sleep(0)
        await asyncio.to_thread(writer.add, LEASE, "info", "from a thread", {})
        async with asyncio.timeout(30):
            while not store.stored:
                await asyncio.sleep(0)
    finally:
        running.cancel()
    assert store.stored == ["from a thread"]
