"""Stored schedules in the console and its API."""

import pytest

import rota
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page

FIELDS = {"name": "daily", "kind": "digest", "cron": "@daily"}


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, console_hidden_fields=("token",)))

    @app.task
    def digest(user_id: int, token: str = ""): ...

    return app


async def test_a_tenant_manages_only_its_own_schedules(app, site, psql, migrated_dsn):
    others = [await app.schedules.set("daily", "private", every_s=60, tenant=tenant) for tenant in (None, "globex")]
    client, fields = await site.client("operator", tenant="acme"), FIELDS | {"payload": {"user_id": 7}}
    for changed, status in (
        ({"tenant": "globex"}, 403),
        ({"payload": {}}, 400),
        ({"tz": "Berlin"}, 400),
        ({"kind": "rota.webhook"}, 400),
        ({}, 200),
        ({}, 409),
    ):
        assert (await client.post("/api/schedules", json=fields | changed)).status_code == status, changed
    assert [one["tenant"] for one in (await client.get("/api/schedules")).json()["schedules"]] == ["acme"]
    for path in ("/api/schedules/run", "/api/schedules/pause", "/api/schedules/resume", "/api/schedules/delete"):
        assert (await client.post(path, json={"name": "daily", "tenant": "globex"})).status_code == 403
        assert (await client.post(path, json={"name": "daily"})).status_code == 200
    assert (await client.get("/api/schedules/schedule?name=daily")).status_code == 404
    assert await app.schedules.list() == others
    audited = "SELECT count(*) FROM rota.console_audit WHERE action ~ '_schedule' AND outcome = 'ok'"
    assert psql(migrated_dsn, audited) == "5"


async def test_an_edit_keeps_the_values_that_the_user_cannot_see(app, site):
    await app.schedules.set("daily", "digest", {"user_id": 7, "token": "t0p"}, every_s=60, metadata={"by": "ann"})
    entitled, other = await site.client("operator"), await site.client("operator", payloads=False)
    fields, masked = FIELDS | {"replace": True}, {"payload": {"user_id": 8, "token": "(hidden 1)"}}
    assert "t0p" not in (await entitled.post("/api/schedules", json=fields | masked)).text
    assert (await entitled.post("/api/schedules", json=fields | masked | {"kind": "echo"})).status_code == 400
    assert (await other.post("/api/schedules", json=fields | {"priority": 3})).json()["payload"] is None
    stored = await app.schedules.get("daily")
    assert (stored.payload, stored.metadata, stored.priority) == ({"user_id": 8, "token": "t0p"}, {"by": "ann"}, 3)


async def test_run_now_names_the_pause_that_holds_the_run(app, site):
    await app.schedules.set("daily", "digest", {"user_id": 7}, every_s=60, tenant="acme")
    await app.pause(tenant="acme")
    client = await site.client("operator", tenant="acme")
    await client.submit("run_schedule", name="daily")
    notice = 'notice warning">daily is queued, but does not start during the pause of the tenant acme.'
    assert notice in (await client.get("/periodic/schedules")).text


@pytest.mark.ci
async def test_the_pages_add_pause_and_edit_a_schedule(app, site):
    await app.schedules.set(MARKUP, "sync", cron="0 8 * * mon-fri", tz="Europe/Berlin", tenant="acme")
    page = await site.page("/periodic/schedules/new", "operator")
    for name, text in {"name": "digest:7", "kind": "digest", "payload": '{"user_id": 7}', "every_s": "2h"}.items():
        await page.locator(f"[name={name}]").fill(text)
    await page.get_by_role("button", name="Save").click()
    row = page.get_by_role("row").filter(has_text="digest:7")
    await row.get_by_role("button", name="Pause").click()
    await expect(row).to_contain_text("paused")
    await row.get_by_role("button", name="Run now").click()
    await expect(row).to_contain_text("queued")
    await check_page(page, "schedules")
    await row.get_by_role("link").first.click()
    await page.get_by_text("More options").click()
    await page.get_by_label("Order key").fill("user:7")
    await page.get_by_label("Or an interval").fill("5m")
    await check_page(page, "schedule")
    await page.get_by_role("button", name="Save").click()
    await expect(row).to_contain_text("Every 5 minutes")
    await row.get_by_role("link").first.click()
    await expect(page.get_by_label("Order key")).to_have_value("user:7")
