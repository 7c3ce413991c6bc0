"""Writes are batched per loop iteration, and reading pauses only if the pause outlasts the iteration."""

import asyncio
from typing import cast

from rota.io.net.batched_transport import FLUSH_BYTES, BatchedTransport


class FakeTransport:
    """A fake transport that records the calls made to it."""

    def __init__(self) -> None:
        self.calls: list[object] = []

    def write(self, data: bytes) -> None:
        self.calls.append(data)

    def get_write_buffer_size(self) -> int:
        return 7

    def is_closing(self) -> bool:
        return "close" in self.calls

    def pause_reading(self) -> None:
        self.calls.append("pause")

    def resume_reading(self) -> None:
        self.calls.append("resume")

    def write_eof(self) -> None:
        self.calls.append("eof")

    def close(self) -> None:
        self.calls.append("close")

    def get_extra_info(self, name: str) -> str:
        return f"its {name}"


def batched() -> tuple[BatchedTransport, FakeTransport]:
    wire = FakeTransport()
    return BatchedTransport(cast(asyncio.Transport, wire)), wire


async def test_the_writes_of_one_iteration_are_sent_together_and_in_order() -> None:
    transport, wire = batched()
    transport.write(b"a")
    transport.writelines([b"b", b"c"])
    assert (wire.calls, transport.get_write_buffer_size()) == ([], 10)
    await asyncio.sleep(0)
    assert (wire.calls, transport.get_write_buffer_size()) == ([b"abc"], 7)
    transport.write(b"d")
    await asyncio.sleep(0)
    assert wire.calls == [b"abc", b"d"]


async def test_a_large_batch_is_written_immediately() -> None:
    transport, wire = batched()
    transport.write(b"a")
    transport.write(bytes(FLUSH_BYTES))
    assert wire.calls == [b"a" + bytes(FLUSH_BYTES)]
    await asyncio.sleep(0)
    assert len(wire.calls) == 1


async def test_buffered_data_is_flushed_before_eof_and_close() -> None:
    transport, wire = batched()
    transport.write(b"a")
    transport.write_eof()
    transport.write(b"b")
    transport.pause_reading()
    transport.close()
    await asyncio.sleep(0)
    assert wire.calls == [b"a", "eof", b"b", "close"]


async def test_a_pause_undone_in_the_same_iteration_has_no_effect() -> None:
    transport, wire = batched()
    transport.pause_reading()
    transport.resume_reading()
    await asyncio.sleep(0)
    assert wire.calls == []
    transport.pause_reading()
    await asyncio.sleep(0)
    transport.pause_reading()
    await asyncio.sleep(0)
    assert wire.calls == ["pause"]
    transport.resume_reading()
    await asyncio.sleep(0)
    assert wire.calls == ["pause", "resume"]
    assert transport.get_extra_info("peername") == "its peername"
