"""Durable steps refuse a Python whose asyncio Rota does not understand."""

import asyncio
import subprocess
import sys
from unittest.mock import AsyncMock

import pytest

import rota
from rota.steps.io.asyncio_check import check_asyncio
from rota.testing import in_memory


@pytest.fixture(autouse=True)
def _unchecked():
    check_asyncio.cache_clear()


async def test_the_check_ignores_mocks_and_leaves_the_running_loop_alone(monkeypatch, caplog):
    for name in ("sleep", "wait", "wait_for", "gather"):
        monkeypatch.setattr(asyncio, name, AsyncMock())
    before = asyncio.get_running_loop(), asyncio.current_task(), asyncio.all_tasks()
    check_asyncio()
    assert (asyncio.get_running_loop(), asyncio.current_task(), asyncio.all_tasks()) == before
    assert not caplog.records


@pytest.mark.parametrize("has_steps", [False, True])
async def test_only_a_job_with_steps_fails_on_an_unknown_asyncio(monkeypatch, has_steps):
    monkeypatch.setattr(asyncio.Timeout, "__repr__", lambda _: "<Timeout>")
    app = rota.App(settings=rota.Settings())

    @app.task(max_tries=1)
    async def work() -> None:
        if has_steps:
            await rota.current().step("one", int)

    with in_memory(app) as queue:
        job = await work.aenqueue()
        await queue.drain()
        status = await app.status(job)
    assert status.state == ("failed" if has_steps else "done")
    assert ("Durable steps cannot run on Python 3." in (status.error or "")) == has_steps


PYTHON_TASKS = """
import asyncio

asyncio.Task = asyncio.tasks.Task = asyncio.tasks._PyTask
asyncio.Future = asyncio.futures.Future = asyncio.futures._PyFuture
import rota.testing

app = rota.App(settings=rota.Settings())

@app.task
async def work():
    return await rota.current().step("one", lambda: 42)

with rota.testing.in_memory(app) as queue:
    work.enqueue()
    print(*(run.error or run.result for run in queue.sync.drain()))
"""


def test_a_step_runs_with_the_tasks_that_nest_asyncio_installs():
    """`asyncio.current_task` does not see them."""
    assert subprocess.check_output([sys.executable, "-c", PYTHON_TASKS], text=True, timeout=60) == "42\n"
