"""A signal reaches its job in any of several databases."""

import asyncio

import asyncpg
import pytest

import rota


async def test_a_signal_finds_the_database_of_its_job(dsns):
    async with rota.App(settings=rota.Settings(databases=dsns)) as app:
        for name, other in (("eu", "us"), ("us", "eu")):
            job = await app.on(name).enqueue("work")
            with pytest.raises(rota.JobNotFound):
                await app.on(other).signal(job, "a")
            assert await app.signal(job, "a") is True
            assert await asyncio.to_thread(app.sync.signal, job, "b") is True
            conn = await asyncpg.connect(dsns[name])
            try:
                assert await app.signal(job, "c", conn=conn) is True
                assert await conn.fetchval("SELECT array_agg(name ORDER BY name) FROM rota.steps") == ["a", "b", "c"]
            finally:
                await conn.close()
