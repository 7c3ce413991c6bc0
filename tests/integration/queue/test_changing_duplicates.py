"""A job with a queued-scope key gets its completion written, however often its queued duplicate changes."""

import asyncio
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta

import asyncpg
import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.io.store import Store, completions
from rota.queue.job import ClaimRequest, Dedupe, Finish, NewJob, Outcome, Release, State
from tests.integration.queue.test_lock_order import BLOCKED, MODES
from tests.integration.worker.test_worker import made_bench, until, working

pytestmark = pytest.mark.ci

HOLDER = Holder("here:1:aa")
LATER = datetime.now(UTC) + timedelta(days=1)


class Contended(Store):
    """Before each attempt to requeue a job its duplicate is claimed, and a new one commits during the attempt."""

    producer: asyncpg.Connection
    key: Dedupe

    def __init__(self, database: Database) -> None:
        super().__init__(database)
        self._real_fetch, self._sql.fetch = self._sql.fetch, self._fetch

    async def _fetch(self, name, /, *args, **named):
        if name not in ("release.sql", "sweep.sql"):
            return await self._real_fetch(name, *args, **named)
        await self.claim([ClaimRequest("work", 1, 1e6, 3)], holder=HOLDER, now=LATER)
        async with self.producer.transaction():
            await self.enqueue(NewJob("work", dedupe=self.key), conn=self.producer)
            attempt = asyncio.create_task(self._real_fetch(name, *args, **named))

            async def waits_or_ended() -> bool:
                return attempt.done() or (await self.database.fetch(BLOCKED))[0][0] > 0

            await until(waits_or_ended, what="the attempt meets the duplicate")
        return await attempt


@pytest.fixture
async def store(any_migrated_dsn: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Contended]:
    monkeypatch.setattr(completions, "KEYED_WAIT_MS", 25_000)
    made = Contended(Database(Target(any_migrated_dsn)))
    made.producer = await asyncpg.connect(any_migrated_dsn)
    yield made
    await made.producer.close()
    await made.database.stop()


async def disown_and_sweep(store: Store, lease) -> None:
    assert await store.disown(HOLDER, known=[], before=LATER) == 1
    await store.sweep()


WAYS_BACK = {
    "snooze": lambda store, lease: store.release([Release(lease, wait_s=0.0, keyed=True)]),
    "give back unstarted": lambda store, lease: store.release([Release(lease, keyed=True, unstart_s=60.0)]),
    "retry": lambda store, lease: store.finish([Finish(lease, Outcome.RETRY, keyed=True)]),
    "again": lambda store, lease: store.finish([Finish(lease, Outcome.AGAIN, keyed=True)]),
    "again with a follow-up": lambda store, lease: store.finish(
        [Finish(lease, Outcome.AGAIN, keyed=True, follow_ups=(NewJob("next"),))]
    ),
    "sweep": lambda store, lease: store.sweep(now=LATER),
    "disown": disown_and_sweep,
}


@pytest.mark.parametrize("way", WAYS_BACK)
async def test_a_job_waits_when_each_attempt_meets_a_new_duplicate(store: Contended, way: str) -> None:
    modes = ("queued", "replace", "merge", "debounce")
    for mode in modes:
        store.key = MODES[mode](mode)
        await store.database.fetch("DELETE FROM rota.open_jobs WHERE kind = 'work'")
        await store.enqueue(NewJob("work", dedupe=rota.queued_key(mode)))
        (job,) = await store.claim([ClaimRequest("work", 1, 300.0, 3)], holder=HOLDER)
        await WAYS_BACK[way](store, job.lease)
        assert (await store.show(job.id))[0].state is State.QUEUED, mode
        assert len(await store.steps.dependencies(job.id, None)) == (mode != "merge")
    follow_ups = await store.database.fetch("SELECT id FROM rota.open_jobs WHERE kind = 'next'")
    assert len(follow_ups) == (len(modes) if "follow-up" in way else 0)


@pytest.mark.soak
async def test_a_worker_completes_every_job_beside_a_busy_producer(migrated_dsn: str) -> None:
    async with made_bench(migrated_dsn, poll_s=0.02) as bench:
        seen = set()

        @bench.app.job(max_tries=1, limit=8, lease_s=600)
        async def refresh(ctx: rota.Context) -> rota.Snooze | None:
            first = ctx.job.id not in seen
            seen.add(ctx.job.id)
            return rota.Snooze(0) if first else None

        async def none_is_open() -> bool:
            return not await bench.value("SELECT count(*) FROM rota.open_jobs")

        async with working(bench.app):
            while len(seen) < 150:
                async with bench.conn.transaction():
                    await bench.app.enqueue(refresh, dedupe=rota.queued_key("k"), conn=bench.conn)
                    await asyncio.sleep(0.005)
            await until(none_is_open, what="every job has ended")
        assert await bench.value("SELECT array_agg(DISTINCT state) FROM rota.jobs") == ["done"]
