"""The idle child processes of a worker: one that is dead, or about to be, gets no job."""

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from uuid import uuid4

import psutil
import pytest

from rota.io.clock import lease_clock
from rota.lease import Lease
from rota.queue.job import ClaimedJob
from rota.worker.child_messages import RunEnded, Stop, frame, run_message
from rota.worker.io.execution.job_run import target_of
from rota.worker.io.execution.process_pool import ChildDied, ProcessPool
from tests.integration.worker.isolation_program import obey

WAIT_S = 60.0


@pytest.fixture
async def children() -> AsyncIterator[ProcessPool]:
    made = ProcessPool(idle_max=2)
    yield made
    await made.close()


def unheard() -> None:
    """For tests that do not ask what is told while a child starts."""


async def test_a_child_is_there_for_the_next_job(children: ProcessPool) -> None:
    told: list[None] = []
    child = await children.take(starting=lambda: told.append(None))
    assert told, "a job has not stalled while its child starts"
    told.clear()
    await children.give_back(child)
    assert await children.take(starting=lambda: told.append(None)) is child
    assert not told


async def test_one_that_was_killed_gets_no_other_job_although_its_end_is_not_told_yet(children: ProcessPool) -> None:
    child = await children.take(starting=unheard)
    child.kill()
    assert not child.alive
    await children.give_back(child)
    other = await children.take(starting=unheard)
    assert other is not child and other.alive


async def test_one_that_died_while_it_was_idle_gets_no_other_job(children: ProcessPool) -> None:
    child = await children.take(starting=unheard)
    await children.give_back(child)
    os.kill(child.pid, signal.SIGKILL)
    async with asyncio.timeout(WAIT_S):
        while child.alive:  # nobody waits for it: its end of the wire tells
            await asyncio.sleep(0.01)
    assert await children.take(starting=unheard) is not child


async def test_a_stop_that_comes_right_behind_its_job_is_heard(children: ProcessPool, tmp_path: Path) -> None:
    child = await children.take(starting=unheard)
    payload = json.dumps({"do": "wait-until-stopped", "path": str(tmp_path / "begun")})
    job = ClaimedJob(Lease(uuid4(), 1), "obey", None, payload, 0, 1, 1, 0.0, 0.0, None, None, None)
    order = run_message(job, target_of(obey), deadline=lease_clock() + 2 * WAIT_S, schema="rota", holder=None)
    child._wire.sendall(frame(order) + frame(Stop()))
    ends = []
    async with asyncio.timeout(WAIT_S):
        while not ends:
            ends = [message for message in await child.messages() if isinstance(message, RunEnded)]
    assert (ends[0].told, ends[0].error) == (True, None)


@pytest.mark.skipif(sys.platform != "linux", reason="only there it has a keeper")
async def test_a_keeper_that_does_not_end_keeps_no_job(children: ProcessPool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rota.worker.io.execution.process_pool.KEEPER_S", 0.05)
    child = await children.take(starting=unheard)
    psutil.Process(child.pid).parent().suspend()
    os.kill(child.pid, signal.SIGKILL)
    with pytest.raises(ChildDied, match="signal 9"):
        await asyncio.wait_for(child.messages(), WAIT_S)
