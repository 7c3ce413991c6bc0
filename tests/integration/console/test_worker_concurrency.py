"""What the console and `rota.workers_needed` report about a real worker whose concurrency is used up."""

import threading

import pytest

import rota
from rota.settings import Settings
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import working
from tests.integration.console.sites import check_page, eventually, text_of

pytestmark = pytest.mark.soak

RELEASE = threading.Event()


@pytest.fixture
def app(migrated_dsn, monkeypatch):
    monkeypatch.setattr("rota.worker.io.registration.SEEN_EVERY_S", 0.1)
    monkeypatch.setattr("rota.worker.claiming.planner.RESERVE_AFTER_S", 600)
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1))
    RELEASE.clear()

    def hold():
        RELEASE.wait(120)

    for kind in ("mail", *(f"globex_{number}" for number in range(99))):
        app.job(kind)(hold)

    @app.job
    async def fetch():
        pass

    return app


async def test_a_hundred_kinds_share_the_default_concurrency(app, site):
    database = await app._database()
    await app.enqueue_many([app.new(f"globex_{number % 9}", tenant="globex", priority=5) for number in range(60)])
    job = await app.enqueue("mail", tenant="acme")
    operator, tenant = await site.client(), await site.client(tenant="acme")

    async def full():
        return [one for one in (await operator.get("/api/workers")).json()["workers"] if one["running"] == 20]

    async with working(app):
        try:
            await eventually(full)
            (worker,) = await full()
            assert (worker["capacity"], worker["concurrency"], worker["concurrency_used"]) == (30, 20, 20)
            assert [one["kind"] for one in worker["kinds"] if not one["shares_concurrency"]] == ["fetch"]
            assert (await database.fetch("SELECT rota.workers_needed()"))[0][0] == 4
            assert "40 jobs of higher priority in other tasks" in text_of(await operator.get(f"/jobs/{job.id}"))
            for path in ("/", f"/jobs/{job.id}", f"/api/jobs/{job.id}"):
                response = await tenant.get(path)
                assert response.status_code == 200 and "globex" not in response.text, path
            page = await site.page("/", "operator")
            await expect(page.locator("#workers")).to_contain_text(
                "20 running, of at most 30 shared slots are full Raise --concurrency to run more jobs of globex_0,"
            )
            await check_page(page, "overview-concurrency")
        finally:
            RELEASE.set()
    await database.fetch("TRUNCATE rota.servers, rota.open_jobs")
    await app.enqueue_many([app.new(f"globex_{number}") for number in range(41)])
    assert (await database.fetch("SELECT rota.workers_needed()"))[0][0] == 3
