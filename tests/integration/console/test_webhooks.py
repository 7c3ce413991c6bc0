"""The Webhooks pages and operations, with a real worker and a receiver on loopback."""

import json
import re
from uuid import uuid4

import pytest
from standardwebhooks import Webhook, WebhookVerificationError

from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, check_page, text_of, update_now
from tests.integration.webhooks.receivers import make_app, sql
from tests.integration.webhooks.threaded_receiver import deliver, receiving

TARGETS = "/api/webhooks/targets"
UNUSED_URL = "http://127.0.0.1:9/hooks/token-in-path"
"""For tests that run no worker, so that nothing is sent."""


@pytest.fixture
def app(migrated_dsn):
    return make_app(migrated_dsn, webhook_max_tries=1, webhook_disable_after=3)


@pytest.fixture
def receiver():
    with receiving() as running:
        yield running


async def ok(request):
    response = await request
    assert response.status_code == 200, response.text
    return response.json()


async def target_with_delivery(app, url=UNUSED_URL, **options):
    target = await app.webhooks.add(url, **options)
    await app.webhooks.emit("order.paid", {"card": "payload-marker"}, tenant=target.tenant)
    return target, (await app.webhooks.deliveries(target))[0]


def routes(target, delivery):
    """Every operation and page of one target, with the lowest role that may use it. Removing it comes last."""
    api, one, page = f"{TARGETS}/{target.id}", f"/webhooks/deliveries/{delivery.id}", f"/webhooks/targets/{target.id}"
    reads = [api, f"{api}/deliveries", f"{api}/tries", f"/api{one}", f"/api{one}/tries", f"/api{one}/body"]
    return [
        *(("GET", path, "viewer") for path in [*reads, page, f"{page}/log", one]),
        ("GET", f"{page}/replay", "operator"),
        ("GET", f"{page}/edit", "admin"),
        *(("POST", path, "operator") for path in (f"{api}/test", f"{api}/replay", f"/api{one}/replay")),
        *(("POST", f"{api}/{action}", "admin") for action in ("rotate", "disable", "enable")),
        ("PATCH", api, "admin"),
        ("DELETE", api, "admin"),
    ]


@pytest.mark.soak
async def test_each_operation_and_page_needs_its_role(site, app):
    roles = ["viewer", "operator", "admin"]
    every = routes(*await target_with_delivery(app))
    for role in roles:
        client = await site.client(role)
        for method, path, needed in [("GET", "/webhooks/new", "admin"), ("GET", "/webhooks/emit", "operator"), *every]:
            allowed = roles.index(role) >= roles.index(needed)
            assert (await client.request(method, path)).status_code == (200 if allowed else 403), (role, method, path)
        emitted = await client.post("/api/webhooks/events", json={"type": "a"})
        added = await client.post(TARGETS, json={"url": UNUSED_URL})
        assert (emitted.is_success, added.is_success) == (role != "viewer", role == "admin")


async def test_a_tenants_admin_reaches_only_that_tenants_targets(site, app):
    admin = await site.client(tenant="acme")
    for tenant in ("globex", None):
        target, delivery = await target_with_delivery(app, tenant=tenant, description="foreign-marker")
        for method, path, _ in routes(target, delivery):
            assert (await admin.request(method, path)).status_code == 404, (method, path)
    for path, body in ((TARGETS, {"url": UNUSED_URL}), ("/api/webhooks/events", {"type": "a"})):
        refused = await admin.post(path, json={**body, "tenant": "globex"})
        assert (refused.status_code, refused.json()["field"]) == (403, "tenant")

    own = (await ok(admin.post(TARGETS, json={"url": UNUSED_URL})))["target"]
    await ok(admin.post("/api/webhooks/events", json={"type": "a"}))
    assert (await ok(admin.get(TARGETS)))["targets"] == [own]
    assert [one.tenant for one in await app.webhooks.deliveries(own["id"])] == [own["tenant"]] == ["acme"]
    for path in ("/webhooks", "/webhooks?tenant=globex", f"{TARGETS}?tenant=globex"):
        assert "foreign-marker" not in (await admin.get(path)).text


@pytest.mark.ci
async def test_bodies_and_responses_need_the_payload_right(site, app, receiver):
    receiver.status, receiver.answer = 500, "response-marker"
    target, delivery = await target_with_delivery(app, receiver.url)
    await deliver(app)
    paths = [path for method, path, _ in routes(target, delivery) if method == "GET"]
    for payloads in (True, False):
        admin = await site.client(payloads=payloads)
        text = "".join([(await admin.get(path)).text for path in paths])
        assert ("payload-marker" in text, "response-marker" in text) == (payloads, payloads)
        assert "whsec_" not in text

    for change in ({"url": UNUSED_URL}, {"event_types": ["*"]}):
        assert (await admin.patch(f"{TARGETS}/{target.id}", json=change)).status_code == 403
    assert (await admin.post(TARGETS, json={"url": UNUSED_URL})).status_code == 403
    changed = await ok(admin.patch(f"{TARGETS}/{target.id}", json={"description": "Billing"}))
    assert (changed["url"], changed["description"]) == (receiver.url, "Billing")


async def test_a_urls_path_is_kept_from_operators_and_from_the_audit_log(site, app, migrated_dsn, psql):
    admin, operator = await site.client(), await site.client("operator")
    added = await ok(admin.post(TARGETS, json={"url": UNUSED_URL}))
    await ok(admin.post("/api/webhooks/events", json={"type": "a", "data": {"card": "payload-marker"}}))
    target = await app.webhooks.get(added["target"]["id"])
    await ok(admin.patch(f"{TARGETS}/{target.id}", json={"url": UNUSED_URL}))
    await ok(admin.post(f"{TARGETS}/{target.id}/rotate", json={"secret": added["secret"]}))
    reads = [path for method, path, _ in routes(target, (await app.webhooks.deliveries(target))[0]) if method == "GET"]
    seen = "".join([(await operator.get(path)).text for path in ["/webhooks", TARGETS, *reads]])
    assert "http://127.0.0.1:9/…" in seen and "token-in-path" not in seen
    audit = "".join(psql(migrated_dsn, "SELECT action, details FROM rota.console_audit"))
    assert "add_webhook_target" in audit and str(target.id) in audit
    assert not re.search("token-in-path|payload-marker|whsec_", audit)


async def test_bad_input_gets_an_error_that_names_the_field(site, app):
    admin, (target, _) = await site.client(), await target_with_delivery(app)
    one, events = f"{TARGETS}/{target.id}", "/api/webhooks/events"
    await app.webhooks.disable(target)
    cases = [
        ("POST", TARGETS, {}, "url"),
        ("POST", TARGETS, {"url": "example.com"}, "url"),
        ("POST", TARGETS, {"url": "http://[::1"}, "url"),
        ("POST", TARGETS, {"url": UNUSED_URL, "event_types": []}, "event_types"),
        ("POST", TARGETS, {"url": UNUSED_URL, "event_types": ["order paid"]}, "event_types"),
        ("POST", TARGETS, {"url": UNUSED_URL, "secret": "short"}, "secret"),
        ("POST", TARGETS, {"url": UNUSED_URL, "description": "x" * 501}, "description"),
        ("PATCH", one, {"tenant": "acme"}, "tenant"),
        ("POST", f"{one}/rotate", {"overlap_s": 1e9}, "overlap_s"),
        ("POST", f"{one}/replay", {"since": "yesterday"}, "since"),
        ("POST", f"{one}/replay", {}, "target"),
        ("POST", events, {"type": "rota.job.failed"}, "type"),
        ("POST", events, {"type": "a", "data": "x" * 600_000}, "data"),
        ("POST", events, '{"type": "a", "data": "\\ud800"}', "body"),
        ("POST", events, '{"type": "a", "data": 1e999999}', "data"),
        ("GET", f"{TARGETS}/7", None, "id"),
        ("GET", f"{TARGETS}?cursor=x", None, "cursor"),
        ("GET", f"{one}/tries?cursor=9{'9' * 30}_x", None, "cursor"),
        ("GET", f"{one}/deliveries?state=lost", None, "state"),
        ("GET", f"{one}/deliveries?limit=0", None, "limit"),
    ]
    for method, path, body, field in cases:
        content = body if isinstance(body, str | None) else json.dumps(body)
        response = await admin.request(method, path, content=content, headers={"Content-Type": "application/json"})
        assert (response.status_code, response.json().get("field")) == (400, field), (path, str(body)[:80])
    assert (await admin.get(f"/webhooks/deliveries/{uuid4()}")).status_code == 404


async def test_pages_show_whatever_sql_can_store(site, app, migrated_dsn, psql):
    target = await app.webhooks.add(UNUSED_URL)
    psql(migrated_dsn, "UPDATE rota.webhook_targets SET url = 'http://[malformed?token-in-path'")
    data = "(repeat('[', 3000) || repeat(']', 3000))::jsonb"
    psql(migrated_dsn, f"SELECT rota.webhook_fan_out('deep', {data}, NULL, rota.webhook_subscribers('deep', NULL))")
    viewer, (delivery,) = await site.client("viewer"), await app.webhooks.deliveries(target)
    page = await viewer.get(f"/webhooks/deliveries/{delivery.id}")
    assert page.status_code == 200 and "http://[malformed/…" in page.text


@pytest.mark.soak
async def test_lists_are_paged(site, app, receiver):
    target = await app.webhooks.add(receiver.url, event_types="order.*")
    await app.webhooks.add(receiver.url, event_types="other", description="second")
    for name in ("order.first", "order.second"):
        await app.webhooks.emit(name)
        await deliver(app)
    viewer, home = await site.client("viewer"), f"/webhooks/targets/{target.id}"
    for path, last in (("/webhooks", "second"), (home, "order.first"), (f"{home}/log", "order.first")):
        first = await viewer.get(path, params={"limit": 1})
        link = re.search(r'<a[^>]*rel="next"[^>]*>', first.text)[0]
        following = await viewer.get(path, params={"cursor": re.search(r'cursor=([^"&]+)', link)[1]})
        assert last not in text_of(first) and last in text_of(following)
        assert 'rel="next"' not in following.text


@pytest.mark.ci
async def test_headers_and_a_rate_are_set_and_no_value_is_shown(site, app, receiver, migrated_dsn, psql):
    admin, receiver.status, receiver.answer = await site.client(), 401, "Unknown key header-marker"
    added = await ok(admin.post(TARGETS, json={"url": receiver.url, "headers": {"X-Key": "header-marker"}}))
    one = f"{TARGETS}/{added['target']['id']}"
    changed = await ok(admin.patch(one, json={"rate_per_second": 50}))
    assert (changed["header_names"], changed["rate_per_second"]) == (["X-Key"], 50)
    emitted = await app.webhooks.emit("order.paid")
    await deliver(app)
    assert receiver.requests[0].headers["X-Key"] == "header-marker"
    bad = [{"X-Key": "header-marker\r\nHost: b"}, "header-marker", {"X-Key": ["header-marker"]}, ["header-marker"]]
    refusals = [await admin.patch(one, json={"headers": headers}) for headers in bad]
    assert {(refusal.status_code, refusal.json()["field"]) for refusal in refusals} == {(400, "headers")}

    (delivery,) = await app.webhooks.deliveries(event_id=emitted.id)
    paths = [path for method, path, _ in routes(await app.webhooks.get(changed["id"]), delivery) if method == "GET"]
    seen = "".join(response.text for response in [*refusals, *[await admin.get(path) for path in paths]])
    assert "Unknown key (hidden)" in seen
    assert "header-marker" not in seen + str(added) + psql(migrated_dsn, "SELECT a::text FROM rota.console_audit AS a")


async def test_a_tenant_finds_its_deliveries_by_event_and_is_told_of_a_target_that_is_off(site, app):
    own = await app.webhooks.add("http://127.0.0.1:9/token-in-path", tenant="acme")
    foreign = await app.webhooks.add("http://127.0.0.1:7/", description="foreign-marker")
    for target in (own, foreign):
        await app.webhooks.disable(target)
    emitted = await app.webhooks.emit("order.paid", tenant="acme")
    admin = await site.client(tenant="acme")
    for query in (f"event_id={emitted.id}", "event_type=Order.Paid"):
        found = await ok(admin.get(f"/api/webhooks/deliveries?{query}"))
        assert [one["target_id"] for one in found["deliveries"]] == [str(own.id)]
        page = (await admin.get(f"/webhooks/deliveries?{query}")).text
        assert str(own.id) in page and "foreign-marker" not in page
    assert (await ok(admin.get(f"{TARGETS}/{own.id}/deliveries?event_type=other")))["deliveries"] == []

    notice = "The webhook target 127.0.0.1:9 is turned off, with 1 held delivery."
    page = text_of(await admin.get("/jobs"))
    assert notice in page and "127.0.0.1:7" not in page
    for other in (await site.client(tenant="globex"), await site.client("operator", tenant="acme")):
        assert "turned off" not in text_of(await other.get("/jobs"))
    await app.webhooks.enable(own)
    await ok(admin.post(f"{TARGETS}/{own.id}/replay"))
    assert "turned off" not in text_of(await admin.get("/jobs"))


async def press(page, name, *, confirm=False):
    await page.locator("main").get_by_role("button", name=name, exact=True).first.click()
    if confirm:
        await page.get_by_role("dialog").get_by_role("button", name=name).click()


async def follow(page, name):
    await page.locator("main").get_by_role("link", name=name).first.click()


@pytest.mark.ci
async def test_an_admin_manages_a_target_in_the_browser(site, app, receiver):
    page = await site.page("/webhooks")
    main = page.locator("main")
    await expect(main).to_contain_text("No webhook targets yet")
    await follow(page, "Add a target")
    await page.get_by_label("URL").fill("example.com")
    await page.get_by_label("Event types").fill("order.*, invoice.paid")
    await page.get_by_label("Description").fill(MARKUP)
    await page.get_by_label("Owners").fill("billing@example.com")
    await page.get_by_label("Headers").fill("Authorization: Bearer a:b\nX-Team: billing\n")
    await page.get_by_label("Requests a second").fill("20")
    await press(page, "Add target")
    await expect(page.get_by_role("alert")).to_contain_text("starts with https://")
    await check_page(page, "webhooks-new")
    await page.get_by_label("URL").fill(f" {receiver.url} ")
    await press(page, "Add target")
    first_secret = await page.locator(".copy code").inner_text()
    await check_page(page, "webhooks-secret")

    await follow(page, "Go to the target")
    await expect(page.locator("h1")).to_have_text(MARKUP)
    await press(page, "Send a test event")
    await expect(main).to_contain_text("pending")
    await deliver(app)
    await update_now(page)
    await expect(page.locator("#details")).to_contain_text("delivered")
    assert Webhook(first_secret).verify(*receiver.requests[-1])["type"] == "rota.webhook.test"
    assert receiver.requests[-1].headers["Authorization"] == "Bearer a:b"

    await follow(page, "Target")
    await follow(page, "Edit")
    await page.get_by_label("Description").fill("")
    await page.get_by_label("Owners").fill("")
    await check_page(page, "webhooks-edit")
    await press(page, "Save")
    await expect(page.locator("h1")).to_have_text(receiver.url)
    (target,) = await app.webhooks.targets()
    assert (target.event_types, target.owners) == (("order.*", "invoice.paid"), ())
    assert (target.header_names, target.rate_per_second) == (("Authorization", "X-Team"), 20)

    await follow(page, "Edit")
    await page.get_by_label("Remove the headers").check()
    await press(page, "Save")
    await expect(page.locator("#facts")).not_to_contain_text("X-Team")
    await follow(page, "Edit")
    await page.get_by_label("Also sign").fill("0")
    await press(page, "Rotate secret", confirm=True)
    secret = await page.locator(".copy code").inner_text()
    await page.goto(site.url + "/webhooks")
    await follow(page, "Emit an event")
    await page.get_by_label("Event type").fill("order.paid")
    await page.get_by_label("Data").fill('{"total": 12345678901234567890.10, "note": null}')
    await check_page(page, "webhooks-emit")
    await press(page, "Emit event")
    await expect(main).to_contain_text("The event is emitted to 1 target.")
    await deliver(app)
    assert Webhook(secret).verify(*receiver.requests[-1])["type"] == "order.paid"
    assert "12345678901234567890.10" in receiver.requests[-1].body
    with pytest.raises(WebhookVerificationError):
        Webhook(first_secret).verify(*receiver.requests[-1])

    await follow(page, receiver.url)
    await press(page, "Turn off", confirm=True)
    await expect(page.locator("#off")).to_contain_text("Turned off by admin")
    await follow(page, "Edit")
    await press(page, "Remove target", confirm=True)
    await expect(main).to_contain_text("No webhook targets yet")


@pytest.mark.soak
async def test_the_deliveries_of_a_target_that_was_turned_off_are_replayed_in_the_browser(site, app, receiver):
    receiver.status, receiver.answer = 503, MARKUP
    target = await app.webhooks.add(receiver.url, tenant=MARKUP, description="Billing", owners=[MARKUP])
    await app.webhooks.add(receiver.url, event_types="rota.job.failed, rota.error_group.created")
    for count in (1, 1, 1, 2):
        for _ in range(count):
            await app.webhooks.emit("order.paid", {"note": MARKUP}, tenant=MARKUP)
        await deliver(app)

    page = await site.page("/webhooks")
    main = page.locator("main")
    await expect(page.locator("#off")).to_contain_text("1 target below is turned off")
    await check_page(page, "webhooks-targets")
    await page.get_by_label("Tenant").fill(MARKUP)
    await press(page, "Filter")
    await expect(page.locator("tbody tr")).to_have_count(1)
    await follow(page, receiver.url)
    await expect(page.locator("#off")).to_contain_text("in a row")
    await check_page(page, "webhooks-target")
    await follow(page, "Log of tries")
    await page.get_by_text("Response", exact=True).first.click()
    await expect(page.locator("pre").first).to_have_text(MARKUP)
    await check_page(page, "webhooks-log")

    receiver.status = 200
    await press(page, "Turn on")
    await press(page, "Replay held deliveries")
    await expect(main).to_contain_text("2 deliveries are queued.")
    await follow(page, "Failed 3")
    await expect(page.locator("tbody tr")).to_have_count(3)
    await follow(page, "order.paid")
    await press(page, "Replay")
    await expect(main).to_contain_text("The delivery is queued.")
    await deliver(app)
    await update_now(page)
    await expect(page.locator("#tries tbody tr")).to_have_count(2)
    await check_page(page, "webhooks-delivery")

    await follow(page, "Target")
    await follow(page, "Replay in bulk")
    await page.get_by_label("Created from").fill("2020-01-31T14:00")
    await check_page(page, "webhooks-replay")
    await press(page, "Replay", confirm=True)
    await expect(main).to_contain_text("2 deliveries are queued.")
    await deliver(app)
    assert [one.state for one in await app.webhooks.deliveries(target)] == ["delivered"] * 5

    await page.goto(site.url + "/webhooks")
    await follow(page, "Find deliveries")
    await page.get_by_label("Event type").fill("order.paid")
    await press(page, "Find")
    await expect(page.locator("tbody tr")).to_have_count(5)
    await check_page(page, "webhooks-search")
    await sql(app, "UPDATE rota.webhook_targets SET backoff_until = now() + '5 min'")
    await follow(page, "Billing")
    await expect(page.locator("#backoff")).to_contain_text("backing off")
    await check_page(page, "webhooks-backoff")
    await press(page, "Resume now")
    await expect(page.locator("#backoff")).to_have_count(0)
