"""The writer batches the steps of a worker, and keeps one write's trouble from the others."""

import asyncio
from random import Random
from uuid import UUID

import asyncpg
import pytest

from rota.errors import DatabaseAway, DatabaseError
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.steps import Rejected, Step, StepState, StepType, Succeeded, Wait
from rota.steps.io import writer as writer_module
from rota.steps.io.writer import StepWriter


class Rig:
    """A writer whose store calls `before` with the names of each batch."""

    def __init__(self, before=None, locked=()):
        self.batches, self.before, self.locked = [], before, locked
        self.writer = StepWriter(self.write, held_rows=self.held_rows, random=Random(1))

    async def write(self, writes):
        self.batches.append(names := [write.name for write in writes])
        if self.before is not None:
            await self.before(names)
        return [Step(name, StepType.STEP, StepState.DONE) for name in names]

    async def held_rows(self, ids):
        return {job for job in ids if chr(job.int) in self.locked}

    def add(self, name, *, waits=False, result="1"):
        lease, future = Lease(JobId(UUID(int=ord(name))), 1), asyncio.get_running_loop().create_future()
        self.writer.add(Wait(lease, name, 1) if waits else Succeeded(lease, name, 1, result), future.set_result)
        return future

    async def write_all(self, names):
        return await asyncio.gather(*map(self.add, names))


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(writer_module, "RETRY_S_MAX", 0.001)


async def test_writes_that_arrive_during_a_statement_share_the_next():
    entered, release = asyncio.Event(), asyncio.Event()

    async def slow(_names):
        entered.set()
        await release.wait()

    rig = Rig(slow)
    futures = [rig.add("a")]
    await entered.wait()
    for name in "bcd":
        futures.append(rig.add(name))
        await asyncio.sleep(0)
    release.set()
    assert [step.name for step in await asyncio.gather(*futures)] == list("abcd")
    assert rig.batches == [["a"], ["b", "c", "d"]]


async def test_large_results_are_spread_over_statements(monkeypatch):
    monkeypatch.setattr(writer_module, "BATCH_BYTES_MAX", 2)
    rig = Rig()
    await rig.write_all("abc")
    assert rig.batches == [["a", "b"], ["c"]]


async def test_writes_and_reads_are_repeated_until_the_database_is_back():
    errors = []

    async def away(_names=None):
        if errors:
            raise errors.pop()
        return "read"

    rig = Rig(away)
    errors += [DatabaseAway("down"), ConnectionResetError()]
    assert [step.name for step in await rig.write_all("ab")] == ["a", "b"]
    errors += [DatabaseAway("down"), ConnectionResetError()]
    assert await rig.writer.read(away) == "read"


async def test_only_the_invalid_write_of_a_batch_is_rejected():
    async def refuses(names):
        if "c" in names:
            raise asyncpg.CheckViolationError("bad row")

    steps = await Rig(refuses).write_all("abcde")
    assert [step if isinstance(step, Rejected) else step.name for step in steps] == [*"ab", Rejected("bad row"), *"de"]


@pytest.mark.parametrize("locked", ["c", ""], ids=["job row", "other lock"])
async def test_a_blocked_write_waits_alone(locked):
    is_blocked = True

    async def times_out(names):
        if is_blocked and "c" in names:
            raise DatabaseError("lock timeout") from asyncpg.LockNotAvailableError("timeout")

    rig = Rig(times_out, locked)
    blocked = rig.add("c")
    await rig.write_all("abde")
    await rig.write_all("f")
    assert not blocked.done()
    is_blocked = False
    assert (await blocked).name == "c"


async def test_a_wait_that_hangs_does_not_delay_results():
    async def hangs(names):
        if "w" in names:
            await asyncio.Event().wait()

    rig = Rig(hangs)
    waiting = rig.add("w", waits=True)
    assert (await rig.add("a")).name == "a"
    await rig.writer.close()
    assert not waiting.done()
