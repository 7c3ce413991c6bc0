"""Batching and ordering of the gateway's writes."""

import asyncio

import pytest

from rota.runners.gateway.io.write_queue import Batcher, WriteQueue


async def settle(queue: WriteQueue) -> None:
    """Waits until the queue is empty."""
    while queue._tasks:
        await asyncio.sleep(0)


async def test_items_that_arrive_during_a_batch_go_into_the_next() -> None:
    queue, done = WriteQueue(), asyncio.Event()
    batches: list[list[int]] = []

    async def work(batch: list[int]) -> None:
        batches.append(batch)
        await done.wait()

    batcher = Batcher(queue, work, most=3, gather_s=0)
    batcher.put(1)
    batcher.put(2)
    while not batches:
        await asyncio.sleep(0)
    for number in range(3, 8):
        batcher.put(number)
    done.set()
    await settle(queue)
    assert batches == [[1, 2], [3, 4, 5], [6, 7]]


async def test_a_failed_batch_does_not_stop_the_next(capsys: pytest.CaptureFixture[str]) -> None:
    queue = WriteQueue()
    batches: list[list[str]] = []

    async def work(batch: list[str]) -> None:
        batches.append(batch)
        if batch == ["bad"]:
            raise RuntimeError("of the test")

    batcher = Batcher(queue, work, most=1, gather_s=0)
    for word in ("bad", "good"):
        batcher.put(word)
    await settle(queue)
    assert batches == [["bad"], ["good"]]


async def test_work_is_ordered_per_key_and_other_keys_do_not_wait() -> None:
    queue, done = WriteQueue(), asyncio.Event()
    order: list[str] = []

    async def slow() -> None:
        await done.wait()
        order.append("slow")

    async def record(word: str) -> None:
        order.append(word)

    queue.put("a", slow)
    queue.put("a", lambda: record("after slow"))
    queue.put("b", lambda: record("beside"))
    while not order:
        await asyncio.sleep(0)
    done.set()
    await settle(queue)
    assert order == ["beside", "slow", "after slow"]
