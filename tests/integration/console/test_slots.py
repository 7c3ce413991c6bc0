"""The Slots page and its operation, with a real worker and exec server."""

import asyncio
import socket

import pytest

import rota
from rota.console.io.sections import slots as section
from rota.settings import Settings
from rota.slots.runtimes import RunTimes
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import working
from tests.integration.console.sites import MARKUP, check_page, eventually, serving, text_of, update_now
from tests.integration.slots.real_exec_server import real_exec_server, running

SERVICES = """
[waitgroups.cpu]
processes = 1
[services.nap]
command = ["sleep", "{seconds}"]
args = { seconds = "text" }
waitgroup = "cpu"
"""


def app_of(dsn, *ports):
    addresses = ",".join(f"127.0.0.1:{port}" for port in ports)
    app = rota.App(settings=Settings(dsn=dsn, poll_s=0.1, exec_addresses=addresses))

    @app.job(limit=10)
    async def encode(ctx, options: dict):
        await ctx.run("nap", {"seconds": "600"}, **options)

    return app


async def wait_until(condition):
    await eventually(lambda: asyncio.sleep(0, condition()))


@pytest.fixture
async def queue(migrated_dsn, monkeypatch):
    """A console, and the jobs whose calls fill the only slot and wait for it, in that order."""
    monkeypatch.setattr(section, "TIMEOUT_S", 60)  # On a busy machine, the server must not count as unreachable.
    async with real_exec_server(SERVICES, name="exec-1") as server:
        server.broker.load = RunTimes()  # Unlike the test server's default, this learns from each run.
        app = app_of(migrated_dsn, server.port)
        async with serving(app) as site, working(app):
            await app.run("nap", {"seconds": "0.01"})  # The server estimates waits from earlier runs.
            jobs = []
            for tenant, options in (("globex", {}), ("globex", {"tenant": None}), (MARKUP, {}), (None, {})):
                jobs.append(str((await app.enqueue("encode", options, tenant=tenant, priority=-len(jobs))).id))
                await wait_until(lambda: running(server) + server.broker.waiting == len(jobs))
            yield site, jobs


async def test_the_deployment_sees_servers_and_positions_and_a_tenant_its_own_calls(queue):
    site, jobs = queue
    slots = (await (await site.client("viewer")).get("/api/slots")).json()
    assert slots["complete"]
    assert slots["servers"][0]["groups"] == [
        {"name": "cpu", "slots": 1, "in_use": 1, "waiting": 3, "unclaimed": 0, "services": ["nap"]}
    ]
    assert [(call["job_id"], call["kind"], call["instance"]) for call in slots["running"]] == [
        (jobs[0], "encode", "exec-1")
    ]
    assert [(call["job_id"], call["position"]) for call in slots["waiting"]] == [(jobs[n], n) for n in (1, 2, 3)]
    assert all(call["eta_high_s"] is not None for call in slots["waiting"])

    tenant = await site.client(tenant=MARKUP)
    slots = (await tenant.get("/api/slots")).json()
    assert (slots["servers"], slots["running"]) == ([], [])
    assert [(call["job_id"], call["position"]) for call in slots["waiting"]] == [(jobs[2], None), (jobs[3], None)]
    page = (await tenant.get("/slots")).text
    assert jobs[2] in page and not any(secret in page for secret in ("globex", "exec-1", jobs[0], jobs[1]))


async def test_a_server_that_does_not_answer_is_shown_as_unreachable(migrated_dsn, monkeypatch):
    monkeypatch.setattr(section, "TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with serving(app_of(migrated_dsn, silent.getsockname()[1])) as site:
            page = text_of(await (await site.client()).get("/slots"))
    assert "unreachable The query failed: it did not answer within 0.2 s" in page
    assert "Calls may be missing" in page


async def test_without_exec_servers_the_page_says_how_to_add_one(site):
    assert "ROTA_EXEC_ADDRESSES" in text_of(await (await site.client()).get("/slots"))


@pytest.mark.soak
async def test_the_page_follows_the_calls(queue):
    site, jobs = queue
    page = await site.page("/slots", "viewer")
    await expect(page.locator("#servers")).to_contain_text("1 of 1 in use")
    await expect(page.locator("#waiting")).to_contain_text(MARKUP)
    await check_page(page, "slots")
    await site.app.cancel(jobs[0])
    await update_now(page)
    await expect(page.locator("#running a")).to_have_attribute("href", f"/ops/rota/jobs/{jobs[1]}")
