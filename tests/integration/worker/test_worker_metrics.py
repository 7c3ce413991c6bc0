"""The metrics endpoint against a real database in which counting the history never finishes."""

import asyncio

import aiohttp
import pytest

from rota import App, Settings
from rota.cli.worker_metrics import serve_metrics
from rota.io.net.loopback import free_port
from rota.queue.monitor.worker_stats import WorkerStats
from tests.postgres_servers import Psql

ENDLESS_HISTORY = """
    ALTER TABLE rota.ended_jobs RENAME TO aside;
    CREATE VIEW rota.ended_jobs AS SELECT aside.* FROM pg_sleep(600) LEFT JOIN rota.aside ON true"""


@pytest.mark.ci
async def test_open_jobs_are_exported_while_the_history_count_is_running(migrated_dsn: str, psql: Psql) -> None:
    psql(migrated_dsn, f"SELECT rota.enqueue('film'); {ENDLESS_HISTORY}")
    port = free_port()
    async with (
        asyncio.timeout(25),
        serve_metrics(App(settings=Settings(dsn=migrated_dsn, metrics_port=port)), WorkerStats),
        aiohttp.request("GET", f"http://127.0.0.1:{port}/metrics") as response,
    ):
        lines = [line for line in (await response.text()).splitlines() if line.startswith(("rota_jobs{", "rota_data"))]
    assert lines == ['rota_jobs{kind="film",state="queued"} 1.0', "rota_database_up 1.0"]
