"""A rate-limited kind continues when its window has room again, without waiting for the worker's next poll."""

import asyncio

import pytest

import rota

pytestmark = pytest.mark.soak


async def test_a_backlog_continues_without_a_poll(migrated_dsn):
    app = rota.App(dsn=migrated_dsn).override(poll_s=60)

    @app.task(rate=rota.Rate(2, per_s=1))
    async def send_sms(number: int) -> int:
        return number

    async with app:
        jobs = await app.enqueue_many([send_sms.new(number) for number in range(6)])
        worker = app.worker()
        running = asyncio.create_task(worker.run())
        try:
            assert [await app.result(job, timeout_s=50) for job in jobs] == list(range(6))
        finally:
            worker.stop()
            await running
