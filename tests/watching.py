"""Bounded waits for the tests of `app.watch`, which has no timeout of its own."""

import asyncio
import functools
import threading
from concurrent.futures import Future

WAIT_S = 20
"""The limit for a whole test, which takes less than a second on an idle machine."""
STATUSES_MAX = 100
"""Ends a loop that never suspends, which no timeout could interrupt."""


def bounded(test):
    """Makes an async test raise `TimeoutError` at the line where it is waiting after `WAIT_S`."""

    @functools.wraps(test)
    async def run(*args, **kwargs):
        async with asyncio.timeout(WAIT_S):
            await test(*args, **kwargs)

    return run


async def all_of(statuses):
    """Returns the statuses up to the end of a watch."""
    found = []
    async with asyncio.timeout(WAIT_S):
        async for status in statuses:
            found.append(status)
            assert len(found) < STATUSES_MAX, "the watch does not end"
    return found


async def all_of_sync(watch):
    """Like `all_of`, for a function that returns a blocking watch. Its thread is a daemon, so no teardown joins it."""
    future = Future()
    future.set_running_or_notify_cancel()

    def collect():
        found = []
        try:
            for status in watch():
                found.append(status)
                assert len(found) < STATUSES_MAX, "the watch does not end"
        except Exception as error:
            future.set_exception(error)
        else:
            future.set_result(found)

    threading.Thread(target=collect, daemon=True).start()
    return await asyncio.wait_for(asyncio.wrap_future(future), WAIT_S)
