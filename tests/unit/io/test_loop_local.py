"""`LoopLocal`: one instance per event loop, stopped when the loop ends."""

import asyncio
import gc
import weakref

import pytest
import uvloop

from rota.io.loop_local import LoopLocal


class Resource:
    """Records the loops in which it was created and stopped."""

    def __init__(self) -> None:
        self.made_in = asyncio.get_running_loop()
        self.stopped_in: list[asyncio.AbstractEventLoop] = []

    async def stop(self) -> None:
        await asyncio.sleep(0)
        self.stopped_in.append(asyncio.get_running_loop())


async def get_instance(local: LoopLocal[Resource]) -> Resource:
    assert local.get() is local.get()
    assert len(asyncio.all_tasks()) == 1
    return local.get()


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_each_loop_gets_an_instance_that_is_stopped_when_the_loop_ends(run) -> None:
    local = LoopLocal(Resource)
    first, second = run(get_instance(local)), run(get_instance(local))
    assert first is not second
    assert (first.stopped_in, second.stopped_in) == ([first.made_in], [second.made_in])
    assert local.of(first.made_in) is None


async def test_stop_affects_only_the_running_loop_and_the_next_get_creates_a_new_instance() -> None:
    local = LoopLocal(Resource)
    ours = local.get()
    await asyncio.to_thread(asyncio.run, local.stop())
    assert local.of(ours.made_in) is ours and not ours.stopped_in
    await asyncio.gather(local.stop(), local.stop())
    assert ours.stopped_in == [ours.made_in]
    assert local.get() is not ours


def test_the_instance_of_a_loop_closed_without_shutdown_is_dropped() -> None:
    local, loop = LoopLocal(Resource), asyncio.new_event_loop()
    loop.run_until_complete(get_instance(local))
    loop.close()
    asyncio.run(get_instance(local))
    assert local.of(loop) is None


def test_an_instance_inherited_by_a_fork_is_not_used_stopped_or_collected() -> None:
    local = LoopLocal(Resource)

    async def forked() -> "weakref.ref[Resource]":
        parents = local.get()
        local._disown()
        assert local.get() is not parents
        return weakref.ref(parents)

    inherited = asyncio.run(forked())
    gc.collect()
    assert inherited() is not None and inherited().stopped_in == []
