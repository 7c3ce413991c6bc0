"""The application of the upgrade benchmark, which runs on the last release and on this checkout.

Run as a script, it enqueues numbered jobs until SIGTERM, and prints the number and the time of each enqueue.
"""

import asyncio
import os
import signal
import sys
import time
from pathlib import Path
from typing import Final

import rota

FAILS_EVERY: Final = 50
SLOW_EVERY: Final = 101
"""These jobs outlast a heartbeat, so that leases are renewed during the upgrade."""
INTERVAL_S: Final = float(os.environ.get("BENCH_ENQUEUE_INTERVAL_S", "0.01"))

app = rota.App()


@app.job(max_tries=1, limit=20, heartbeat_s=0.5)
async def numbered(ctx: rota.Context, number: int) -> int:
    """Records that it has run, and fails for some numbers."""
    _record(number)
    for _ in range(10 if number % SLOW_EVERY == 0 else 0):
        ctx.progress()
        await asyncio.sleep(0.1)
    if number % FAILS_EVERY == 0:
        raise ValueError("this job fails on purpose")
    return number


def _record(number: int) -> None:
    with Path("runs").open("a", encoding="ascii") as file:
        file.write(f"{number}\n")


async def produce(number: int, step: int) -> None:
    """Enqueues one job after the other. An enqueue that fails ends the process."""
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with app:
        while not stopping.is_set():
            await app.enqueue("numbered", number)
            print(number, time.time(), flush=True)
            number += step
            await asyncio.sleep(INTERVAL_S)


if __name__ == "__main__":
    asyncio.run(produce(int(sys.argv[1]), int(sys.argv[2])))
