"""The completion of a failed try waits until its job's interrupted commands are recorded, but never for long."""

import asyncio
import threading
from contextlib import suppress
from types import SimpleNamespace

import pytest

import rota
from rota.errors import DatabaseAway
from rota.interfaces.commands import Call
from rota.io.clock import lease_clock
from rota.io.postgres.database import Database, Target
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.io.store import Store
from rota.queue.job import State
from rota.slots.client.io.health import ServerHealth
from rota.worker.handlers.handler import make_handler
from rota.worker.io import exec_health
from rota.worker.io.leases.heartbeat import FinalWrites
from rota.worker.io.tasks import BackgroundTasks
from rota.worker.io.worker import Worker
from tests.integration.worker.test_worker import until
from tests.unit.worker.io.leases.test_final_writes import claimed

LONG_S = 3600


class SlowDatabase:
    """Holds each write until `commit` is set. A read finds one older failure."""

    def __init__(self):
        self.commit, self.written, self.error = asyncio.Event(), [], None
        self.begun = 0

    async def through(self, _fetch, name, *args):
        if name == "machine_failures.sql":
            return [("older", "call")]
        self.begun += 1
        await self.commit.wait()
        if self.error is not None:
            raise self.error
        self.written.append(args[:5])
        return []


@pytest.fixture
def database():
    return SlowDatabase()


@pytest.fixture
def health(database, monkeypatch):
    monkeypatch.setattr(exec_health, "WAIT_S_MAX", LONG_S)
    background = BackgroundTasks()
    return exec_health.ExecHealth(
        Database(Target("postgresql://unused")),
        through=database.through,
        in_background=lambda work: background.start(work()),
    )


async def is_waiting(task):
    await asyncio.sleep(3 * exec_health.PAUSE_S)
    return not task.done()


async def test_a_completion_waits_for_the_records_of_its_own_job(health, database):
    health.interrupted("read", "bad", "job", "call", "It hangs.")
    waiting = asyncio.create_task(health.wait_for_records("job", lease_ends_at=lease_clock() + LONG_S))
    assert await is_waiting(waiting)
    assert not health.is_recording("other job")
    database.commit.set()
    await asyncio.wait_for(waiting, 30)
    assert database.written == [("read", "bad", "job", "call", "It hangs.")]


async def test_a_failed_try_reports_only_its_overdue_calls_that_are_still_open(health):
    client, reported = ServerHealth(changed=lambda _failing: None), []

    def watching(service, job, *, is_overdue):
        call = Call(service, name=job, _health=health, _is_overdue=lambda: is_overdue)
        return client.watching(call, lambda: reported.append(service))

    with (
        watching("overdue", "job", is_overdue=True),
        watching("healthy", "job", is_overdue=False),
        watching("of another job", "other job", is_overdue=True),
    ):
        with suppress(ValueError), watching("ended", "job", is_overdue=True):
            raise ValueError("It has failed.")
        health.try_failed("job")
        assert not health.is_recording("job")  # An open call alone delays nothing.
    assert reported == ["overdue"]


async def test_many_interruptions_use_two_connections(health, database):
    for number in range(10):
        health.interrupted("read", "bad", "job", f"call {number}", "")
    waiting = asyncio.create_task(health.wait_for_records("job", lease_ends_at=lease_clock() + LONG_S))
    assert await is_waiting(waiting)
    assert database.begun == 2
    database.commit.set()
    await asyncio.wait_for(waiting, 30)
    assert len(database.written) == 10


async def test_a_write_that_fails_is_logged_and_ends_the_wait(health, database, caplog):
    database.error = DatabaseAway("It restarts.")
    database.commit.set()
    health.interrupted("read", "bad", "job", "call", "")
    await asyncio.wait_for(health.wait_for_records("job", lease_ends_at=lease_clock() + LONG_S), 30)
    assert not health.is_recording("job")
    assert "interrupted command not recorded" in caplog.text


@pytest.mark.parametrize(("lease_left_s", "waited_s"), [(60, 2), (3, 1.5), (0, 0), (-100, 0)])
async def test_the_wait_is_short_and_leaves_half_of_the_lease(health, monkeypatch, lease_left_s, waited_s):
    now = 100.0

    async def sleep(seconds):
        nonlocal now
        now += seconds

    monkeypatch.undo()
    monkeypatch.setattr(exec_health, "lease_clock", lambda: now)
    health.interrupted("read", "bad", "job", "call", "")
    await asyncio.sleep(0)
    monkeypatch.setattr(exec_health, "asyncio", SimpleNamespace(sleep=sleep))
    await health.wait_for_records("job", lease_ends_at=now + lease_left_s)
    assert now - 100 == pytest.approx(waited_s, abs=2 * exec_health.PAUSE_S)


async def test_a_retry_in_the_same_worker_reads_the_unwritten_failures_of_its_job_and_service(health, database):
    health.interrupted("read", "bad", "job", "call", "")
    health.interrupted("write", "of another service", "job", "call", "")
    health.interrupted("read", "of another job", "other job", "call", "")
    assert await health.failures("read", "job") == [("bad", "call"), ("older", "call")]
    database.commit.set()
    await health.wait_for_records("job", lease_ends_at=lease_clock() + LONG_S)
    assert await health.failures("read", "job") == [("older", "call")]


async def test_only_a_failed_try_waits_and_a_shutdown_still_writes_it(monkeypatch):
    """The first two jobs have a record that is not stored yet."""
    written, commit = [], asyncio.Event()

    async def finish(_store, finishes):
        written.extend(finishes)
        return {one.lease.job_id: State.DONE for one in finishes}

    async def film(ctx: rota.Context) -> None:
        if ctx.id != succeeds.id:
            raise OSError("It fails.")

    monkeypatch.setattr(Store, "finish", finish)
    monkeypatch.setattr(exec_health, "WAIT_S_MAX", LONG_S)
    monkeypatch.setattr(exec_health.ExecHealth, "failed", lambda *_: commit.wait())
    worker = Worker({"film": make_handler(film, kind=KindSettings("film"))}, target=Target("postgresql:///"))
    worker._loop = asyncio.get_running_loop()
    health, completer = worker._pending._exec_health, worker._completer
    fails, succeeds, fails_without_call = jobs = [claimed(number) for number in (1, 2, 3)]
    completing = asyncio.create_task(completer.run())
    worker._slots.held.add_running(jobs)
    health.interrupted("read", "bad", str(succeeds.id), "call", "")
    with health.open_call(str(fails.id), lambda: health.interrupted("read", "bad", str(fails.id), "call", "")):
        worker._executor.start([fails], sent_at=lease_clock())
        await until(lambda: completer.waiting or written, what="the first job has ended")
    assert not await completer.flush(timeout_s=3 * exec_health.PAUSE_S)
    worker._executor.start([succeeds, fails_without_call], sent_at=lease_clock())
    await until(lambda: len(written) >= 2, what="two completions are written")
    assert not await completer.flush(timeout_s=3 * exec_health.PAUSE_S)
    assert {one.lease for one in written} == {succeeds.lease, fails_without_call.lease}
    final = worker._pending.add_to_final_writes(FinalWrites([], [], threading.Thread()))
    assert [one.lease for one in final.finishes] == [fails.lease]
    commit.set()
    assert await completer.flush(timeout_s=30)
    assert written[2].lease == fails.lease
    completing.cancel()
