"""One thing for each event loop, stopped when that ends."""

import asyncio
import gc
import weakref

import pytest
import uvloop

from rota.io.loop_local import LoopLocal


class Thing:
    """Notes in which loops it was made and stopped."""

    def __init__(self) -> None:
        self.made_in = asyncio.get_running_loop()
        self.stopped_in: list[asyncio.AbstractEventLoop] = []

    async def stop(self) -> None:
        await asyncio.sleep(0)
        self.stopped_in.append(asyncio.get_running_loop())


async def got(things: LoopLocal[Thing]) -> Thing:
    assert things.get() is things.get()
    assert len(asyncio.all_tasks()) == 1
    return things.get()


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_each_loop_has_its_own_and_stops_it_at_its_end(run) -> None:
    things = LoopLocal(Thing)
    first, second = run(got(things)), run(got(things))
    assert first is not second
    assert (first.stopped_in, second.stopped_in) == ([first.made_in], [second.made_in])
    assert things.of(first.made_in) is None


async def test_a_stop_is_for_its_own_loop_and_the_next_is_a_new_one() -> None:
    things = LoopLocal(Thing)
    ours = things.get()
    await asyncio.to_thread(asyncio.run, things.stop())
    assert things.of(ours.made_in) is ours and not ours.stopped_in
    await asyncio.gather(things.stop(), things.stop())
    assert ours.stopped_in == [ours.made_in]
    assert things.get() is not ours


def test_that_of_a_loop_that_was_closed_by_hand_is_not_kept() -> None:
    things, loop = LoopLocal(Thing), asyncio.new_event_loop()
    loop.run_until_complete(got(things))
    loop.close()
    asyncio.run(got(things))
    assert things.of(loop) is None


def test_what_a_forked_process_has_inherited_is_neither_used_nor_stopped_nor_collected() -> None:
    things = LoopLocal(Thing)

    async def forked() -> "weakref.ref[Thing]":
        parents = things.get()
        things._disown()
        assert things.get() is not parents
        return weakref.ref(parents)

    inherited = asyncio.run(forked())
    gc.collect()
    assert inherited() is not None and inherited().stopped_in == []
