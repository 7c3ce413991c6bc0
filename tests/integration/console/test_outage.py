"""If the database fails during an action, the response says whether the action may have taken effect."""

import asyncio

import pytest

import rota
from tests.faults.proxy import NO_COMPUTE, Proxy
from tests.integration.console.sites import eventually, serving

FIELDS = {"name": "daily", "kind": "digest", "every_s": 60}


@pytest.fixture
def proxy(migrated_dsn):
    with Proxy(migrated_dsn) as running:
        yield running


@pytest.fixture
async def site(proxy):
    app = rota.App(dsn=proxy.dsn)

    @app.task
    def digest(): ...

    async with serving(app) as running:
        yield running


async def test_an_action_whose_commit_is_not_confirmed_may_have_taken_effect(site, proxy, psql, migrated_dsn):
    client = await site.client()

    proxy.lose_reply(b"COMMIT")
    saving = asyncio.create_task(client.post("/api/schedules", json=FIELDS))
    await eventually(lambda: asyncio.to_thread(psql, migrated_dsn, "SELECT name FROM rota.schedules"))
    proxy.cut()

    response = await saving
    assert response.status_code == 503 and "may have taken effect" in response.json()["error"]
    assert "127.0.0.1" not in response.text
    assert "ok" not in psql(migrated_dsn, "SELECT outcome FROM rota.console_audit")
    await recovered(client)
    assert (await client.get("/api/schedules/schedule?name=daily")).status_code == 200


async def test_an_action_that_has_not_started_changes_nothing_and_can_be_repeated(site, proxy):
    client = await site.client()
    await recovered(client)

    proxy.go_down(NO_COMPUTE)
    await eventually(lambda: has_status(client, 503))
    response = await client.post("/api/schedules", json=FIELDS)
    assert response.status_code == 503 and response.json()["error"].endswith("Nothing was changed.")

    proxy.come_back()
    await recovered(client)
    assert (await client.post("/api/schedules", json=FIELDS)).status_code == 200


async def has_status(client, status):
    return (await client.get("/api/schedules")).status_code == status


async def recovered(client):
    await eventually(lambda: has_status(client, 200))
