"""Limits that an operator sets while workers run: in the API, on the page and on the command line."""

import asyncio
import json
import threading

import pytest

import rota
from rota.queue.fleet.servers import Server
from rota.queue.io.store import Store
from rota.queue.monitor.fleet_health import examine_fleet
from rota.queue.monitor.io.health import read_fleet
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import working
from tests.integration.console.sites import check_page, eventually, text_of
from tests.integration.programs import run_rota
from tests.integration.queue.admin.seeding import query


@pytest.fixture
def gate():
    return asyncio.Semaphore(0)


@pytest.fixture
def app(migrated_dsn, gate):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, poll_s=0.05))

    @app.job
    async def free(ctx: rota.Context) -> None:
        await gate.acquire()

    @app.job(fleet_limit=1)
    async def narrow(ctx: rota.Context) -> None:
        await gate.acquire()

    @app.job(limit=50)
    async def quick(ctx: rota.Context) -> None: ...

    return app


async def count(app, state):
    return (await query(app, "SELECT count(*) FROM rota.jobs WHERE state = $1", state))[0][0]


async def reaches(app, state, number):
    async def check():
        return await count(app, state) == number

    await eventually(check)


async def applied(worker, kind, **limits):
    async def check():
        return worker._slots.kinds[kind].limits.as_dict() == limits

    await eventually(check)


@pytest.mark.ci
async def test_a_new_limit_counts_the_running_jobs_and_a_reset_lifts_it(site, gate):
    app, operator = site.app, await site.client("operator")
    async with working(app) as worker:
        await app.enqueue_many([app.new("free") for _ in range(3)])
        await reaches(app, "leased", 3)
        response = await operator.put("/api/limits", json={"kind": "free", "fleet_limit": 4})
        assert (response.json()["unknown_kind"], response.json()["ignored_by"]) == (False, [])
        await applied(worker, "free", fleet=4)
        *_, last = await app.enqueue_many([app.new("free") for _ in range(4)])
        await reaches(app, "leased", 4)
        assert (await query(app, "SELECT rota.demand()"))[0][0] == 4
        why = (await operator.get(f"/api/jobs/{last.id}/why")).text
        assert "4 of 4 running" in why and "rota limit free --reset" in why
        assert "4 at once" in text_of(await operator.get("/"))
        gate.release()
        await reaches(app, "queued", 2)
        assert await count(app, "leased") == 4
        assert (await operator.delete("/api/limits", params={"kind": "free"})).json() == {"was_set": True}
        await reaches(app, "leased", 6)
    entries = await query(app, "SELECT action, details FROM rota.console_audit ORDER BY id")
    assert [(action, json.loads(details)) for action, details in entries] == [
        ("set_limits", {"kind": "free", "fleet_limit": 4, "keep": False}),
        ("reset_limits", {"kind": "free"}),
    ]


@pytest.mark.ci
async def test_a_worker_that_starts_later_applies_the_limits_before_its_first_claim(site):
    app, operator = site.app, await site.client("operator")
    await operator.put("/api/limits", json={"kind": "narrow", "fleet_limit": 3})
    await operator.put("/api/limits", json={"kind": "free", "rate_count": 2, "rate_s": 3600})
    await app.enqueue_many([app.new(kind) for kind in ("narrow", "free") for _ in range(5)])
    assert (await query(app, "SELECT rota.demand(ARRAY['free'])"))[0][0] == 2
    async with working(app) as worker:
        await reaches(app, "leased", 5)
        rows = await query(app, "SELECT kind, count(*) FROM rota.jobs WHERE state = 'leased' GROUP BY kind")
        assert dict(map(tuple, rows)) == {"narrow": 3, "free": 2}
        await operator.delete("/api/limits", params={"kind": "narrow"})
        await applied(worker, "narrow", fleet=1)


@pytest.mark.soak
async def test_a_rate_stops_the_prefetching_of_short_jobs(site):
    app, operator = site.app, await site.client("operator")
    await query(app, "SELECT count(rota.enqueue('quick')) FROM generate_series(1, 500)")
    async with working(app) as worker:
        await reaches(app, "done", 500)
        pace = worker._claim_loop.planner.prefetcher._paces["quick"]
        pace.target, pace.needs_slot, pace.last_end_at = 100, False, float("inf")
        await operator.put("/api/limits", json={"kind": "quick", "rate_count": 3, "rate_s": 3600})
        await applied(worker, "quick", rate_count=3, rate_s=3600)
        assert "quick" not in worker._claim_loop.planner.prefetcher._paces
        await query(app, "SELECT count(rota.enqueue('quick')) FROM generate_series(1, 50)")
        await reaches(app, "done", 503)
        assert await count(app, "queued") == 47


async def test_a_raised_limit_gets_threads_within_the_workers_concurrency(site, migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, poll_s=0.05, concurrency=4))
    operator, entered, release = await site.client("operator"), [], threading.Event()

    @app.job(limit=1)
    def plain(ctx: rota.Context) -> None:
        entered.append(ctx.job.id)
        release.wait(60)

    async def is_full():
        return len(entered) >= 4 and (await (await app._store()).servers())[0].kinds == {"plain": 6}

    async with app, working(app):
        try:
            await app.enqueue_many([app.new("plain") for _ in range(8)])
            await reaches(app, "leased", 1)
            await operator.put("/api/limits", json={"kind": "plain", "worker_limit": 6})
            await eventually(is_full)
            assert await count(app, "leased") == 4
        finally:
            release.set()
        await reaches(app, "done", 8)


async def test_invalid_limits_and_the_users_of_a_tenant_are_refused(site):
    operator, tenant = await site.client("operator"), await site.client(tenant="acme")
    for values, field in (
        ({}, "fleet_limit"),
        ({"fleet_limit": 0}, "fleet_limit"),
        ({"rate_s": 60}, "rate_count"),
        ({"rate_count": 1, "rate_s": 86_401}, "rate_s"),
        ({"kind": "rota.webhook", "fleet_limit": 1}, "kind"),
    ):
        response = await operator.put("/api/limits", json={"kind": "free", **values})
        assert (response.status_code, response.json()["field"]) == (400, field)
    for method, path in (("GET", "/limits"), ("GET", "/api/limits"), ("DELETE", "/api/limits")):
        assert (await tenant.request(method, path, params={"kind": "free"})).status_code == 403
    assert (await tenant.put("/api/limits", json={"kind": "free", "fleet_limit": 1})).status_code == 403
    assert (await operator.get("/api/limits")).json() == {"limits": []}


@pytest.mark.ci
async def test_the_page_sets_and_resets_limits(site):
    database = await site.app._database()
    worker = Server("web:1:a", "web", 1, "1.0", "all", kinds={"narrow": 10}, passes={}, limits={"narrow": {"fleet": 1}})
    await Store(database).serve(worker, running={})
    page = await site.page("/limits?kind=narrow", "operator")
    await page.get_by_label("at once on all workers").fill("5")
    await page.get_by_label("Jobs that start").fill("100")
    await page.get_by_label("In any period of").fill("2m")
    await page.get_by_role("button", name="Set limits").click()
    await expect(page.locator("#current")).to_contain_text("5 at once, 100 per 120 s")
    await check_page(page, "limits")
    (check,) = (one for one in examine_fleet(await read_fleet(database)) if "is limited" in one.words)
    assert check.level == "note"
    await page.get_by_role("button", name="Reset").click()
    await expect(page.locator("#current")).to_have_text("In the code1 at once")


def test_the_command_keeps_the_limit_that_it_does_not_name(migrated_dsn, tmp_path):
    def run(*arguments):
        return run_rota([*arguments, "--json"], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn})

    def limit(*arguments):
        return run("limit", *arguments)

    limit("mail", "--fleet-limit", "3")
    (stored,) = json.loads(limit("mail", "--rate", "100/m").out)
    assert (stored["fleet_limit"], stored["rate_count"], stored["rate_s"]) == (3, 100, 60)
    for arguments in (("--rate", "100"), ("--rate", "0/s"), ("--worker-limit", "0"), ("--reset", "--rate", "1/s")):
        assert limit("mail", *arguments).status == 2
    assert json.loads(limit("mail", "--reset").out) == []
    entries = json.loads(run("accounts", "audit").out)["entries"]
    assert [(entry["action"], entry["details"]) for entry in entries[:2]] == [
        ("reset_limits", {"kind": "mail"}),
        ("set_limits", {"kind": "mail", "rate_count": 100, "rate_s": 60}),
    ]
