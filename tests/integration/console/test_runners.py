"""The Runners pages and their operations, with a real gateway."""

import asyncio
import shlex
from dataclasses import replace

import pytest

import rota
from rota.console.io.sections import runners as section
from rota.runners.gateway.io.devices import Devices
from rota.settings import Settings
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page, eventually, serving, text_of, update_now
from tests.integration.programs import ROTA, run_rota, running
from tests.integration.runners.gateways import TOKEN, Engine, connected, gateway, pair


@pytest.fixture
async def replica(migrated_dsn):
    async with gateway(migrated_dsn) as running_gateway:
        store = running_gateway.driver.store
        await eventually(lambda: store.database.fetch("SELECT FROM rota.gateways"))
        yield running_gateway


@pytest.fixture
def app(migrated_dsn, replica, monkeypatch):
    monkeypatch.setattr(section, "PAGE_TIMEOUT_S", 60)  # On a busy machine, the gateway must not count as unreachable.
    address = f"ws://127.0.0.1:{replica.server.serving.port}"
    return rota.App(settings=Settings(dsn=migrated_dsn, gateway_token=TOKEN, runner_gateway=address))


@pytest.fixture
async def fleet(replica):
    """A device of acme and one of globex, each with a session, and an idle pool runner. Yields the devices' ids."""
    async with Engine(replica) as engine:
        acme, globex = await pair(replica, engine), await pair(replica, engine, org="globex")
        pool = {"kind": "pool", "credential": await replica.driver.devices.new_credential(), "workerName": "vm-1"}
        async with (
            connected(replica, acme.auth(), capabilities={"os": MARKUP, "labels": ["room=4"]}) as first,
            connected(replica, globex.auth()) as second,
            connected(replica, pool, capabilities={"labels": ["gpu", "region=eu"]}),
        ):
            for runner, org in ((first, "acme"), (second, "globex")):
                job = await engine.create(orgId=org)
                await runner.take()
                await engine.until(job, "Running")
            await eventually(lambda: all_have_connected(replica))
            yield acme.device_id, globex.device_id


async def all_have_connected(replica):
    return all(device.seen_at for device in await replica.driver.devices.devices())


@pytest.mark.ci
async def test_the_deployment_sees_devices_the_pool_and_sessions(site, fleet):
    client = await site.client("viewer")
    runners = (await client.get("/api/runners")).json()
    assert [(one["id"], one["tenant"], one["state"], one["running"]) for one in runners["devices"]] == [
        (fleet[0], "acme", "connected", 1),
        (fleet[1], "globex", "connected", 1),
    ]
    assert runners["devices"][0]["capabilities"]["platform"] == f"{MARKUP}/amd64"
    assert ["vm-1" in one["name"] for one in runners["pool"]] == [True]
    assert "gpu, region=eu" in (await client.get("/runners")).text
    assert [one["runners"] for one in runners["gateways"]] == [3]
    sessions = (await client.get("/api/runners/sessions")).json()["sessions"]
    assert [(one["runner_id"], one["closed_at"]) for one in sessions] == [(fleet[1], None), (fleet[0], None)]
    for path in ("/runners", f"/runners/devices/{fleet[0]}"):
        page = await client.get(path)
        assert (
            "a desktop" in page.text
            and "room=4" in page.text
            and "<img src=x" not in page.text
            and "<form" not in page.text.split("<main")[1].split("</main>")[0]
        )

    operator = await site.client("operator")
    assert (await operator.get("/api/runners/audit")).status_code == 403
    for action in ("pairing-codes", "disable", "enable", f"devices/{fleet[0]}/rename", f"devices/{fleet[0]}/revoke"):
        assert (await operator.post(f"/api/runners/{action}")).status_code == 403

    # Without the gateways' token, the console cannot know who is connected.
    async with serving(rota.App(settings=replace(site.app.settings, gateway_token=None))) as blind:
        devices = (await (await blind.client()).get("/api/runners")).json()["devices"]
    assert [one["state"] for one in devices] == ["paired", "paired"]


async def test_a_tenant_sees_and_manages_only_its_own_runners(site, fleet):
    own, other = fleet
    assert "globex" in (await (await site.client()).get("/runners")).text
    await Devices(await site.app._database()).disable_org("globex-eu")
    client = await site.client(tenant="acme")
    for path in ("/runners", "/runners/audit", "/api/runners", "/api/runners/sessions", "/api/runners/audit"):
        text = (await client.get(path)).text
        assert own in text and not any(secret in text for secret in ("globex", other, "vm-1", "gateway-")), path

    unknown = await client.get("/api/runners/devices/unknown")
    for response in (
        await client.get(f"/api/runners/devices/{other}"),
        await client.post(f"/api/runners/devices/{other}/rename", json={"name": "mine"}),
        await client.post(f"/api/runners/devices/{other}/revoke"),
    ):
        assert (response.status_code, response.json()) == (404, unknown.json())
    for response in (
        await client.get("/api/runners/audit?tenant=globex"),
        await client.post("/api/runners/pairing-codes", json={"tenant": "globex"}),
        await client.post("/api/runners/enable", json={"tenant": "acme"}),
        await (await site.client(tenant="acme", payloads=False)).post("/api/runners/pairing-codes"),
    ):
        assert response.status_code == 403
    assert (await client.post("/api/runners/pairing-codes")).json()["tenant"] == "acme"

    assert (await client.post(f"/api/runners/devices/{own}/revoke")).json()["state"] == "revoked"

    async def closed_sessions():
        return [one for one in (await client.get("/api/runners/sessions")).json()["sessions"] if one["closed_at"]]

    assert [one["runner_id"] for one in await eventually(closed_sessions)] == [own]


async def test_the_audit_trail_is_paged(site, replica):
    devices = replica.driver.devices
    for number in range(5):
        await devices.disable_org("acme" if number % 2 == 0 else "globex", reason=str(number))
    client = await site.client()
    for query, expected in (({}, [["4", "3"], ["2", "1"], ["0"]]), ({"tenant": "acme"}, [["4", "2"], ["0"]])):
        pages, cursor = [], ""
        while cursor is not None:
            page = (await client.get("/api/runners/audit", params={"limit": 2, "cursor": cursor, **query})).json()
            pages.append([event["detail"] for event in page["events"]])
            cursor = page["next"]
        assert pages == expected
    assert "Older" in text_of(await client.get("/runners/audit?limit=2"))


async def test_invalid_input_names_the_field(site):
    client = await site.client()
    for path, body, field in (
        ("pairing-codes", {}, "tenant"),
        ("pairing-codes", {"tenant": " "}, "tenant"),
        ("pairing-codes", {"tenant": "acme", "name": "a\nb"}, "name"),
        ("pairing-codes", {"tenant": "acme", "valid_s": 100_000}, "valid_s"),
        ("devices/unknown/rename", {"name": "\x1b[31m"}, "name"),
        ("disable", {"tenant": "x" * 201}, "tenant"),
    ):
        response = await client.post(f"/api/runners/{path}", json=body)
        assert (response.status_code, response.json()["field"]) == (400, field)


@pytest.mark.ci
async def test_a_real_runner_is_paired_renamed_disabled_and_revoked(site, tmp_path):
    page = await site.page("/runners")
    await expect(page.get_by_text("No device is paired")).to_be_visible()
    await page.get_by_role("link", name="Pair a device").click()
    await page.get_by_label("Tenant").fill(" acme ")
    await page.get_by_role("button", name="Create a code").click()
    _, *command = shlex.split(await page.locator(".copy code").first.inner_text())
    await check_page(page, "runners-code")
    assert command[2] not in (await (await site.client()).get("/api/audit")).raise_for_status().text

    environ = {
        "ROTA_RUNNER_STATE": str(tmp_path / "state"),
        "ROTA_RUNNER_NAME": "studio",
        "ROTA_RUNNER_TLS": "development",
        "ROTA_RUNNER_FLOOR_MIB": "1",
    }
    paired = await asyncio.to_thread(run_rota, command, folder=tmp_path, environ=environ)
    assert paired.status == 0, paired.err
    await page.goto(site.url + "/runners")
    with running([*ROTA, "runner", "run", "--label", "region=eu,gpu"], folder=tmp_path, environ=environ):
        await update_now(page)
        await expect(page.locator("#devices .badge")).to_have_text("connected")
        await check_page(page, "runners")
        await page.get_by_role("link", name="studio").click()
        await page.get_by_label("Name").fill(MARKUP)
        await page.get_by_role("button", name="Rename").click()
        await expect(page.get_by_role("heading", level=1)).to_have_text(MARKUP)
        await check_page(page, "runners-device")
        await page.get_by_role("button", name="Revoke").click()
        await page.get_by_role("dialog").get_by_role("button", name="Revoke").click()
        await expect(page.locator("main .badge")).to_have_text("revoked")

    await page.goto(site.url + "/runners")
    await page.get_by_role("textbox", name="Tenant").fill("acme")
    await page.get_by_role("button", name="Disable").click()
    await page.get_by_role("dialog").get_by_role("button", name="Disable").click()
    await page.get_by_role("button", name="Enable").click()
    await expect(page.get_by_text("Runners are enabled for acme.")).to_be_visible()
    await page.get_by_role("link", name="Audit trail").click()
    for event in ("device paired", "device renamed", "device revoked", "organisation disabled"):
        await expect(page.get_by_role("rowheader", name=event)).to_be_visible()
    await check_page(page, "runners-audit")
