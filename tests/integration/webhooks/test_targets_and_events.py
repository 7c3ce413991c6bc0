"""`app.webhooks` and its SQL functions, without a worker."""

from uuid import uuid4

import asyncpg
import msgspec
import psycopg
import psycopg2
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import rota
from rota.testing import in_memory
from rota.webhooks.records import Event
from tests.integration.webhooks.receivers import sql

URL = "https://hooks.example.com/in"
"""Nothing is sent to it: these tests run no worker."""
BY_TARGET = (
    "get", "update", "remove", "enable", "disable", "secret", "rotate_secret", "send_test", "counts", "deliveries",
    "tries", "replay_all",
)  # fmt: skip


async def test_patterns_and_tenants_select_the_targets(app):
    for name, event_types, tenant in [
        ("all", "*", None),
        ("orders", " Order.* ,\r\nuser.created", None),
        ("acme", "*", "acme"),
        ("paid", ["order.paid", "order.*"], "other"),
    ]:
        await app.webhooks.add(f" {URL}\n", event_types=event_types, tenant=tenant, description=name)

    async def receivers(type, tenant):
        emitted = await app.webhooks.emit(type, tenant=tenant)
        names = await sql(
            app,
            "SELECT description FROM rota.webhook_event_deliveries JOIN rota.webhook_targets AS t ON t.id = target_id "
            "JOIN rota.open_jobs AS j ON j.id = job_id WHERE event_id = $1 ORDER BY 1",
            emitted.id,
        )
        assert emitted.deliveries == len(names)
        return " ".join(name for (name,) in names)

    assert await receivers("order.paid", None) == "all orders"
    assert await receivers("order.item.added", "acme") == "acme all orders"
    assert await receivers("ORDER.PAID", "other") == "all orders paid"
    assert await receivers("orders.paid", "other") == "all"
    assert await receivers("user.created.twice", "Acme") == "all"


async def test_an_event_without_subscribers_stores_nothing(app):
    assert (await app.webhooks.emit("ping")).deliveries == 0
    assert await sql(app, "SELECT 1 FROM rota.webhook_emitted_events") == []


async def test_an_event_commits_or_rolls_back_with_each_kind_of_connection(app, migrated_dsn):
    await app.webhooks.add(URL)
    emit, emit_sync = app.webhooks.emit, app.sync.webhooks.emit
    for end in ("commit", "rollback"):
        conn = await asyncpg.connect(migrated_dsn)
        await conn.execute("BEGIN")
        await emit(f"{end}.asyncpg", {"a": "100%"}, conn=conn)
        await conn.execute(end)
        await conn.close()
        async with await psycopg.AsyncConnection.connect(migrated_dsn) as conn:
            await emit(f"{end}.psycopg_async", conn=conn)
            await getattr(conn, end)()
        engine = create_async_engine("postgresql+asyncpg://", async_creator=lambda: asyncpg.connect(migrated_dsn))
        async with AsyncSession(engine) as session:
            await emit(f"{end}.sqlalchemy_async", conn=session)
            await getattr(session, end)()
        await engine.dispose()
        engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(migrated_dsn))
        for name, conn in [
            ("psycopg", psycopg.connect(migrated_dsn)),
            ("psycopg2", psycopg2.connect(migrated_dsn)),
            ("sqlalchemy", engine.connect()),
        ]:
            assert emit_sync(f"{end}.{name}", conn=conn).id.version == 7
            getattr(conn, end)()
            conn.close()
        engine.dispose()
    emit_sync("commit.own")
    types = [type for (type,) in await sql(app, "SELECT payload ->> 'type' FROM rota.open_jobs")]
    assert len(types) == 7
    assert all(type.startswith("commit.") for type in types)


async def test_a_tenant_sees_and_changes_only_its_own_targets(app):
    webhooks, viewer = app.webhooks, rota.Viewer.of_tenant("acme")
    own, *foreign = [await webhooks.add(URL, tenant=tenant) for tenant in ("acme", "other", None)]
    await webhooks.emit("ping", tenant="other")
    assert [target.id for target in await webhooks.targets(viewer=viewer)] == [own.id]
    assert list(await webhooks.targets(tenant="other", viewer=viewer)) == []
    for target in foreign:
        (delivery,) = await webhooks.deliveries(target)
        for name in BY_TARGET:
            with pytest.raises(rota.WebhookNotFound):
                await getattr(webhooks, name)(target.id, viewer=viewer)
        for name in ("delivery", "body", "replay", "tries"):
            with pytest.raises(rota.WebhookNotFound):
                await getattr(webhooks, name)(delivery=delivery.id, viewer=viewer)
    changed = await webhooks.update(f" {own.id} ".upper(), event_types="a.b", owners="x, y", viewer=viewer)
    assert (changed.url, changed.event_types, changed.owners) == (URL, ("a.b",), ("x", "y"))
    assert own.secret not in repr(own)


async def test_the_job_of_a_replayed_delivery_belongs_to_the_tenant_of_its_event(app):
    target = await app.webhooks.add(URL)
    await app.webhooks.disable(target)
    for type, tenant in (("order.paid", "acme"), ("order.sent", "other"), ("ping", None)):
        await app.webhooks.emit(type, tenant=tenant)
    await app.webhooks.enable(target)
    assert await app.webhooks.replay_all(target) == 3
    jobs = await sql(app, "SELECT payload ->> 'type', tenant FROM rota.open_jobs")
    assert dict(jobs) == {"order.paid": "acme", "order.sent": "other", "ping": None}


async def test_lists_are_paged_by_cursor(app):
    targets = [await app.webhooks.add(URL) for _ in range(3)]
    first = await app.webhooks.targets(limit=2)
    last = await app.webhooks.targets(limit=2, cursor=first.next)
    assert ([target.id for target in (*first, *last)], last.next) == ([target.id for target in targets], None)
    events = []
    for change in (app.webhooks.enable, app.webhooks.disable) * 2:
        await change(targets[1])
        events.insert(0, (await app.webhooks.emit("ping")).id)
    first = await app.webhooks.deliveries(targets[1], limit=3)
    last = await app.webhooks.deliveries(targets[1], cursor=first.next)
    assert [delivery.event_id for delivery in (*first, *last)] == events
    assert [delivery.event_id for delivery in await app.webhooks.deliveries(targets[1], state="HELD")] == events[::2]


async def test_an_invalid_argument_is_named(app):
    webhooks, some = app.webhooks, uuid4()
    urls = ["example.com", "ftp://example.com", "http://", "http://a b/", "https://u:p@example.com", "http://[::1",
            "http://example.com:99999", "http://a..b/", "http://10.0.0.1/", "http://127.1/", "http://e.com/\0",
            URL + "x" * 2000, None]  # fmt: skip
    calls = [
        *(("url", webhooks.add(url)) for url in urls),
        *(("event_types", webhooks.add(URL, event_types=bad)) for bad in ("", "*.paid", "a b", [1], 5)),
        *(("secret", webhooks.add(URL, secret=bad)) for bad in ("hunter2", "whsec_", "é" * 40)),
        *(("tenant", webhooks.add(URL, tenant=bad)) for bad in ("", " ", "a\0", "x" * 201)),
        *(("type", webhooks.emit(bad)) for bad in ("", "a.*", "Rota.job.failed", None)),
        *(("data", webhooks.emit("a", bad)) for bad in (object(), "\0", "x" * 600_000, [1e300] * 5000)),
        ("data", webhooks.emit("a", msgspec.Raw(b"{"))),
        ("description", webhooks.add(URL, description="\ud800")),
        ("target", webhooks.get("7")),
        ("state", webhooks.deliveries(some, state="lost")),
        ("limit", webhooks.targets(limit=0)),
        ("cursor", webhooks.tries(some, cursor="9" * 30)),
        ("since", webhooks.replay_all(some, since="yesterday")),
        ("overlap_s", webhooks.rotate_secret(some, overlap_s=float("nan"))),
    ]
    for field, call in calls:
        with pytest.raises(rota.WebhookError) as raised:
            await call
        assert raised.value.field == field
        assert "hunter2" not in str(raised.value)
    assert list(await webhooks.targets()) == []


def test_the_sql_functions_refuse_invalid_arguments(migrated_dsn):
    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        for call, field in [
            ("add_webhook_target('example.com')", "url"),
            (f"add_webhook_target('{URL}', '{{}}')", "event_types"),
            (f"add_webhook_target('{URL}', secret => 'short')", "secret"),
            ("emit_event('rota.job.failed')", "event type"),
            ("emit_event('a', to_jsonb(repeat('x', 2000000)))", "event data"),
        ]:
            with pytest.raises(psycopg.errors.InvalidParameterValue, match=f"rota: invalid {field}:"):
                conn.execute(f"SELECT rota.{call}")


async def test_an_in_memory_queue_collects_events():
    app = rota.App(settings=rota.Settings())
    with in_memory(app) as queue:
        await app.webhooks.emit("order.paid", {"order": 42}, tenant="acme", conn=object())
        app.sync.webhooks.emit("ping")
        with pytest.raises(rota.WebhookError):
            await app.webhooks.emit("not a type")
        assert await queue.drain() == []
    assert queue.events == [Event("order.paid", {"order": 42}, "acme"), Event("ping", {})]
