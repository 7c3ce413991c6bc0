"""The pool of child processes reuses children, but never one that is dead or dying."""

import asyncio
import json
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from uuid import uuid4

import psutil
import pytest

from rota.io.clock import lease_clock
from rota.model.lease import Lease
from rota.queue.job import ClaimedJob
from rota.worker.children.child_messages import ForRun, Run, RunEnded, Stop, Waiting
from rota.worker.io.children.child_run import handler_path
from rota.worker.io.children.process_pool import ChildDied, ProcessPool
from rota.worker.io.execution.job_run import FORKED_EXIT
from tests.integration.worker.isolation_program import obey

WAIT_S = 60.0


@pytest.fixture
async def pool() -> AsyncIterator[ProcessPool]:
    made = ProcessPool()
    yield made
    await made.close()


def ignore() -> None:
    """A `starting` callback that does nothing."""


async def test_an_idle_child_is_reused(pool: ProcessPool) -> None:
    calls: list[None] = []
    child = await pool.take(starting=lambda: calls.append(None))
    assert calls, "a job has not stalled while its child starts"
    calls.clear()
    await pool.give_back(child)
    assert await pool.take(starting=lambda: calls.append(None)) is child
    assert not calls


@pytest.mark.soak
async def test_children_are_kept_while_they_are_needed_and_then_end(pool: ProcessPool, monkeypatch) -> None:
    monkeypatch.setattr("rota.worker.io.children.process_pool.IDLE_S", 0.2)
    children = {await pool.take(starting=ignore) for _ in range(20)}
    for child in children:
        await pool.give_back(child)
    assert {await pool.take(starting=ignore) for _ in children} == children
    busy = children.pop()
    for child in children:
        await pool.give_back(child)
    async with asyncio.timeout(WAIT_S):
        while any(psutil.pid_exists(child.pid) for child in children):
            await asyncio.sleep(0.02)
    assert busy.alive


@pytest.mark.ci
async def test_a_cancelled_start_does_not_affect_the_next(pool: ProcessPool) -> None:
    starting = asyncio.Event()
    first = asyncio.create_task(pool.take(starting=starting.set))
    await starting.wait()
    first.cancel()
    child = await pool.take(starting=ignore)
    child.start_run(request_for("answer"))
    assert json.loads((await report_of(child)).result)["pid"] == child.pid


@pytest.mark.ci
async def test_a_killed_child_is_not_reused_even_before_its_exit_is_reported(pool: ProcessPool) -> None:
    child = await pool.take(starting=ignore)
    child.kill()
    assert not child.alive
    await pool.give_back(child)
    other = await pool.take(starting=ignore)
    assert other is not child and other.alive


@pytest.mark.ci
async def test_a_child_that_died_while_idle_is_not_reused(pool: ProcessPool) -> None:
    child = await pool.take(starting=ignore)
    await pool.give_back(child)
    os.kill(child.pid, signal.SIGKILL)
    async with asyncio.timeout(WAIT_S):
        while child.alive:  # Nothing waits for the process; its closed socket shows the exit.
            await asyncio.sleep(0.01)
    assert await pool.take(starting=ignore) is not child


def request_for(do, path="", *, lease_s=2 * WAIT_S):
    payload = json.dumps({"do": do, "path": str(path)})
    job = ClaimedJob(Lease(uuid4(), 1), "obey", None, payload, 0, 1, 1, 0.0, 0.0, None, None, None)
    return Run(handler_path(obey), job, deadline=lease_clock() + lease_s, schema="rota", holder=None)


async def report_of(child) -> RunEnded:
    async with asyncio.timeout(WAIT_S):
        while True:
            for message in await child.messages():
                if isinstance(message, RunEnded):
                    return message


@pytest.mark.ci
async def test_a_stop_that_overtakes_its_job_is_not_lost(pool: ProcessPool, tmp_path: Path) -> None:
    child = await pool.take(starting=ignore)
    child._updates.send(ForRun(1, Stop()))
    await asyncio.sleep(0.2)
    child.start_run(request_for("wait-until-stopped", tmp_path / "begun"))
    report = await report_of(child)
    assert (report.stop_seen, report.error) == (True, None)


@pytest.mark.ci
async def test_a_late_stop_does_not_reach_the_next_job(pool: ProcessPool, tmp_path: Path) -> None:
    child = await pool.take(starting=ignore)
    child.start_run(request_for("answer"))
    await report_of(child)
    child.start_run(request_for("wait-until-asked-to-yield", tmp_path / "begun"))
    async with asyncio.timeout(WAIT_S):
        while not (tmp_path / "begun").exists():
            await asyncio.sleep(0.01)
    child._updates.send(ForRun(1, Stop()))
    child.send(Waiting(True))
    assert json.loads((await report_of(child)).result) == {"stopped": False}


@pytest.mark.ci
async def test_a_fork_that_returns_from_the_handler_reports_nothing(pool: ProcessPool) -> None:
    child = await pool.take(starting=ignore)
    child.start_run(request_for("fork"))
    assert json.loads((await report_of(child)).result) == {"pid": child.pid, "fork": FORKED_EXIT}


@pytest.mark.ci
async def test_a_child_enforces_the_deadline_of_a_later_job(pool: ProcessPool, tmp_path: Path) -> None:
    child = await pool.take(starting=ignore)
    child.start_run(request_for("answer"))
    await report_of(child)
    child.start_run(request_for("stubborn", tmp_path / "pid", lease_s=0.5))
    with pytest.raises(ChildDied, match="signal 9"):
        await report_of(child)


@pytest.mark.ci
async def test_closing_the_pool_ends_the_wait_for_a_message(pool: ProcessPool) -> None:
    child = await pool.take(starting=ignore)
    waiting = asyncio.create_task(report_of(child))
    await asyncio.sleep(0)
    await pool.close()
    with pytest.raises(ChildDied):
        await waiting


async def test_a_suspended_fork_server_does_not_block_the_job(pool: ProcessPool) -> None:
    child = await pool.take(starting=ignore)
    psutil.Process(child.pid).parent().suspend()
    os.kill(child.pid, signal.SIGKILL)
    with pytest.raises(ChildDied, match="signal 9"):
        await asyncio.wait_for(child.messages(), WAIT_S)
