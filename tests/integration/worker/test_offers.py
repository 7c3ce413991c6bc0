"""Whom a notification names, and who steps in. The regular poll never comes within these tests."""

import asyncio
import json

from rota.io.postgres.listener import Listener
from rota.queue.conditions import Served
from rota.queue.io.store import Store
from rota.worker.claiming.events import Notified
from rota.worker.claiming.io.claimer import Claimer
from tests.integration.worker.test_worker import NEVER_S, SOON_S, is_subscribed, sleepy, until, working

__all__ = ["sleepy"]


async def subscribe(bench, holder, *queues, no_slot=(), has_jobs=False):
    store = Store(bench.store.database, served=Served(queues or None, ()))
    await store.wait(holder, kinds=["kind"], seconds=NEVER_S, no_slot=no_slot, has_jobs=has_jobs)
    return store


async def test_a_notification_names_workers_of_the_queue_that_have_a_free_slot(sleepy):
    async def offered(call):
        await call
        payload = await asyncio.wait_for(heard.get(), SOON_S)
        return payload if payload == "kind" else json.loads(payload)[1:]

    def add(queue, count=1):
        return sleepy.app.enqueue_many([sleepy.app.new(kind, queue=queue) for _ in range(count)])

    @sleepy.app.job
    async def kind() -> None: ...

    heard = asyncio.Queue()
    await sleepy.conn.add_listener("rota_wake", lambda *args: heard.put_nowait(args[-1]))
    await subscribe(sleepy, "full", "a", no_slot=["kind"])
    assert await offered(add("a")) == [[], []]
    await subscribe(sleepy, "busy", "a", has_jobs=True)
    await subscribe(sleepy, "idle", "a")
    await subscribe(sleepy, "other", "b")
    assert await offered(add("a")) == [["idle"], ["busy"]]
    assert await offered(add("a", 5)) == [["idle", "busy"], []]
    assert await offered(add("b")) == [["other"], []]
    assert await offered(add(None)) == [["idle", "other"], ["busy"]]
    assert await offered(sleepy.store.relay("idle", kinds=["kind"])) == [["busy", "other"], []]
    for number in range(70):
        await subscribe(sleepy, f"{number:0120}", "c")
    assert await offered(sleepy.conn.execute("SELECT rota.offer_jobs('kind', 'c', 70, now())")) == "kind"


async def test_only_an_idle_worker_that_could_start_the_next_job_prevents_prefetching(sleepy):
    store = await subscribe(sleepy, "own", "a", "b")
    await sleepy.value("SELECT id FROM rota.enqueue_with('kind', '{}', queue => 'a')")
    await subscribe(sleepy, "full", "a", no_slot=["kind"])
    await subscribe(sleepy, "other", "b")
    assert await store._may_prefetch("own")
    await subscribe(sleepy, "idle", "a")
    assert not await store._may_prefetch("own")
    await sleepy.conn.execute("DELETE FROM rota.open_jobs")
    assert not await store._may_prefetch("own"), "the claim could take a job that arrives just then"


async def test_the_standby_steps_in_for_a_dead_worker_and_a_stopping_one_is_not_named(sleepy):
    @sleepy.app.job
    async def kind(ctx, payload: dict) -> None:
        if payload:
            await release.wait()

    release = asyncio.Event()
    async with working(sleepy.app) as worker:
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        await sleepy.app.enqueue(kind, {"blocks": True})
        await until(lambda: sleepy.value("SELECT has_jobs FROM rota.waiting"), what="the load is stored")
        await subscribe(sleepy, "dead")
        await sleepy.ends((await sleepy.app.enqueue(kind, {})).id, within_s=SOON_S)
        worker.stop()
        await until(lambda: sleepy.value("SELECT count(*) = 1 FROM rota.waiting"), what="it has unsubscribed")
        assert worker.running["kind"] == 1
        release.set()


async def test_a_job_for_full_workers_starts_when_its_transaction_commits_after_they_are_idle(sleepy):
    @sleepy.app.job(limit=1)
    async def kind(ctx, payload: dict) -> None:
        if payload:
            await release.wait()

    def row_is(condition):
        return until(
            lambda: sleepy.value(f"SELECT {condition} FROM rota.waiting WHERE holder <> 'full'"), what=condition
        )

    release = asyncio.Event()
    async with working(sleepy.app), sleepy.store.database.acquire() as conn:
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        await subscribe(sleepy, "full", no_slot=["kind"])
        await sleepy.app.enqueue(kind, {"blocks": True})
        await row_is("no_slot = '{kind}'")
        async with conn.transaction():
            job_id = await conn.fetchval("SELECT id FROM rota.enqueue_with('kind', '{}')")
            release.set()
            await row_is("no_slot = '{}'")
        await sleepy.ends(job_id, within_s=SOON_S)


async def test_the_named_worker_admits_a_job_with_a_key(sleepy):
    @sleepy.app.job
    async def kind() -> None: ...

    async with working(sleepy.app):
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        await subscribe(sleepy, "busy", has_jobs=True)
        await sleepy.ends((await sleepy.app.enqueue(kind, order_key="a")).id, within_s=SOON_S)


async def test_a_notification_during_an_empty_claim_causes_another_claim(sleepy, monkeypatch):
    take, jobs = Claimer.take, []

    async def take_then_enqueue(self, requests):
        claimed = await take(self, requests)
        if not jobs:
            jobs.append(await sleepy.app.enqueue(kind))
            worker._claim_loop.handle(Notified(["kind"]))
        return claimed

    @sleepy.app.job
    async def kind() -> None: ...

    monkeypatch.setattr(Listener, "_on_notification", lambda *_: None)
    async with working(sleepy.app) as worker:
        await until(lambda: is_subscribed(sleepy), what="the worker sleeps")
        monkeypatch.setattr(Claimer, "take", take_then_enqueue)
        worker._look_again()
        await until(lambda: jobs, what="the enqueue")
        await sleepy.ends(jobs[0].id, within_s=SOON_S)
