"""Backoffs and rates hold across workers, and a target recovers without an operator."""

import asyncio
from uuid import uuid4

import pytest
from aiohttp import web

import rota
from rota.io.postgres.statements import Statements
from rota.queue.monitor.health import Level
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.webhooks import troubled_targets
from rota.queue.monitor.webhook_health import examine_webhooks
from rota.testing import drain
from rota.webhooks.io.client import SQL
from tests.integration.webhooks.receivers import drained, eventually, make_app, reach, sql, working

pytestmark = pytest.mark.ci

EMIT_MANY = "SELECT count(rota.emit_event('ping', to_jsonb(n))) FROM generate_series(1, $1) AS n"
BACKING_OFF = "SELECT 1 FROM rota.webhook_targets WHERE backoff_until > now() + '10 min'"


async def findings(app):
    checks = examine_webhooks(await troubled_targets(await app._database()))
    assert all(check.level is Level.WARNING for check in checks)
    return [check.words.partition(" is ")[2] or check.words.partition(" has ")[2] for check in checks]


@pytest.mark.soak
async def test_a_target_that_asks_to_wait_gets_one_probe_at_a_time_and_then_every_event(any_migrated_dsn, receiver):
    async def limited(_request):
        is_refused = len(receiver.requests["a"]) > 20
        return web.Response(status=429, headers={"Retry-After": "3000"}) if is_refused else web.Response()

    async def is_waiting():
        if not await sql(app, BACKING_OFF):
            return False
        # A claim that began before the backoff was stored may still commit.
        [(now,)] = await sql(app, "SELECT now()")
        earlier = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND xact_start < $1"
        await eventually(lambda: sql(app, f"SELECT 1 WHERE NOT EXISTS ({earlier})", now))
        return not await sql(app, "SELECT 1 FROM rota.open_jobs WHERE state = 'leased'")

    receiver.answers["a"] = limited
    async with make_app(any_migrated_dsn) as app, make_app(any_migrated_dsn) as other:
        target = await app.webhooks.add(receiver.url("a"))
        await sql(app, EMIT_MANY, 300)
        async with working(app), working(other):
            await eventually(is_waiting)
            refused = len(receiver.requests["a"]) - 20
            assert refused <= 12  # three lanes in each worker, and a claim that raced with the log
            assert await sql(app, "SELECT sum(tries) FROM rota.open_jobs") == [(refused,)]
            assert await findings(app) == ["backing off, with 280 pending deliveries"]
            assert await sql(app, "SELECT rota.demand()") == [(0,)]
            (waiting, *_) = await app.webhooks.deliveries(target, state="pending")
            facts = await MonitorQueries(await app._database()).facts(
                (await (await app._store()).show(waiting.job_id))[0]
            )
            assert facts.target.probe_in_s > 600

            await sql(app, "UPDATE rota.webhook_targets SET backoff_until = now()")
            await eventually(is_waiting)
            assert len(receiver.requests["a"]) == 20 + refused + 1

            del receiver.answers["a"]
            await sql(app, "UPDATE rota.webhook_targets SET backoff_until = now()")
            await sql(app, "UPDATE rota.open_jobs SET run_after = now() WHERE run_after > now()")
            await reach(app, target, "delivered", 300)
        assert len(receiver.requests["a"]) == 300 + refused + 1
        assert await findings(app) == []


@pytest.mark.soak
async def test_a_dead_target_is_turned_off_by_its_probes_and_keeps_its_backlog(migrated_dsn, receiver):
    receiver.answers["a"] = 503
    async with make_app(migrated_dsn, webhook_disable_after=8) as app:
        target = await app.webhooks.add(receiver.url("a"))
        await sql(app, EMIT_MANY, 100)
        async with working(app):
            await drained(app)
        assert (await app.webhooks.get(target)).disabled_reason == "8 failures in a row; the last: HTTP 503"
        assert 8 <= len(receiver.requests["a"]) <= 10  # the second failure may be a burst of three
        assert await findings(app) == ["turned off, with 100 held deliveries"]
        await app.webhooks.enable(target)
        assert await findings(app) == ["100 held deliveries"]


@pytest.mark.soak
async def test_drain_returns_during_a_backoff_and_a_test_event_ends_it(migrated_dsn, receiver):
    receiver.answers["a"] = 503
    async with make_app(migrated_dsn, webhook_retry_base_s=43_200) as app:
        target = await app.webhooks.add(receiver.url("a"))
        await sql(app, EMIT_MANY, 20)
        await drain(app)
        failed = len(receiver.requests["a"])
        assert failed <= 4 and await sql(app, BACKING_OFF)
        del receiver.answers["a"]
        await app.webhooks.send_test(target)
        await app.webhooks.emit("ping")
        await drain(app)
        assert receiver.events("a")[failed]["type"] == "rota.webhook.test"
        assert len(receiver.requests["a"]) == 22


@pytest.mark.soak
async def test_an_event_that_is_always_rejected_delays_no_other(migrated_dsn, receiver):
    async def picky(request):
        return web.Response(status=500 if (await request.json())["type"] == "poison" else 200)

    receiver.answers["a"] = picky
    async with make_app(migrated_dsn, webhook_retry_base_s=43_200, webhook_disable_after=2) as app, working(app):
        target = await app.webhooks.add(receiver.url("a"))
        await app.webhooks.emit("poison")
        for tries in range(1, 5):
            await eventually(lambda n=tries: sql(app, "SELECT 1 FROM rota.tries HAVING count(error) >= $1", n))
            if tries == 1:
                await sql(app, EMIT_MANY, 30)
                await reach(app, target, "delivered", 30)
            await sql(app, "UPDATE rota.open_jobs SET run_after = now()")
        found = await app.webhooks.get(target)
        assert (found.enabled, found.failures, found.backoff_until) == (True, 0, None)


async def test_gone_turns_a_target_off_and_holds_the_event(migrated_dsn, receiver):
    receiver.answers["a"] = 410
    async with make_app(migrated_dsn, webhook_retry_base_s=3600) as app, working(app):
        target = await app.webhooks.add(receiver.url("a"))
        alerts = await app.webhooks.add(receiver.url("alerts"), event_types="rota.*")
        await sql(app, EMIT_MANY, 5)
        await reach(app, target, "held", 5)
        await reach(app, alerts, "delivered")
    assert len(receiver.requests["a"]) == 1
    assert receiver.events("alerts")[0]["data"]["reason"] == "The target answered 410 Gone"


@pytest.mark.parametrize("pace", ["backoff_until = now()", "rate_per_second = 0.001, rate_opens_at = now()"])
async def test_simultaneous_claims_take_one_delivery_of_a_paced_target(app, pace):
    target = await app.webhooks.add("https://hooks.example.com")
    await sql(app, EMIT_MANY, 200)
    await sql(app, f"UPDATE rota.webhook_targets SET {pace}")
    statements = Statements(await app._database(), SQL)
    share = {"targets": [str(target.id)], "target_ids": [target.id], "most": [9], "lanes": [3]}
    terms = {"lease_s": 600, "max_tries": 12, "holder": "holder", "lost_error": "lost"}
    claims = [statements.fetch("claim_deliveries.sql", **share, **terms) for _ in range(12)]
    assert sum(map(len, await asyncio.gather(*claims))) == 1


@pytest.mark.soak
async def test_a_rate_spaces_the_requests_without_waiting_for_polls(migrated_dsn, receiver):
    async with make_app(migrated_dsn, poll_s=60) as app, make_app(migrated_dsn, poll_s=60) as other:
        target = await app.webhooks.add(receiver.url("a"), rate_per_second=20)
        await sql(app, EMIT_MANY, 21)
        async with working(app), working(other):
            await reach(app, target, "delivered", 21)
        [(span_s,)] = await sql(
            app, "SELECT date_part('epoch', max(started_at) - min(started_at)) FROM rota.webhook_tries"
        )
        assert span_s >= 0.95


async def test_headers_follow_a_url_only_to_the_same_server(app):
    target = await app.webhooks.add("https://a.example.com/one", headers={"X-Key": "s3cret"})
    assert (await app.webhooks.update(target, url="https://A.example.com?two")).header_names == ("X-Key",)
    for url in ("https://b.example.com/one", "http://a.example.com/one", "https://a.example.com:8443/one"):
        with pytest.raises(rota.WebhookError, match="another server"):
            await app.webhooks.update(target, url=url)
    assert (await app.webhooks.update(target, url="https://b.example.com", headers={})).header_names == ()
    assert await sql(app, "SELECT header_values FROM rota.webhook_headers") == [([],)]


async def test_deliveries_are_found_by_event_page_by_page(any_migrated_dsn):
    async with make_app(any_migrated_dsn) as app:
        targets = [await app.webhooks.add("https://hooks.example.com", tenant=tenant) for tenant in (None, None, "b")]
        events = [await app.webhooks.emit(type, tenant="b") for type in ("paid", "other", "PAID", "paid")]

        async def found(target=None, **filters):
            seen, cursor = [], None
            while page := await app.webhooks.deliveries(target, cursor=cursor, limit=2, **filters):
                seen += [[event.id for event in events].index(delivery.event_id) for delivery in page]
                if (cursor := page.next) is None:
                    break
            return seen

        assert await found(event_type="Paid") == [3, 3, 3, 2, 2, 2, 0, 0, 0]
        assert await found(event_id=events[1].id) == [1, 1, 1]
        for state in (None, "pending"):
            assert await found(targets[2], event_type="paid", state=state) == [3, 2, 0]
        assert await found(event_type="paid", viewer=rota.Viewer.of_tenant("b")) == [3, 2, 0]
        for filters in ({"event_id": uuid4()}, {"event_id": events[1].id}, {"state": "failed"}):
            assert await found(event_type="paid", **filters) == []
        assert await found(event_id=events[0].id, viewer=rota.Viewer.of_tenant("c")) == []
        with pytest.raises(rota.WebhookError, match="Give a target"):
            await found()
