"""What the heartbeat thread writes before the process exits, including the pending completions."""

import asyncio
import contextlib
import threading
from collections.abc import Iterable
from datetime import UTC, datetime
from uuid import UUID

import pytest
from msgspec import structs

import rota
from rota.io.clock import lease_clock
from rota.io.postgres.database import Target
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.io.store import Store
from rota.queue.job import ClaimedJob, Finish, Outcome, State
from rota.worker.completions import transitions
from rota.worker.handlers.handler import make_handler
from rota.worker.io.leases.heartbeat import FinalWrites
from rota.worker.io.leases.table import LockedLeaseTable
from rota.worker.io.worker import Worker

NOW = datetime(2026, 3, 1, tzinfo=UTC)


def claimed(number: int, epoch: int = 1) -> ClaimedJob:
    return ClaimedJob(
        Lease(JobId(UUID(int=number)), epoch),
        "film",
        None,
        "{}",
        0,
        1,
        3,
        run_after_unix=NOW.timestamp(),
        created_at_unix=NOW.timestamp(),
        dedupe_scope=None,
        progress=None,
        trace=None,
    )


async def test_a_completion_in_flight_is_written_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """A blocked event loop may not have sent it. The job would then lose a try and run again."""
    in_flight = asyncio.Event()

    async def never_answered(store: Store, finishes: Iterable[Finish]) -> dict[JobId, State]:
        in_flight.set()
        return await asyncio.Future()

    async def film(ctx: rota.Context) -> None:
        if ctx.id != JobId(UUID(int=1)):
            await asyncio.Event().wait()

    monkeypatch.setattr(Store, "finish", never_answered)
    worker = Worker({"film": make_handler(film, kind=KindSettings("film"))}, target=Target("postgresql:///"))
    ended, stuck, innocent = (claimed(number) for number in (1, 2, 3))
    completing = asyncio.create_task(worker._completer.run())
    worker._slots.held.add_running([ended, stuck, innocent])
    worker._executor.start([ended, stuck, innocent], sent_at=lease_clock())
    async with asyncio.timeout(30):
        await in_flight.wait()
    final = worker._final_writes(stuck.lease)
    assert {finish.lease: finish.outcome for finish in final.finishes} == {
        ended.lease: Outcome.DONE,
        stuck.lease: Outcome.RETRY,
    }
    assert [release.lease for release in final.releases] == [innocent.lease]
    for task in (completing, *worker._executor._tasks):
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


async def test_a_job_that_notices_its_abandoned_lease_early_is_still_given_back(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The job steps while the final writes are being collected, and ends without a completion."""
    stepped = threading.Event()

    async def film(ctx: rota.Context) -> None:
        while True:
            await asyncio.sleep(0)

    abandon = LockedLeaseTable.abandon

    def abandon_and_wait(leases: LockedLeaseTable) -> None:
        abandon(leases)
        stepped.wait(30)

    monkeypatch.setattr(LockedLeaseTable, "abandon", abandon_and_wait)
    worker = Worker({"film": make_handler(film, kind=KindSettings("film"))}, target=Target("postgresql:///"))
    stuck, innocent = claimed(1), claimed(2)
    worker._slots.held.add_running([stuck, innocent])
    worker._executor.start([stuck, innocent], sent_at=lease_clock())
    collecting = asyncio.create_task(asyncio.to_thread(worker._final_writes, stuck.lease))
    async with asyncio.timeout(30):
        await worker._executor.wait_idle()
    stepped.set()
    final = await collecting
    assert [finish.lease for finish in final.finishes] == [stuck.lease]
    assert [release.lease for release in final.releases] == [innocent.lease]


async def test_a_start_that_the_claim_recorded_is_withdrawn_only_if_the_job_has_not_begun():
    async def film(ctx: rota.Context):
        await asyncio.Event().wait()

    worker = Worker(
        {"film": make_handler(film, kind=KindSettings("film", at_most_once=True))}, target=Target("postgresql:///")
    )
    stuck, running, waiting = (structs.replace(claimed(number), _start_recorded=True) for number in (1, 2, 3))
    worker._slots.held.add_running([stuck, running, waiting])
    worker._executor.start([running, stuck], sent_at=lease_clock())
    await asyncio.sleep(0)
    worker._executor.start([waiting], sent_at=lease_clock())
    final = worker._final_writes(stuck.lease)
    assert {one.lease: one.unstart_s for one in final.releases} == {running.lease: None, waiting.lease: 0}
    worker._executor.give_back_all()
    await worker._executor.wait_idle()


async def test_a_second_completion_of_a_job_is_kept_when_the_first_is_confirmed() -> None:
    """The job was released, and this worker claimed it again before the release was confirmed."""

    async def film(ctx: rota.Context) -> None: ...

    worker = Worker({"film": make_handler(film, kind=KindSettings("film"))}, target=Target("postgresql:///"))
    first, second = claimed(1), claimed(1, epoch=2)
    worker._slots.held.add_running([first, second])
    released, done = transitions.give_back(first), Finish(second.lease, Outcome.DONE)
    worker._pending.add(first, released)
    worker._pending.flush()
    worker._pending.add(second, done)
    worker._pending.confirm([(released, State.QUEUED)])
    assert worker._pending.add_to_final_writes(FinalWrites([], [], threading.Thread())).finishes == [done]
    assert worker._pending.kind_of(second.lease.job_id) == "film"
    worker._pending.flush()
    worker._pending.confirm([(done, State.DONE)])
    assert worker._pending.kind_of(second.lease.job_id) == ""
