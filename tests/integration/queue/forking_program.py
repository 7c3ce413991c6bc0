"""A program that has used its app, forks, and goes on in all processes, as a preloading web server does.

It prints how many jobs the parent added afterwards, and whether it still has the connection from before the fork.
"""

import asyncio
import os
import signal
import sys

import rota

CHILDREN = 3
EACH = 50

app = rota.App()


async def add() -> int:
    async with asyncio.timeout(20):
        return len({(await app.enqueue("mail")).id for _ in range(EACH)})


async def backend() -> int:
    return (await (await app.database()).fetch("SELECT pg_backend_pid()"))[0][0]


def main() -> None:
    loop = asyncio.new_event_loop()
    before = loop.run_until_complete(backend())
    app.sync.enqueue("mail")
    for _ in range(CHILDREN):
        if not os.fork():
            signal.alarm(60)
            # Not os._exit: what it has of its parent's is collected, as in a worker of a web server.
            sys.exit(0 if asyncio.run(add()) == EACH and app.sync.enqueue("mail").created else 1)
    assert [os.wait()[1] for _ in range(CHILDREN)] == [0] * CHILDREN
    print(
        loop.run_until_complete(add()), app.sync.enqueue("mail").created, loop.run_until_complete(backend()) == before
    )
    loop.run_until_complete(app.stop())
    loop.close()


main()
