"""A worker that mutes a kind's notifications loses no wake-up. The regular poll never comes within these tests."""

import asyncio
from contextlib import asynccontextmanager

import asyncpg
import pytest

from rota.queue.io.store import Store
from rota.worker.claiming import muting, offers
from rota.worker.claiming.io import muting_loop
from tests.integration.worker.test_worker import NEVER_S, SOON_S, is_subscribed, made_bench, sleepy, until, working

__all__ = ["sleepy"]

MUTED = "SELECT count(*) FROM rota.waiting WHERE 'kind' = ANY (muted)"
ENQUEUE = "SELECT id FROM rota.enqueue('kind')"


@asynccontextmanager
async def muted(bench, monkeypatch):
    """Runs a worker that has muted `kind`, until `end_stream` is called."""
    monkeypatch.setattr(muting, "NOTIFICATIONS_MAX", 1)
    monkeypatch.setattr(muting, "KIND_MIN", 1)
    monkeypatch.setattr(muting, "WINDOW_S", NEVER_S)
    monkeypatch.setattr(muting_loop, "MUTE_S", NEVER_S)
    async with working(bench.app) as worker:
        await until(lambda: is_subscribed(bench), what="the worker sleeps")
        for _ in range(2):
            await bench.ends(await bench.value(ENQUEUE), within_s=SOON_S)
        await until(lambda: bench.value(MUTED), what="the kind is muted")
        yield worker


def end_stream(worker, monkeypatch):
    """Makes the worker unmute, and treat the muting as expired."""
    monkeypatch.setattr(muting, "NOTIFICATIONS_MAX", 1000)
    monkeypatch.setattr(muting, "WINDOW_S", 0.05)
    state = worker._muting_loop.muting
    state._expires_at["kind"] = 0
    return state


@asynccontextmanager
async def connected(dsn):
    conn = await asyncpg.connect(dsn)
    try:
        yield conn
    finally:
        await conn.close()


async def test_a_stream_runs_without_notifications_and_the_worker_then_sleeps_again(sleepy, monkeypatch):
    @sleepy.app.job
    async def kind() -> None: ...

    heard = []
    async with muted(sleepy, monkeypatch) as worker:
        await sleepy.conn.add_listener("rota_wake", lambda *args: heard.append(args[-1]))
        for _ in range(5):
            await sleepy.ends((await sleepy.app.enqueue(kind)).id, within_s=SOON_S)
        assert heard == []
        state = end_stream(worker, monkeypatch)
        await until(lambda: not state.polled, what="the polling ends")
        await sleepy.ends(await sleepy.value(ENQUEUE), within_s=SOON_S)
        await until(lambda: heard, what="a notification")


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
async def test_the_worker_polls_until_a_transaction_without_a_notification_ends(sleepy, migrated_dsn, monkeypatch, end):
    @sleepy.app.job
    async def kind() -> None: ...

    needs_polling, checks = Store.needs_polling, []

    async def recorded(*args, **options):
        checks.append(await needs_polling(*args, **options))
        return checks[-1]

    monkeypatch.setattr(Store, "needs_polling", recorded)
    async with muted(sleepy, monkeypatch) as worker, connected(migrated_dsn) as producer:
        await producer.execute("BEGIN")
        job_id = await producer.fetchval(ENQUEUE)
        state = end_stream(worker, monkeypatch)
        await until(lambda: len(checks) > 2, what="checks for open transactions", within_s=SOON_S)
        assert not await sleepy.value(MUTED)
        await producer.execute(end)
        if end == "COMMIT":
            await sleepy.ends(job_id, within_s=SOON_S)
        await until(lambda: not state.polled, what="the polling ends")


async def test_an_old_snapshot_does_not_extend_a_muting(any_migrated_dsn):
    async with made_bench(any_migrated_dsn) as bench, connected(any_migrated_dsn) as producer:
        heard = asyncio.Event()
        await bench.conn.add_listener("rota_wake", lambda *_: heard.set())
        await bench.store.wait("worker", kinds=["kind"], seconds=NEVER_S)
        await bench.store.mute("worker", kinds=["kind"], seconds=0.2)
        await producer.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        await asyncio.sleep(0.25)
        await producer.execute(f"{ENQUEUE}; COMMIT")
        await until(heard.is_set, what="a notification", within_s=SOON_S)


async def test_the_next_worker_that_mutes_a_kind_takes_over_its_open_transactions(any_migrated_dsn):
    async with made_bench(any_migrated_dsn) as bench, connected(any_migrated_dsn) as producer:
        for holder in ("first", "next"):
            await bench.store.wait(holder, kinds=["kind"], seconds=NEVER_S)
        await bench.store.mute("first", kinds=["kind"], seconds=NEVER_S)
        await producer.execute(f"BEGIN; {ENQUEUE}")
        await bench.store.mute("first", kinds=[], seconds=NEVER_S)
        assert await bench.store.needs_polling("first", kinds=["kind"]) == {"kind"}
        await bench.store.mute("next", kinds=["kind"], seconds=NEVER_S)
        assert await bench.store.needs_polling("first", kinds=["kind"]) == set()


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("at_exit", [False, True])
async def test_a_full_worker_leaves_the_jobs_to_a_sleeping_one(sleepy, migrated_dsn, monkeypatch, at_exit):
    @sleepy.app.job(limit=1)
    async def kind(ctx, payload: dict) -> None:
        if payload:
            sleepy.ran.append("started")
            await release.wait()

    release = asyncio.Event()
    async with made_bench(migrated_dsn, poll_s=NEVER_S) as other, muted(sleepy, monkeypatch) as worker:

        @other.app.job("kind")
        async def same_kind() -> None: ...

        await sleepy.app.enqueue(kind, {"blocks": True})
        await until(lambda: sleepy.ran, what="the only slot is taken")
        if at_exit:
            monkeypatch.setattr(offers, "RELAY_S", NEVER_S)
        async with working(other.app):
            listeners = (
                "SELECT count(*) = 2 FROM pg_stat_activity WHERE datname = current_database() AND query ~ '^LISTEN'"
            )
            await until(lambda: sleepy.value(listeners), what="both workers listen")
            await until(lambda: sleepy.value("SELECT count(*) = 2 FROM rota.waiting"), what="both have subscribed")
            await asyncio.sleep(0.2)  # The new worker claims once more, which could hide a missing notification.
            job_id = await sleepy.value(ENQUEUE)
            if at_exit:
                worker.stop()
                release.set()
            assert (await sleepy.ends(job_id, within_s=SOON_S)).leased_by != worker.holder
