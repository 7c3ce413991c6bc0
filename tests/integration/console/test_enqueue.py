"""Adding and copying the jobs of tasks, with their options, and what a tenant's user may set."""

from uuid import uuid4

import msgspec
import pydantic
import pytest

import rota
from rota import testing
from tests.integration.console.browser import expect
from tests.integration.console.sites import check_page, text_of
from tests.integration.queue.admin.seeding import query

JOB = {"kind": "double", "payload": {"number": 21}}
KEYS = {"order_key": "ledger", "key_limit": rota.KeyLimit("bank", concurrency=1)}


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.task
    async def double(number: int) -> int:
        return 2 * number

    @app.task(priority=15, options=lambda org: {"tenant": org, "dedupe": rota.queued_key(f"wb:{org}")})
    async def write_back(org: str): ...

    return app


async def test_the_options_of_a_task_apply_and_cannot_cross_tenants(app, site):
    operator, of_acme = await site.client("operator"), await site.client("operator", tenant="acme")

    def add(client, org, **fields):
        return client.post("/api/jobs", json={"kind": "write_back", "payload": {"org": org}, **fields})

    assert (await add(of_acme, "globex")).status_code == 403
    for added in (
        await add(of_acme, "acme"),
        await add(operator, "b"),
        await add(operator, "c", priority=0, tenant="d"),
    ):
        assert added.status_code == 200, added.text
    rows = await query(app, "SELECT tenant, priority, dedupe_key FROM rota.jobs ORDER BY id")
    assert list(map(tuple, rows)) == [("acme", 15, "wb:acme"), ("b", 15, "wb:b"), ("d", 0, "wb:c")]


async def test_a_schedule_does_not_take_the_key_that_its_task_declares(app, site):
    client = await site.client("admin")
    fields = {"name": "s", "tenant": "acme", "kind": "write_back", "payload": {"org": "acme"}, "every_s": 90}
    assert (await client.post("/api/schedules", json=fields | {"every_s": 60})).status_code == 200
    edited = await client.post("/api/schedules", json=fields | {"replace": True})
    assert edited.status_code == 200, edited.text
    assert [(one.every_s, one.priority) for one in await app.schedules.list()] == [(90, 15)]


@pytest.mark.ci
async def test_a_task_with_a_required_argument_is_added_and_runs(app, site):
    client = await site.client("operator")
    assert (await client.post("/api/jobs", json={"kind": "double"})).json()["field"] == "payload"
    added = await client.post("/api/jobs", json=JOB)
    assert added.status_code == 200, added.text
    await testing.drain(app)
    assert await app.result(added.json()["id"]) == 42


@pytest.mark.ci
async def test_the_key_of_another_tenant_is_refused(app, site):
    await app.enqueue("double", {"number": 21}, tenant="acme", dedupe=rota.open_key("k"))
    client = await site.client("operator")
    refused = await client.post("/api/jobs", json=JOB | {"tenant": "globex", "dedupe_key": "k"})
    assert (refused.status_code, refused.json()["field"]) == (400, "dedupe_key")


@pytest.mark.soak
async def test_the_form_adds_and_copies_a_job_with_options(app, site):
    first, second = await app.enqueue("other"), await app.enqueue("other")
    page = await site.page("/jobs/new", "operator")
    await expect(page.get_by_text("number int required")).to_be_hidden()
    await page.locator("[name=kind]").fill("double")
    await expect(page.get_by_text("number int required")).to_be_visible()
    await check_page(page, "enqueue")
    await page.get_by_text("More options").click()
    for name, text in {
        "payload": '{"number": 21}',
        "queue": "bulk",
        "order_key": "a",
        "limit_key": "b",
        "metadata": '{"by": "ann"}',
        "after": f"{first.id}, {second.id}",
        "run_after": "2200-01-01T10:00",
    }.items():
        await page.locator(f"[name={name}]").fill(text)
    await page.get_by_text("More options").click()
    await page.get_by_role("button", name="Enqueue", exact=True).click()
    await expect(page.locator("[name=limit_key]")).to_be_focused()
    await check_page(page, "enqueue-options")
    await page.locator("[name=key_concurrency]").fill("2")
    await page.get_by_role("button", name="Enqueue", exact=True).click()
    await page.locator("a[href*='copy=']").click()
    await page.locator("[name=queue]").fill("fast")
    await check_page(page, "enqueue-copy")
    await page.get_by_role("button", name="Enqueue", exact=True).click()
    await expect(page.locator("#details")).to_contain_text("fast")
    rows = await query(
        app,
        """
        SELECT payload->>'number', queue, order_key, key_concurrency,
               (SELECT count(*) FROM rota.dependencies WHERE job_id = id)
        FROM rota.jobs WHERE kind = 'double' ORDER BY id""",
    )
    assert list(map(tuple, rows)) == [("21", "bulk", "a", 2, 2), ("21", "fast", "a", 2, 0)]


async def test_a_duplicate_is_reported_and_an_invalid_option_is_named(app, site):
    client, body = await site.client("operator"), JOB | {"dedupe_key": "k", "metadata": {"pin": "s3cret"}}
    first, second = [(await client.post("/api/jobs", json=body)).json() for _ in range(2)]
    assert first["created"] and second == {"id": first["id"], "created": False}
    assert not await query(app, "SELECT FROM rota.console_audit AS entry WHERE entry::text ~ 's3cret'")
    for fields in (
        {"queue": "A b"}, {"max_tries": 0}, {"dedupe_scope": "merge"}, {"key_concurrency": 2}, {"after": "soon"},
        {"dedupe_key": "k", "dedupe_scope": "debounce"}, {"dedupe_key": "k", "dedupe_window_s": 5}, {"metadata": []},
        {"limit_key": "k", "key_concurrency": 1, "key_rate_s": 5}, {"metadata": {"a": "x" * 9000}}, {"timeout_s": 0},
        {"expires_s": 5, "expires_at": "2200-01-01T00:00:00Z"}, {"delay_s": 5, "run_after": "2200-01-01T00:00:00Z"},
    ):  # fmt: skip
        response = await client.post("/api/jobs", json=JOB | fields)
        assert (response.status_code, response.json()["field"]) == (400, next(iter(fields))), fields


async def test_a_tenants_user_cannot_reach_the_jobs_of_another(app, site):
    other = await app.enqueue("double", {"number": 1}, tenant="globex", dedupe=rota.replace_key("k"), **KEYS)
    own, shared = await app.enqueue("double", {"number": 2}, tenant="acme", **KEYS), await app.enqueue("other")
    client, copy = await site.client("operator", tenant="acme"), {"hidden_from": str(own.id)}
    for fields in (
        {"dedupe_key": "k", "dedupe_scope": "replace"}, {"order_key": "ledger"}, {"metadata": {"user": "root"}},
        {"limit_key": "bank", "key_concurrency": 1}, {"after": [str(shared.id)]}, copy | {"key_concurrency": 9},
        copy | {"queue": "nowhere"}, copy | {"after": str(own.id)}, copy | {"delay_s": 60},
    ):  # fmt: skip
        assert (await client.post("/api/jobs", json=JOB | fields)).status_code == 403, fields
    for name in ("after", "parent_id"):
        hidden, missing = [await client.post("/api/jobs", json=JOB | {name: str(one)}) for one in (other.id, uuid4())]
        assert (hidden.status_code, hidden.json()) == (404, missing.json())
    for later, status in ((other, 404), (shared, 403)):
        response = await client.post("/api/jobs", json=JOB | {"after": [str(own.id), str(later.id)]})
        assert (response.status_code, response.json().get("field")) == (status, "after")
    for fields in (copy, {"after": str(own.id), "parent_id": str(own.id)}):
        assert (await client.post("/api/jobs", json=JOB | fields)).status_code == 200
    assert 'name="order_key"' not in (await client.get("/jobs/new")).text


async def test_a_tenants_user_neither_sets_nor_drops_the_keys_of_a_schedule(app, site):
    await app.schedules.set("s", "double", {"number": 1}, every_s=60, tenant="acme", **KEYS)
    client, edit = await site.client("operator", tenant="acme"), JOB | {"name": "s", "every_s": 90, "replace": True}
    for fields, status in (
        ({"order_key": "a"}, 403),
        ({"queue": "no"}, 403),
        ({"order_key": "ledger"}, 200),
        ({}, 200),
    ):
        assert (await client.post("/api/schedules", json=edit | fields)).status_code == status, fields
    stored = await app.schedules.get("s", tenant="acme")
    assert (stored.every_s, stored.order_key, stored.key_limit) == (90, *KEYS.values())


async def test_the_form_lists_parameters_without_their_defaults(app, site):
    class Order(msgspec.Struct, rename="camel"):
        order_id: int

    class Refund(pydantic.BaseModel):
        cents: int = 0

    @app.task
    def notify(to: list[str], token="s3cret", **headers):
        pass

    for kind, payload in {"order": Order, "refund": Refund, "raw": dict}.items():
        app.job(kind, payload=payload)(lambda ctx, payload: None)
    text = text_of(await (await site.client("operator")).get("/jobs/new"))
    assert "to list[str] required token Any optional … any other fields optional" in text and "s3cret" not in text
    assert "orderId int required" in text and "cents int optional" in text
    assert "Parameters" not in text_of(await (await site.client("operator", tenant="acme")).get("/jobs/new"))
