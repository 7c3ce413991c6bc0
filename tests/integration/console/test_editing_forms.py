"""A form that edits something is refused if that has changed since its page was loaded."""

import asyncio
import re

import pytest

import rota
from rota.queue.io.store import Store
from rota.queue.new_job import build_job
from rota.queue.schedules import GetSchedule, define
from tests.integration.console.sites import eventually, text_of

SCHEDULE_PAGE = "/periodic/schedules/schedule?name=daily"
SCHEDULE = {"name": "daily", "kind": "digest", "every_s": "5m", "replace": "true"}


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, console_hidden_fields=("token",)))

    @app.task
    def digest(user_id: int = 0, token: str = ""): ...

    return app


async def seen_on(client, path):
    return re.search(r'name="seen" value="(\w+)"', (await client.get(path)).text)[1]


async def test_a_schedule_is_saved_only_over_what_its_user_saw(app, site):
    client = await site.client("operator")
    await app.schedules.set("daily", "digest", every_s=60)
    stale = await seen_on(client, SCHEDULE_PAGE)
    await app.schedules.set("daily", "digest", every_s=60, priority=3)

    refused = await client.submit("set_schedule", **SCHEDULE, seen=stale)
    assert refused.status_code == 409 and "This schedule has changed" in text_of(refused)
    assert (await app.schedules.get("daily")).every_s == 60

    seen = await seen_on(client, SCHEDULE_PAGE)
    for action in ("run", "pause"):
        assert (await client.post(f"/api/schedules/{action}", json={"name": "daily"})).status_code == 200
    assert (await client.submit("set_schedule", **SCHEDULE, seen=seen)).status_code == 303
    assert (await app.schedules.get("daily")).every_s == 300

    seen = await seen_on(client, SCHEDULE_PAGE)
    await app.schedules.delete("daily")
    assert "no longer exists" in text_of(await client.submit("set_schedule", **SCHEDULE, seen=seen))
    assert await app.schedules.list() == []


async def test_a_fingerprint_does_not_depend_on_what_its_user_may_not_see(app, site):
    entitled, other = await site.client("operator"), await site.client("operator", payloads=False)
    seen = []
    for payload in ({"user_id": 1, "token": "a"}, {"user_id": 1, "token": "b"}, {"user_id": 2, "token": "b"}):
        await app.schedules.set("daily", "digest", payload, every_s=60)
        seen.append([await seen_on(client, SCHEDULE_PAGE) for client in (entitled, other)])

    assert [len(set(column)) for column in zip(*seen, strict=True)] == [2, 1]
    assert seen[0] == seen[1]


@pytest.mark.parametrize("exists", [False, True])
async def test_a_schedule_that_is_stored_during_a_save_is_kept(app, site, exists):
    client, database = await site.client("operator"), await app._database()
    store, fields = Store(database).schedules, SCHEDULE | {"replace": "false"}
    if exists:
        await app.schedules.set("daily", "digest", every_s=60)
        fields = SCHEDULE | {"seen": await seen_on(client, SCHEDULE_PAGE)}
    waiting = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"

    async with database.transaction() as conn:
        await store.apply(define("daily", build_job("digest"), every_s=7), conn=conn)
        saving = asyncio.create_task(client.submit("set_schedule", **fields))
        await eventually(lambda: database.fetch(waiting))

    assert (await saving).status_code == 409
    assert [row.every_s for row in await store.apply(GetSchedule("", "daily"))] == [7]


async def test_a_target_is_saved_only_over_what_its_user_saw(app, site):
    client = await site.client()
    target = await app.webhooks.add("https://hooks.example/a")
    page, fields = f"/webhooks/targets/{target.id}/edit", {"id": target.id, "event_types": "*", "description": "Mine"}
    stale = await seen_on(client, page)
    await app.webhooks.update(target, event_types="order.*")

    assert (await client.submit("change_webhook_target", **fields, seen=stale)).status_code == 409
    assert (await app.webhooks.get(target)).event_types == ("order.*",)

    seen = await seen_on(client, page)
    await app.webhooks.disable(target)
    assert (await client.submit("change_webhook_target", **fields, seen=seen)).status_code == 303
    assert (await app.webhooks.get(target)).description == "Mine"


async def test_a_cron_schedule_needs_a_time_zone_if_its_project_has_one(app, site, psql, migrated_dsn):
    columns = "kind, roles, limits, time_zone"
    psql(migrated_dsn, f"INSERT INTO rota.declared_kinds ({columns}) VALUES ('digest', '{{}}', '{{}}', 'Asia/Tokyo')")
    client, fields = await site.client("operator"), {"name": "daily", "kind": "digest", "cron": "0 8 * * *"}

    refused = await client.post("/api/schedules", json=fields)
    assert (refused.status_code, refused.json()["field"]) == (400, "tz")
    assert "Asia/Tokyo" in refused.json()["error"]
    assert await app.schedules.list() == []
    assert (await client.post("/api/schedules", json=fields | {"tz": "UTC"})).status_code == 200


async def test_a_form_without_a_session_says_so_on_the_login_page(site):
    client = await site.anonymous()

    assert (await client.submit("set_schedule", **SCHEDULE)).status_code == 303
    assert "Your session had ended" in text_of(await client.get("/login"))
