"""Keys are locked in one order, so no single call deadlocks with another."""

import asyncio
import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

import asyncpg
import psycopg
import pytest

import rota
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.queue.client.io import batches, bulk
from rota.queue.io.store import Store, completions
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, Release, Scope, State
from rota.worker.io.execution.ctx.finish_with import FinishWith
from tests.integration.worker.test_finish_with import FakeHost
from tests.integration.worker.test_worker import until

HOLDER = Holder(FakeHost.holder)
MODES = {
    "open": rota.open_key,
    "queued": rota.queued_key,
    "forever": rota.forever_key,
    "replace": rota.replace_key,
    "merge": rota.merge_key,
    "debounce": lambda key: rota.debounce_key(key, wait_s=0.001),
    "throttle": lambda key: rota.throttle_key(key, window_s=0.05),
}
BLOCKED = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pg_blocking_pids(pid) <> '{}'"


def jobs(*keys: str) -> list[NewJob]:
    """Returns jobs for descriptions such as `replace a`."""
    return [NewJob("work", dedupe=MODES[mode](key)) for mode, key in map(str.split, keys)]


@pytest.fixture
async def store(any_migrated_dsn: str, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Store]:
    """A store that waits for keys long enough for PostgreSQL to report a deadlock."""
    monkeypatch.setattr(completions, "KEYED_WAIT_MS", 25_000)
    database = Database(Target(any_migrated_dsn), size=8)
    yield Store(database)
    await database.stop()


@asynccontextmanager
async def connected(store: Store) -> AsyncIterator[asyncpg.Connection]:
    conn = await asyncpg.connect(store.database.target.dsn)
    try:
        yield conn
    finally:
        await conn.close()


@asynccontextmanager
async def uncommitted(store: Store, *keys: str) -> AsyncIterator[None]:
    """Another transaction holds these keys, and rolls back at the end."""
    async with connected(store) as conn:
        await conn.execute("BEGIN")
        await bulk.copy_on(conn, jobs(*keys), schema="rota")
        yield


async def enqueue(store: Store, *keys: str) -> list[rota.Enqueued]:
    async with connected(store) as conn, conn.transaction():
        return await bulk.copy_on(conn, jobs(*keys), schema="rota")


async def blocked(store: Store, work, *, waiting: int) -> asyncio.Task:
    """Starts a call, and returns once `waiting` sessions are waiting for a lock."""
    task = asyncio.create_task(work)

    async def waits() -> bool:
        assert not task.done(), f"the call did not wait: {task}"
        return (await store.database.fetch(BLOCKED))[0][0] >= waiting

    await until(waits, what="the call waits for a lock")
    return task


async def running(store: Store, key: str):
    await enqueue(store, key)
    (job,) = await store.claim([ClaimRequest("work", 1, 300.0, 3)], holder=HOLDER)
    return job


@pytest.mark.ci
async def test_a_call_that_waits_for_a_key_holds_no_later_key(store: Store) -> None:
    async with connected(store) as holder, connected(store) as caller, connected(store) as other:
        await other.execute("SET lock_timeout = '5s'")
        for number, (first, second) in enumerate(itertools.product(MODES, repeat=2)):
            # "Z" comes before "a" in bytes, and after it in most collations.
            early, late = f"{first} Z{number}", f"{second} a{number}"
            await holder.execute("BEGIN")
            await bulk.copy_on(holder, jobs(early), schema="rota")
            call = await blocked(store, bulk.copy_on(caller, jobs(late, early), schema="rota"), waiting=1)
            (probe,) = await bulk.copy_on(other, jobs(late), schema="rota")
            await holder.execute("ROLLBACK")
            assert probe.created and (await call)[1].created, (early, late)


async def test_no_deadlock_when_a_key_holder_ends_during_the_call(store: Store) -> None:
    holder = await running(store, "open a")
    async with uncommitted(store, "open z"):
        first = await blocked(store, enqueue(store, "open a", "open b", "open z"), waiting=1)
        await store.finish([Finish(holder.lease, Outcome.DONE)])
        second = await blocked(store, enqueue(store, "open a", "open b"), waiting=2)
    (a, b, z), (new_a, same_b) = await asyncio.gather(first, second)
    assert (a.id, b.id) == (holder.id, same_b.id)
    assert [one.created for one in (a, b, z, new_a, same_b)] == [False, True, True, True, False]


async def test_no_deadlock_between_calls_with_mixed_key_modes(store: Store) -> None:
    async with uncommitted(store, "queued z"):
        first = await blocked(store, enqueue(store, "replace a", "queued b", "queued z"), waiting=1)
        second = await blocked(store, enqueue(store, "queued a", "replace b"), waiting=2)
    created, found = await asyncio.gather(first, second)
    assert [one.id for one in found] == [one.id for one in created[:2]]


async def test_the_first_job_with_a_key_is_created_whatever_its_mode(store: Store) -> None:
    first, second = await enqueue(store, "replace a", "queued a")
    assert (first.created, second.created, second.id) == (True, False, first.id)


async def by_the_worker(store: Store, job, follow_ups: list[NewJob]) -> None:
    await store.finish([Finish(job.lease, Outcome.DONE, follow_ups=tuple(follow_ups))])


async def run_again(store: Store, job, follow_ups: list[NewJob]) -> None:
    keyed = job.dedupe_scope is Scope.QUEUED
    await store.finish([Finish(job.lease, Outcome.AGAIN, follow_ups=tuple(follow_ups), keyed=keyed)])


async def by_the_handler(store: Store, job, follow_ups: list[NewJob]) -> None:
    async with connected(store) as conn:
        await FinishWith(conn, lease=job.lease, host=FakeHost(*follow_ups), result=None)


async def by_a_thread(store: Store, job, follow_ups: list[NewJob]) -> None:
    def write() -> None:
        with psycopg.connect(store.database.target.dsn) as conn:
            FinishWith(conn, lease=job.lease, host=FakeHost(*follow_ups), result=None).write()

    await asyncio.to_thread(write)


@pytest.mark.ci
@pytest.mark.parametrize("reuses_key", [False, True])
@pytest.mark.parametrize(
    ("complete", "own"),
    [
        (by_the_worker, "open m"),
        (by_the_handler, "open m"),
        (by_a_thread, "open m"),
        (run_again, "open m"),
        (run_again, "queued m"),
    ],
)
async def test_no_deadlock_with_a_completion_that_has_follow_ups(store: Store, complete, own, reuses_key) -> None:
    job = await running(store, own)
    follow_ups = jobs("open z", *[own] * reuses_key, "open a")
    async with uncommitted(store, "open g"):
        adding = await blocked(store, enqueue(store, "open a", "open g", own), waiting=1)
        completing = await blocked(store, complete(store, job, follow_ups), waiting=2)
    await asyncio.gather(adding, completing)
    rows = await store.database.fetch("SELECT dedupe_key FROM rota.open_jobs WHERE state = 'queued' ORDER BY 1")
    own_is_queued = reuses_key or complete is run_again
    waits_for_duplicate = complete is run_again and own == "queued m"
    assert [row[0] for row in rows] == ["a", "g", *["m"] * own_is_queued, "z", *[None] * waits_for_duplicate]


async def test_follow_ups_keep_their_order_around_the_key_of_their_job(store: Store) -> None:
    await by_the_worker(store, await running(store, "open m"), jobs("open z", "open a", "open y"))
    assert [row[0] for row in await store.database.fetch("SELECT dedupe_key FROM rota.open_jobs ORDER BY id")] == [
        *"zay"
    ]


async def test_a_cancelled_job_adds_no_keyed_follow_ups_in_the_transaction_of_its_handler(store: Store) -> None:
    job = await running(store, "open m")
    await store.cancel([job.id])
    async with connected(store) as conn, conn.transaction():
        with pytest.raises(rota.LeaseLost):
            await FinishWith(conn, lease=job.lease, host=FakeHost(*jobs("open a")), result=None)
    assert [row[0] for row in await store.database.fetch("SELECT id FROM rota.open_jobs")] == [job.id]


@pytest.mark.parametrize("command", ["cancel", "move"])
async def test_no_deadlock_with_a_command_on_several_jobs(store: Store, command: str) -> None:
    ids = [one.id for one in await enqueue(store, "queued z", "queued a")]
    async with uncommitted(store, "open g"):
        adding = await blocked(store, enqueue(store, "replace a", "open g", "replace z"), waiting=1)
        work = store.cancel(ids) if command == "cancel" else store.move(ids, priority=9)
        changing = await blocked(store, work, waiting=2)
    _, states = await asyncio.gather(adding, changing)
    assert states == dict.fromkeys(ids, State.CANCELLED if command == "cancel" else State.QUEUED)


@pytest.mark.soak
async def test_random_calls_beside_completions_do_not_deadlock(store: Store) -> None:
    def some(random: Random) -> list[NewJob]:
        return jobs(*(f"{random.choice(list(MODES))} {random.choice('abcde')}" for _ in range(random.randint(1, 6))))

    async def produce(random: Random) -> None:
        async with connected(store) as conn:
            for _ in range(60):
                if random.random() < 0.2:
                    await batches.add_on(conn, some(random), then=None, schema="rota")
                    continue
                async with conn.transaction():
                    added = await bulk.copy_on(conn, some(random), schema="rota")
                    await asyncio.sleep(random.random() * 0.003)
                if random.random() < 0.1:
                    await store.cancel([one.id for one in added])

    async def work(random: Random) -> int:
        completed = 0
        while not producers.done():
            for job in await store.claim([ClaimRequest("work", 2, 300.0, 1000)], holder=HOLDER):
                if random.random() < 0.25:
                    await store.release([Release(job.lease, keyed=job.dedupe_scope is Scope.QUEUED)])
                else:
                    await random.choice([by_the_worker, run_again])(store, job, some(random))
                completed += 1
        return completed

    producers = asyncio.gather(*(produce(Random(seed)) for seed in range(4)))
    _, *completed = await asyncio.gather(producers, *(work(Random(seed)) for seed in range(4, 7)))
    assert sum(completed) > 0
    assert await store.database.fetch("SELECT id FROM rota.open_jobs WHERE state = 'leased'") == []
