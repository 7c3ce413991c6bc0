"""A worker's best-effort background tasks."""

import asyncio

from rota.errors import DatabaseAway
from rota.worker.io import tasks


async def test_a_background_task_is_kept_until_done_and_its_database_error_is_ignored() -> None:
    background, go_on, done = tasks.BackgroundTasks(), asyncio.Event(), []

    async def work() -> None:
        await go_on.wait()
        done.append(True)
        raise DatabaseAway("It restarts.")

    background.start(work())
    assert len(background.tasks) == 1
    go_on.set()
    async with asyncio.timeout(30):
        await asyncio.gather(*background.tasks)
    assert done and not background.tasks
