"""The page, the API and the command follow one plan for a pause, a resume and a change of limits."""

import asyncio
import html
import re

import pytest

import rota
from rota.queue.io.pauses import pauses_holding
from rota.queue.pause import describe_pauses
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page, text_of
from tests.integration.programs import run_rota
from tests.integration.queue.admin.seeding import query


@pytest.fixture
def command(app, tmp_path):
    async def run(*words):
        done = await asyncio.to_thread(run_rota, words, folder=tmp_path, environ={"ROTA_DSN": app.settings.dsn})
        return " ".join((done.err + done.out).split())

    return run


@pytest.fixture(params=["page", "api", pytest.param("command", marks=pytest.mark.ci)])
async def act(request, site, command):
    """Pauses or resumes on one surface, and returns what the operator reads."""
    client = await site.client("operator")

    async def page(verb, **fields):
        response = await client.submit(verb, **fields)
        return html.unescape(text_of(await client.get("/queues") if response.is_redirect else response))

    async def api(verb, **fields):
        if verb == "pause":
            return (await client.post("/api/pauses", json=fields)).text
        return (await client.delete("/api/pauses", params=fields)).text

    async def terminal(verb, scope, name, for_s=None, replace=False):
        words = [name] if scope == "kind" else [f"--{scope}", name]
        if for_s:
            words += ["--for", f"{for_s}s"]
        return await command(verb, *words, *["--replace"] * replace)

    return {"page": page, "api": api, "command": terminal}[request.param]


async def seen_on(client, path, **params):
    return re.search(r'name="seen" value="(\w+)"', (await client.get(path, params=params)).text)[1]


async def test_each_surface_pauses_and_resumes_alike(app, act):
    await app.enqueue("encode", queue="video", tenant="globex")
    await app.enqueue("encode", tenant="globex")
    assert "The pause holds 2 queued jobs" in await act("pause", scope="tenant", name="globex\u00a0\u200b")
    said = await act("pause", scope="queue", name="vidoe ")
    assert "Did you mean video?" in said and "No job is held yet" in said

    await app.pause(queue="video", note="do NOT resume")
    assert "do NOT resume" in await act("pause", scope="queue", name="video", for_s=60)
    assert [(one.name, one.note, one.until) for one in await app.pauses()] == [
        ("video", "do NOT resume", None),
        ("vidoe", None, None),
        ("globex", None, None),
    ]
    assert "holds 1 queued job." in await act("pause", scope="queue", name="video", for_s=600, replace=True)
    said = await act("resume", scope="tenant", name="globex ")
    assert "Of 2 queued jobs, 1 is still held by the pause of the queue video." in said
    assert [(one.name, one.until is None) for one in await app.pauses()] == [("video", False), ("vidoe", True)]


async def test_a_plan_follows_the_queue_of_a_task_and_shows_a_tenant_only_its_own(app, site):
    await query(app, "INSERT INTO rota.declared_kinds VALUES ('encode', '{video}', '{}'), ('idle', '{video}', '{}')")
    held = await app.enqueue("encode", tenant="acme")
    free = await app.enqueue("encode", queue="urgent")
    await app.enqueue("secret", tenant="globex")
    await app.pause(queue="video")
    await app.pause("secret")
    operator, tenant = await site.client("operator"), await site.client(tenant="acme")

    async def plan(client, **target):
        found = (await client.get("/api/pauses/plan", params=target)).json()
        return found["queued"], [one["name"] for one in found["held_by"]]

    assert await plan(operator, scope="queue", name="video") == (1, [])
    assert await plan(operator, scope="kind", name="encode") == (2, ["video"])
    assert await plan(operator, scope="kind", name="idle") == (0, ["video"])
    assert await plan(operator, scope="all") == (3, ["secret", "video"])
    assert await plan(tenant, scope="tenant", name="acme") == (1, ["video"])
    assert (await tenant.get("/api/pauses/plan?scope=tenant&name=globe")).status_code == 403

    await app.pause(tenant="acme", note="unpaid")
    for path in ("/pause?scope=tenant&name=globex", "/api/pauses/plan?scope=tenant&name=acme"):
        assert not re.search("globex</|unpaid|secret", (await tenant.get(path)).raise_for_status().text)
    found = await pauses_holding(await app._database(), [held.id, free.id])
    assert list(found) == [held.id]
    assert describe_pauses(found[held.id]) == "the pauses of the queue video and the tenant acme"


async def test_a_form_is_refused_if_the_pause_has_changed(app, site):
    client, target = await site.client("operator"), {"scope": "kind", "name": "mail"}
    for note in ("first", "second"):
        seen = await seen_on(client, "/pause", **target)
        await app.pause("mail", note=note, for_s=86_400)
        for operation in ("pause", "resume"):
            assert (await client.submit(operation, **target, seen=seen, replace="true")).status_code == 409
        assert [one.note for one in await app.pauses()] == [note]
    assert re.search(r'name="for_s" value="14\d\dm"', (await client.get("/pause", params=target)).text)
    await client.submit("resume", **target, seen=await seen_on(client, "/pause", **target))
    assert await app.pauses() == []


async def test_a_limit_that_is_left_out_stays_and_a_stale_form_is_refused(app, site, command):
    await query(app, """INSERT INTO rota.declared_kinds VALUES ('sms', '{}', '{"rate_count": 2, "rate_s": 60}')""")
    await app.enqueue("sms", key_limit=rota.KeyLimit("shop", concurrency=3, rate=rota.Rate(2, 60)))
    client = await site.client("operator")
    task = {"kind": "sms", "seen": await seen_on(client, "/limits", kind="sms")}
    await client.submit("set_limits", **task, rate_count=1, rate_s="", keep="true")
    assert "4 at once, 1 per 60 s" in await command("limit", "sms ", "--fleet-limit", "4")
    for operation in ("set_limits", "reset_limits"):
        assert (await client.submit(operation, **task, fleet_limit=9)).status_code == 409
    change = {"kind": "sms", "rate_count": 3}
    assert "to 4 at once, 3 per 60 s" in (await client.put("/api/limits", json={**change, "keep": True})).text
    assert "to 3 per 60 s" in (await client.put("/api/limits", json=change)).text

    key = {"key": "shop", "seen": await seen_on(client, "/keys/limit", key="shop")}
    await client.submit("set_key_limit", **key, rate_count=1, rate_s="")
    assert (await client.submit("set_key_limit", **key, rate_count=9)).status_code == 409
    assert (await query(app, "SELECT key_concurrency, key_rate_count, key_rate_s FROM rota.open_jobs"))[0][:] == (
        3,
        1,
        60,
    )


@pytest.mark.ci
async def test_the_page_shows_the_plan_first_and_keeps_the_input_of_a_stale_form(app, site):
    await app.enqueue("encode", queue="video", tenant=MARKUP)
    await app.pause(tenant=MARKUP)
    page = await site.page("/pause", "operator")
    await page.get_by_label("What to pause").select_option("queue")
    await page.get_by_label("Name of the").fill("vidoe")
    await page.get_by_role("button", name="Continue").click()
    await expect(page.get_by_role("button", name="Pause its future jobs")).to_be_visible()
    await page.get_by_role("link", name="Use that name").click()
    await expect(page.locator("#plan")).to_contain_text("would hold 1 queued job")

    await app.pause(queue="video", note="do NOT resume")
    await page.get_by_label("Note").fill("deploy")
    await page.get_by_role("button", name="Pause", exact=True).click()
    await expect(page.get_by_role("alert")).to_contain_text("since you opened this page")
    await expect(page.get_by_label("Note")).to_have_value("deploy")
    await page.reload()
    await expect(page.locator("#plan")).to_contain_text("do NOT resume")
    await check_page(page, "pause-existing")
    await page.get_by_role("button", name="Resume").click()
    await expect(page.get_by_text("1 is still held by the pause of the tenant")).to_be_visible()
