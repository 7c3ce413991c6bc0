"""A program that uses its app, forks, and keeps using it in every process, like a preloading web server.

It prints how many jobs the parent added after the fork, and whether the parent kept its connection.
"""

import asyncio
import os
import signal
import sys
import warnings

import rota

warnings.filterwarnings("ignore", "This process .* is multi-threaded")

CHILDREN = 3
EACH = 50

app = rota.App()


async def add() -> int:
    async with asyncio.timeout(20):
        return len({(await app.enqueue("mail")).id for _ in range(EACH)})


async def backend() -> int:
    return (await (await app._database()).fetch("SELECT pg_backend_pid()"))[0][0]


def main() -> None:
    loop = asyncio.new_event_loop()
    before = loop.run_until_complete(backend())
    app.sync.enqueue("mail")
    for _ in range(CHILDREN):
        if not os.fork():
            signal.alarm(60)
            # Not os._exit, so that the objects inherited from the parent are finalised, as in a web server's worker.
            sys.exit(0 if asyncio.run(add()) == EACH and app.sync.enqueue("mail").created else 1)
    assert [os.wait()[1] for _ in range(CHILDREN)] == [0] * CHILDREN
    print(
        loop.run_until_complete(add()), app.sync.enqueue("mail").created, loop.run_until_complete(backend()) == before
    )
    loop.run_until_complete(app.stop())
    loop.close()


main()
