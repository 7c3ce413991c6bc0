"""Resting exec servers and runners in the console and the metrics, and their retention."""

from datetime import UTC, datetime, timedelta

import pytest

from rota.cli.worker_metrics import _queue_metrics
from rota.model.metrics import collect
from rota.queue.io.machines import MachineStore
from rota.queue.monitor.io.metrics import DATABASE_METRICS
from rota.queue.monitor.worker_stats import WorkerStats
from tests.integration.console.sites import MARKUP, check_page, text_of


@pytest.fixture
async def machines(site):
    store = MachineStore(await site.app._database())
    for job in "abc":
        await store.failed("ocr", "box:8750", job, "", f"no model\0 at https://ada:hunter2@store/x {MARKUP}")
        await store.succeeded("ocr", "other:8750", job, "", "globex")
    return store


@pytest.mark.ci
async def test_only_the_deployment_sees_a_resting_machine_and_for_a_week(site, machines):
    page = await (await site.client("viewer")).get("/")
    assert "box:8750 is resting for the tenant globex" in text_of(page) and "no model" in page.text
    assert MARKUP not in page.text and "hunter2" not in page.text
    assert "box:8750" not in (await (await site.client("viewer", tenant="acme")).get("/")).text
    snapshot = await _queue_metrics(site.app, WorkerStats)._all._query()
    series = {family.metric.name: family.series for family in collect(DATABASE_METRICS, snapshot)}
    assert series["machines_resting"] == {("exec", "box:8750", "ocr"): 1}
    for days, left in ((6, 1), (8, 0)):
        await (await site.app._store()).prune_batches(keep_s=1, now=datetime.now(UTC) + timedelta(days=days))
        assert len(await machines.failing()) == len(await machines.failures("ocr", "a")) == left


@pytest.mark.soak
async def test_the_page_in_a_browser(site, machines):
    await check_page(await site.page("/", "viewer"), "resting-machine")
