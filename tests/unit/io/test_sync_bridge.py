"""Running coroutines for synchronous callers."""

import asyncio
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import ContextVar

import pytest

from rota.io import sync_bridge

WAIT_S = 30.0


@pytest.fixture(autouse=True)
def no_loop_before_or_after() -> Iterator[None]:
    sync_bridge._Process.at_exit()
    yield
    sync_bridge._Process.at_exit()


async def loop_thread() -> threading.Thread:
    return threading.current_thread()


def test_results_errors_and_context_variables_are_passed_through() -> None:
    divisor = ContextVar[int]("asked")

    async def inverse() -> float:
        return 1 / divisor.get()

    divisor.set(4)
    assert sync_bridge.wait_for(inverse()) == 0.25
    divisor.set(0)
    with pytest.raises(ZeroDivisionError):
        sync_bridge.wait_for(inverse())


def test_threads_share_one_loop_and_do_not_wait_for_each_other() -> None:
    barrier = asyncio.Barrier(8)

    async def meet() -> threading.Thread:
        await asyncio.wait_for(barrier.wait(), WAIT_S)
        return threading.current_thread()

    with ThreadPoolExecutor(8) as callers:
        assert len(set(callers.map(lambda _: sync_bridge.wait_for(meet()), range(8)))) == 1


def test_the_loop_survives_a_long_call_and_shuts_down_when_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sync_bridge, "IDLE_S", 0.001)

    async def long() -> threading.Thread:
        await asyncio.sleep(20 * sync_bridge.IDLE_S)
        return threading.current_thread()

    first = sync_bridge.wait_for(long())
    first.join(WAIT_S)
    assert not first.is_alive()
    assert sync_bridge.wait_for(loop_thread()) is not first


def test_process_exit_does_not_wait_for_the_idle_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sync_bridge, "IDLE_S", 3600.0)
    monkeypatch.setattr(sync_bridge, "EXIT_S", WAIT_S)
    thread = sync_bridge.wait_for(loop_thread())
    sync_bridge._Process.at_exit()
    assert not thread.is_alive()


def test_interrupting_the_caller_cancels_the_coroutine(monkeypatch: pytest.MonkeyPatch) -> None:
    begun, cancelled = threading.Event(), threading.Event()

    def interrupted(_future: Future[None]) -> None:
        # A real signal could come before the caller waits.
        begun.wait(WAIT_S)
        raise KeyboardInterrupt

    monkeypatch.setattr(Future, "result", interrupted)

    async def endless() -> None:
        try:
            begun.set()
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    with pytest.raises(KeyboardInterrupt):
        sync_bridge.wait_for(endless())
    assert cancelled.wait(WAIT_S)
