"""Runs the workload that its argument names, and prints the numbers of Python calls, statements and files."""

import asyncio
import contextlib
import gc
import os
import random
import sys
from collections.abc import Iterator

from tests.budgets.virtual_time import VirtualTime
from tests.budgets.workloads import WORKLOADS, Workload

SETTINGS = {"ROTA_POLL_S": "60"}
"""Each workload ends before the second poll."""
WARM_STATEMENTS = 10
"""Files count only after so many statements, when the imports of the first use are over."""
RACING = {"rota.worker.io.leases.heartbeat", "rota.worker.io.leases.watchdog"}
"""Whether a claim enters these files depends on when the heartbeat thread has run."""
FLUSH_S = 0.1
"""Virtual time in which a worker writes its last completions."""


@contextlib.contextmanager
def counting(clock: VirtualTime) -> Iterator[None]:
    """Counts the calls to and from Rota, and the files that they enter. Those within libraries depend on versions."""
    calls, statements, modules = 0, clock.statements, set()

    def in_rota(frame) -> bool:
        return frame.f_globals.get("__name__", "").startswith("rota.")

    def count(frame, _event, _argument) -> None:
        nonlocal calls
        if clock.statements > statements + WARM_STATEMENTS:
            modules.add(frame.f_globals.get("__name__", ""))
        calls += in_rota(frame) or in_rota(frame.f_back)

    clock.skips = True
    sys.settrace(count)
    try:
        yield
    finally:
        sys.settrace(None)
        clock.skips = False
    print(calls, clock.statements - statements, sum(name.startswith("rota.") for name in modules - RACING))


async def run(workload: Workload, clock: VirtualTime) -> None:
    import rota  # It must find the virtual clocks.
    from rota.steps.io.asyncio_check import check_asyncio

    check_asyncio()  # It runs once in a process, and is no part of a step's cost.
    os.environ.update(SETTINGS, ROTA_CONCURRENCY=str(workload.slots))
    app = rota.App()
    left, drained = workload.jobs, asyncio.Event()

    async def one() -> int:
        return 1

    async def plain(number: int) -> None:
        nonlocal left
        if workload.run_s:
            await asyncio.sleep(workload.run_s)
        left -= 1
        if not left:
            drained.set()

    async def with_steps(number: int) -> None:
        ctx = rota.current()
        for step in range(workload.steps):
            await ctx.step(f"step{step}", one)
        await plain(number)

    handler = with_steps if workload.steps else plain
    tasks = [app.task(name=f"task{number}", lease_s=3600)(handler) for number in range(workload.kinds)]
    async with app, asyncio.TaskGroup() as group:
        if workload.backlog:
            worker = app.worker()
            group.create_task(worker.run())
            await worker.ready.wait()
            with counting(clock):
                await asyncio.wait_for(drained.wait(), 30)
                await asyncio.sleep(FLUSH_S)
            worker.stop()
        else:
            await app._database()
            with counting(clock):
                for number in range(workload.jobs):
                    await tasks[0].aenqueue(number=number)


def main() -> None:
    gc.disable()
    seed = random.Random.seed
    random.Random.seed = lambda self, *_: seed(self, 0)
    clock = VirtualTime()
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner:
        runner.run(run(WORKLOADS[sys.argv[1]], clock))


if __name__ == "__main__":
    main()
