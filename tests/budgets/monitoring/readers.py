"""Uses each page of the console, each filter of `rota jobs list` and the metrics, and records their statements."""

from collections.abc import Awaitable
from unittest import mock

import rota
from rota.cli.worker_metrics import _queue_metrics
from rota.console.io.state import LoopState
from rota.queue.io.store import Store
from rota.queue.job import JobFilter, State
from rota.queue.monitor.io.listing import list_page
from rota.queue.monitor.worker_stats import WorkerStats
from tests.budgets.monitoring.plans import Sent, recording
from tests.integration.console.routes import GET_PATHS
from tests.integration.console.sites import serving

DAY_S = 86_400
SEARCHES = (
    "kind=rare", "kind=task1&state=failed", "tenant=tiny", "tenant=tenant1&state=queued", "state=running",
    "state=cancelled", "state=scheduled", "queue=mail", "until=5d", "since=10m", "ended_until=5d", "ended_since=10m",
    "payload=n=0", "metadata=user=0", "worker=gone", "fingerprint={fingerprint}", "batch={queued}", "parent={queued}",
    "error=nothing",
)  # fmt: skip
PAGES = (
    *(path for path in GET_PATHS if "{" not in path and not path.startswith("/api")),
    *(f"/jobs?{search}" for search in SEARCHES),
    "/?period=week",
    "/errors/{fingerprint}",
    "/jobs/{queued}",
    "/jobs/{running}",
    "/jobs/{failed}",
    "/jobs/find?id=ffffffffffff",
    "/jobs/{failed}/retry",
    "/bulk-actions/new?action=retry&kind=rare",
)
TENANTS_PAGES = ("/", "/jobs", "/errors", "/queues", "/workflows")
FILTERS = {
    "": JobFilter(),
    "--task rare": JobFilter(kinds=("rare",)),
    "--tenant tiny": JobFilter(tenant="tiny"),
    "--state cancelled": JobFilter(states=(State.CANCELLED,)),
    "--state running": JobFilter(states=(State.LEASED,)),
    "--older 6d": JobFilter(older_s=6 * DAY_S),
    "--older 8d": JobFilter(older_s=8 * DAY_S),
    "--since 10m": JobFilter(newer_s=600),
    "--older 5d --since 6d": JobFilter(older_s=5 * DAY_S, newer_s=6 * DAY_S),
    "--older 1d --task rare": JobFilter(kinds=("rare",), older_s=DAY_S),
    "--older 1d --tenant tiny": JobFilter(tenant="tiny", older_s=DAY_S),
    "--older 6d --state failed": JobFilter(states=(State.FAILED,), older_s=6 * DAY_S),
}
EXAMPLES = """
    SELECT (SELECT id FROM rota.open_jobs WHERE state = 'queued' AND kind = 'task0' ORDER BY id LIMIT 1) AS queued,
           (SELECT id FROM rota.open_jobs WHERE state = 'leased' ORDER BY id DESC LIMIT 1) AS running,
           job_id AS failed, fingerprint
    FROM rota.job_errors ORDER BY job_id DESC LIMIT 1"""


async def statements_of_readers(dsn: str) -> dict[str, list[Sent]]:
    """Returns the statements of each page and command."""
    found = {}

    async def record(name: str, reading: Awaitable[object]) -> None:
        with recording() as found[name]:
            await reading

    async def get(client, path: str) -> None:
        response = await client.get(path)
        assert response.status_code in (200, 303, 400, 404), path

    async def uncached(self, key, load, *, for_s):
        return await load()

    app = rota.App(dsn=dsn)
    async with serving(app) as site:
        store = Store(await app._database())
        (examples,) = await store.database.fetch(EXAMPLES)
        with mock.patch.object(LoopState, "cached", uncached):
            for tenant, paths in ((None, PAGES), ("tiny", TENANTS_PAGES), ("tenant1", TENANTS_PAGES)):
                client = await site.client(tenant=tenant)
                for path in paths:
                    await record(f"{path} for {tenant or 'all'}", get(client, path.format(**examples)))
        for flags, wanted in FILTERS.items():
            await record(f"jobs list {flags}", list_page(store, wanted, (), limit=20, below=None, examined_max=0))
        metrics = _queue_metrics(app, WorkerStats)
        await record("metrics", metrics.families())
        await metrics.stop()
    return found
