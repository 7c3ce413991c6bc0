"""A reader finds the stream and the status of a job in any of several databases."""

import asyncio

import pytest

import rota
from rota.model.ids import Holder
from rota.queue.job import ClaimRequest
from rota.queue.streams import Append, Emitted
from tests.watching import bounded


@bounded
async def test_a_reader_finds_the_database_of_its_job(dsns):
    async with rota.App(settings=rota.Settings(databases=dsns)) as app:
        for name, other in (("eu", "us"), ("us", "eu")):
            job, store = await app.on(name).enqueue("work"), await app.on(name)._store()
            (claimed,) = await store.claim([ClaimRequest("work", 1, 3600, 1)], holder=Holder("here:1:aa"))
            await store.streams.append([Append(claimed.lease, 1, [Emitted(f'"{name}"')])])
            with pytest.raises(rota.JobNotFound):
                await anext(app.on(other).stream(job))
            with pytest.raises(rota.JobNotFound):
                await anext(app.on(other).watch(job))
            assert await anext(app.watch(job)) == await anext(app.on(name).watch(job))
            assert (await anext(app.stream(job))).value == name
            assert (await asyncio.to_thread(lambda job=job: next(app.sync.stream(job)))).value == name
