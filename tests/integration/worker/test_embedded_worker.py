"""A worker inside an application leaves its event loop and its process as it found them."""

import asyncio
import gc
import logging
import signal
import sys
import threading

import psutil
import pytest

import rota
from rota.testing import in_memory
from tests.integration.worker.test_worker import WAIT_S, made_bench, until, working


def loop_state():
    loop = asyncio.get_running_loop()
    return loop.get_task_factory(), loop.run_in_executor, loop.get_exception_handler(), loop.slow_callback_duration


def process_state():
    return {
        "signals": [signal.getsignal(number) for number in signal.valid_signals()],
        "collector": (gc.isenabled(), gc.get_threshold()),
        "logging": (logging.root.level, [*logging.root.handlers], [*logging.getLogger("rota").handlers]),
        "hooks": (sys.excepthook, sys.unraisablehook, threading.excepthook, sys.getswitchinterval()),
        "tasks": asyncio.all_tasks(),
    }


def threads_and_children():
    # asyncio keeps the threads of `to_thread` until its loop closes.
    return {*(one for one in threading.enumerate() if "asyncio" not in one.name), *psutil.Process().children()}


def declare(app):
    @app.task(timeout_s=60)
    async def branching() -> int:
        return sum(await asyncio.gather(asyncio.to_thread(int, "1"), rota.current().step("two", lambda: 2)))

    return branching


def own_factory(loop, coroutine, **options):
    return asyncio.Task(coroutine, loop=loop, **options)


async def test_the_last_worker_of_a_loop_leaves_nothing_behind(migrated_dsn):
    loop_before, process_before, running = loop_state(), process_state(), threads_and_children()
    async with made_bench(migrated_dsn) as bench:
        app, branching = bench.app, declare(bench.app)
        plain = app.task(name="plain")(lambda: 1)
        async with working(app):
            async with working(app):
                assert await app.result(await branching.aenqueue(), timeout_s=WAIT_S) == 3
                assert await app.result(await plain.aenqueue(), timeout_s=WAIT_S) == 1
                shared = loop_state()
            assert loop_state() == shared != loop_before
            assert await app.result(await branching.aenqueue(), timeout_s=WAIT_S) == 3
    assert loop_state() == loop_before
    assert process_state() == process_before
    await until(lambda: threads_and_children() <= running, what="the worker's threads and processes end")


@pytest.mark.parametrize("when", ["before", "during"])
async def test_the_applications_own_task_factory_stays(when):
    app, loop = rota.App(settings=rota.Settings()), asyncio.get_running_loop()
    _, *others = loop_state()

    @app.task
    async def work() -> None:
        if when == "during":
            loop.set_task_factory(own_factory)

    loop.set_task_factory(own_factory if when == "before" else None)
    try:
        with in_memory(app) as queue:
            await work.aenqueue()
            await queue.drain()
        assert loop_state() == (own_factory, *others)
    finally:
        loop.set_task_factory(None)


async def test_a_direct_call_leaves_the_loop_alone():
    before = loop_state()
    assert await declare(rota.App(settings=rota.Settings()))() == 3
    assert loop_state() == before
