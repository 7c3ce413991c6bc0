"""Cancelling tasks until they have really finished."""

import asyncio

import pytest

from rota.io import cancellation


async def test_a_task_that_misses_its_cancellation_is_cancelled_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cancellation, "CANCEL_AGAIN_S", 0.01)
    missed = []

    async def ignores_first_cancellation() -> None:
        try:
            await asyncio.sleep(3600)
        except asyncio.CancelledError:
            missed.append(True)
        await asyncio.sleep(3600)

    task = asyncio.create_task(ignores_first_cancellation())
    await asyncio.sleep(0)
    async with asyncio.timeout(30):
        await cancellation.cancel_and_wait([task])
    assert task.cancelled() and missed


async def test_an_empty_collection_returns_at_once() -> None:
    await cancellation.cancel_and_wait([])
