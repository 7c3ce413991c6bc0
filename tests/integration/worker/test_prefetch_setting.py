"""The setting that turns prefetching off."""

import pytest

from rota.worker.claiming import prefetch
from tests.integration.worker.test_prefetch import FOREVER_S
from tests.integration.worker.test_worker import made_bench, until, working

pytestmark = pytest.mark.ci


@pytest.mark.parametrize("enabled", [True, False])
async def test_a_backlog_is_prefetched_unless_the_setting_is_off(migrated_dsn, monkeypatch, enabled):
    for name, value in {"HORIZON_S": FOREVER_S, "WAIT_MAX_S": FOREVER_S, "SAMPLE_RUNS": 1}.items():
        monkeypatch.setattr(prefetch, name, value)
    async with made_bench(migrated_dsn, prefetch=enabled) as bench:

        @bench.app.job(limit=2)
        async def work() -> None: ...

        await bench.app.enqueue_many([bench.app.new(work) for _ in range(50)])
        async with working(bench.app):
            await until(lambda: bench.value("SELECT count(*) = 50 FROM rota.ended_jobs"), what="the jobs end")
        assert await bench.value("SELECT bool_or(heartbeat_at < started_at) FROM rota.jobs") is enabled
