"""A worker in this process delivers to a receiver on loopback."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from aiohttp import web

import rota
from rota.io.postgres.statements import Statements
from rota.webhooks.io import housekeeping
from rota.webhooks.io.client import SQL
from rota.webhooks.responses import INTERRUPTED
from tests.integration.webhooks.receivers import drained, eventually, make_app, reach, sql, working

EMIT_MANY = "SELECT count(rota.emit_event($1, jsonb_build_object('n', n))) FROM generate_series(1, $2) AS n"


async def keep_house(app, keep_s=3600):
    await housekeeping.Housekeeping(Statements(await app._database(), SQL)).run(keep_s=keep_s)


@pytest.mark.ci
async def test_a_target_added_by_sql_to_a_running_worker_gets_a_signed_request(any_migrated_dsn, receiver):
    async with make_app(any_migrated_dsn) as app, working(app):
        assert await sql(app, "SELECT 1 FROM rota.servers WHERE kinds ? 'rota.webhook'") == []
        [(target, secret)] = await sql(app, "SELECT id, secret FROM rota.add_webhook_target($1)", receiver.url("a"))
        emitted = await app.webhooks.emit("order.paid", {"name": "Zoë 🙂", "total": 1.5}, tenant="acme")
        (delivery,) = await reach(app, target, "delivered")
        await drained(app)
        await eventually(lambda: sql(app, "SELECT 1 FROM rota.servers WHERE kinds @> '{\"rota.webhook\": 4}'"))

        (request,) = receiver.requests["a"]
        assert request.is_signed_with(secret)
        assert (request.headers["webhook-id"], request.headers["Content-Type"]) == (str(emitted.id), "application/json")
        assert request.event == {
            "id": str(emitted.id),
            "type": "order.paid",
            "tenant": "acme",
            "data": {"name": "Zoë 🙂", "total": 1.5},
            "timestamp": delivery.created_at.strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
        }
        assert (await app.webhooks.body(delivery)).encode() == request.body
        assert [(one.number, one.status, one.error) for one in await app.webhooks.tries(target)] == [(1, 204, None)]
        [(state, row)] = await sql(app, "SELECT state, j::text FROM rota.jobs AS j")
        assert state == "done"
        assert secret.removeprefix("whsec_") not in row
        assert "127.0.0.1" not in row
    # The worker has stopped, so its own housekeeping does not hold the lock.
    async with make_app(any_migrated_dsn) as app:
        await keep_house(app, keep_s=0)
        assert await sql(app, "SELECT 1 FROM rota.webhook_emitted_events") == []


@pytest.mark.ci
async def test_a_target_that_a_long_transaction_changes_holds_up_no_delivery(app, receiver):
    locked, other = [await app.webhooks.add(receiver.url(name)) for name in "ab"]
    await sql(app, "UPDATE rota.webhook_targets SET failures = 1")
    async with working(app), (await app._database()).transaction() as conn:
        await conn.execute("UPDATE rota.webhook_targets SET description = 'new' WHERE id = $1", locked.id)
        await app.webhooks.emit("ping")
        await reach(app, other, "delivered")
        await drained(app)


@pytest.mark.ci
async def test_old_secrets_sign_until_their_overlap_ends(app, receiver):
    target = await app.webhooks.add(receiver.url("a"))
    secrets = [target.secret]
    async with working(app):
        for number, overlap_s in enumerate([60, 60, 0], 1):
            secrets.append(await app.webhooks.rotate_secret(target, overlap_s=overlap_s))
            await app.webhooks.emit("ping")
            await reach(app, target, "delivered", number)
    assert [[request.is_signed_with(secret) for secret in secrets] for request in receiver.requests["a"]] == [
        [True, True, False, False],
        [True, True, True, False],
        [False, False, False, True],
    ]
    assert await app.webhooks.secret(target) == secrets[-1]


@pytest.mark.soak
async def test_a_failing_target_gets_twelve_tries_and_the_other_target_one(app, receiver):
    async def broken(_request):
        return web.Response(status=500, body=b"no\0\xff" + b"x" * 200_000)

    receiver.answers["bad"] = broken
    bad, good = await app.webhooks.add(receiver.url("bad")), await app.webhooks.add(receiver.url("good"))
    await app.webhooks.emit("ping")
    async with working(app):
        await drained(app)
        (delivery,) = await reach(app, bad, "failed")
        assert (delivery.tries, delivery.last_status, delivery.last_error) == (12, 500, "HTTP 500")
        assert len({(request.headers["webhook-id"], request.body) for request in receiver.requests["bad"]}) == 1
        assert (len(receiver.requests["bad"]), len(receiver.requests["good"])) == (12, 1)
        assert [(await app.webhooks.get(target)).failures for target in (bad, good)] == [12, 0]

        first = await app.webhooks.tries(bad, limit=7)
        second = await app.webhooks.tries(delivery=delivery, cursor=first.next)
        assert [one.number for one in (*first, *second)] == list(range(12, 0, -1))
        assert first[0].response == "no\ufffd\ufffd" + "x" * 996

        del receiver.answers["bad"]
        await app.webhooks.replay(delivery)
        assert (await reach(app, bad, "delivered"))[0].tries == 13
        assert (await app.webhooks.get(bad)).failures == 0


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(("header", "low_s", "high_s"), [("1", 27, 33), ("600", 600, 600), ("9999999", 3600, 3600)])
async def test_retry_after_lengthens_the_wait_within_a_bound(migrated_dsn, receiver, header, low_s, high_s):
    async def busy(_request):
        return web.Response(status=429, headers={"Retry-After": header})

    receiver.answers["a"] = busy
    async with make_app(migrated_dsn, webhook_retry_base_s=30) as app, working(app):
        target = await app.webhooks.add(receiver.url("a"))
        await app.webhooks.emit("ping")
        wait = "SELECT extract(epoch FROM run_after - ended_at) FROM rota.open_jobs JOIN rota.tries ON job_id = id"
        [(wait_s,)] = await eventually(lambda: sql(app, wait))
        assert low_s <= wait_s <= high_s
        del receiver.answers["a"]
        assert await app.webhooks.replay_all(target) == 1
        await reach(app, target, "delivered")
        assert await sql(app, "SELECT count(*) FROM rota.jobs") == [(1,)]


@pytest.mark.soak
async def test_failures_turn_a_target_off_and_its_deliveries_are_kept(migrated_dsn, receiver):
    receiver.answers["bad"] = 503
    async with make_app(migrated_dsn, webhook_notify_kind="tell_owners") as app:
        notices = []
        app.job("tell_owners")(lambda ctx, notice: notices.append(notice))
        add = app.webhooks.add
        target = await add(receiver.url("bad?token=abc"), tenant="acme", owners=["ops@example.com"])
        await add(receiver.url("acme"), tenant="acme", event_types="rota.*")
        await add(receiver.url("other"), tenant="other", event_types="rota.*")
        async with working(app):
            for _ in range(2):
                assert (await app.webhooks.get(target)).enabled
                await app.webhooks.emit("ping", tenant="acme")
                await drained(app)
            off = await app.webhooks.get(target)
            assert (off.enabled, off.disabled_reason) == (False, "24 failures in a row; the last: HTTP 503")
            (alert,) = receiver.events("acme")
            assert (alert["type"], alert["data"]["target"]) == ("rota.webhook.disabled", str(target.id))
            assert [notice["owners"] for notice in notices] == [["ops@example.com"]]
            assert "token" not in str(alert)
            assert receiver.events("other") == []

            await app.webhooks.emit("ping", tenant="acme")
            await sql(app, "DELETE FROM rota.ended_jobs")
            await keep_house(app, keep_s=0)
            assert await app.webhooks.counts(target) == {"pending": 0, "failed": 2, "held": 1}
            with pytest.raises(rota.WebhookError, match="is off"):
                await app.webhooks.replay_all(target)

            del receiver.answers["bad"]
            await app.webhooks.send_test(target)
            await reach(app, target, "delivered")
            await app.webhooks.enable(target)
            assert await app.webhooks.replay_all(target) == 3
            await reach(app, target, "delivered", 4)
        assert len(receiver.requests["bad"]) == 24 + 4


@pytest.mark.soak
async def test_a_target_stays_on_until_it_has_failed_for_the_least_duration(migrated_dsn, receiver):
    receiver.answers["a"] = 500
    async with make_app(migrated_dsn, webhook_disable_after=3, webhook_disable_after_s=3600) as app, working(app):
        target = await app.webhooks.add(receiver.url("a"))
        await app.webhooks.emit("ping")
        await reach(app, target, "failed")
        assert (await app.webhooks.get(target)).enabled
        await sql(app, "UPDATE rota.webhook_targets SET failing_since = failing_since - interval '1 hour'")
        await app.webhooks.emit("ping")
        (held,) = await reach(app, target, "held")
        assert held.tries == 1


@pytest.mark.ci
async def test_slow_targets_with_large_backlogs_delay_no_other(migrated_dsn, receiver):
    async with make_app(migrated_dsn, webhook_timeout_s=120) as app:
        for name in ("one", "two", "three"):
            receiver.answers[name] = receiver.hang
            await app.webhooks.add(receiver.url(name), event_types="slow")
        fast = await app.webhooks.add(receiver.url("fast"), event_types="fast")
        await sql(app, EMIT_MANY, "slow", 1000)
        async with working(app):
            await eventually(lambda: receiver.at_once == 3)
            await sql(app, EMIT_MANY, "fast", 200)
            await reach(app, fast, "delivered", 200)
            touched = "SELECT count(*) FROM rota.open_jobs WHERE payload ->> 'type' = 'slow' AND lease_epoch > 0"
            assert await sql(app, touched) == [(3,)]
        assert await sql(app, "SELECT error FROM rota.webhook_tries WHERE status IS NULL") == [(INTERRUPTED,)] * 3
        assert await sql(app, "SELECT sum(failures) FROM rota.webhook_targets") == [(0,)]


@pytest.mark.ci
async def test_a_target_that_stalls_leaves_a_slot_and_gives_back_what_waits(migrated_dsn, receiver):
    async def stalls(request):
        return await receiver.hang(request) if len(receiver.requests["a"]) > 50 else web.Response()

    receiver.answers["a"] = stalls
    async with make_app(migrated_dsn, webhook_timeout_s=120) as app, working(app):
        target = await app.webhooks.add(receiver.url("a"), event_types="a")
        other = await app.webhooks.add(receiver.url("b"), event_types="b")
        await sql(app, EMIT_MANY, "a", 300)
        await eventually(lambda: len(receiver.requests["a"]) > 50)
        await eventually(lambda: sql(app, "SELECT 1 FROM rota.open_jobs HAVING sum(tries) <= 3"))
        await app.webhooks.emit("b")
        await reach(app, other, "delivered")
        receiver.released.set()
        assert {delivery.tries for delivery in await reach(app, target, "delivered", 300)} == {1}
    assert len(receiver.requests["a"]) == 300


@pytest.mark.soak
async def test_a_worker_sends_four_requests_at_a_time(app, receiver):
    for number in range(6):
        receiver.answers[f"t{number}"] = receiver.hang
        await app.webhooks.add(receiver.url(f"t{number}"))
    await sql(app, EMIT_MANY, "ping", 40)
    async with working(app):
        await eventually(lambda: receiver.at_once == 4)
        await asyncio.sleep(0.2)
        receiver.released.set()
        await drained(app)
    assert receiver.most_at_once == 4
    assert [len(requests) for requests in receiver.requests.values()] == [40] * 6


@pytest.mark.ci
async def test_pauses_hold_deliveries(app, receiver):
    target = await app.webhooks.add(receiver.url("a"))
    await app.pause(tenant="acme")
    for tenant in ("acme", "other"):
        await app.webhooks.emit("ping", tenant=tenant)
    async with working(app):
        await reach(app, target, "delivered")
        assert [event["tenant"] for event in receiver.events("a")] == ["other"]
        await app.resume(tenant="acme")
        await reach(app, target, "delivered", 2)


@pytest.mark.ci
async def test_deliveries_belong_to_the_queue_webhooks_and_not_to_default(app, receiver):
    target = await app.webhooks.add(receiver.url("a"))
    await app.pause(queue="default")
    await app.webhooks.emit("ping")
    async with working(app):
        await reach(app, target, "delivered")
        await app.pause(queue="webhooks")
        await app.webhooks.emit("ping")
        await asyncio.sleep(0.5)
        assert len(receiver.events("a")) == 1
        await app.resume(queue="webhooks")
        await reach(app, target, "delivered", 2)


async def test_jobs_of_a_removed_target_and_jobs_made_by_hand_send_nothing(app, receiver):
    removed, kept = await app.webhooks.add(receiver.url("removed")), await app.webhooks.add(receiver.url("kept"))
    await app.webhooks.emit("ping")
    await app.webhooks.remove(removed)
    (delivery,) = await app.webhooks.deliveries(kept)
    for payload in (
        {},
        [1],
        {"target": "é" * 5000},
        {"target": str(kept.id), "delivery": "x"},
        {"target": str(kept.id), "delivery": str(delivery.id)},
    ):
        await app.enqueue("rota.webhook", payload)
    async with working(app):
        await drained(app)
    assert {path: len(requests) for path, requests in receiver.requests.items()} == {"kept": 1}
    await keep_house(app)
    assert await sql(app, "SELECT target_id FROM rota.webhook_event_deliveries") == [(kept.id,)]
    assert await app.webhooks.body(delivery)


@pytest.mark.ci
async def test_deliveries_whose_jobs_were_cancelled_fail_and_can_be_replayed_by_time(app, receiver, monkeypatch):
    monkeypatch.setattr(housekeeping, "CHUNK", 2)
    target = await app.webhooks.add(receiver.url("a"))
    await sql(app, EMIT_MANY, "ping", 5)
    deliveries = await app.webhooks.deliveries(target)
    for delivery in deliveries.items[:4]:
        await app.cancel(delivery.job_id)
    assert (await app.webhooks.delivery(deliveries[0])).state == "failed"
    rounds = housekeeping.Housekeeping(Statements(await app._database(), SQL))
    for _ in range(3):
        await rounds.run(keep_s=3600)
    assert await app.webhooks.counts(target) == {"pending": 1, "failed": 4, "held": 0}
    assert await app.webhooks.replay_all(target, since=datetime.now(UTC) + timedelta(days=1)) == 0
    since, until = deliveries[2].created_at, deliveries[0].created_at
    assert await app.webhooks.replay_all(target, state="failed", since=since, until=until) == 2
    async with working(app):
        await drained(app)
    assert sorted(event["data"]["n"] for event in receiver.events("a")) == [1, 3, 4]


@pytest.mark.soak
async def test_alerts_reach_only_their_tenant_and_are_rate_limited(app, receiver):
    @app.job(max_tries=1)
    async def crash(ctx):
        raise ValueError("no frame")

    receiver.answers["broken"] = 500
    await app.webhooks.add(receiver.url("all"), event_types=["rota.job.failed", "rota.error_group.created"])
    await app.webhooks.add(receiver.url("acme"), event_types="rota.*", tenant="acme")
    await app.webhooks.add(receiver.url("broken"), event_types="rota.*", tenant="other")
    await app.webhooks.add(receiver.url("star"))
    await app.enqueue_many([app.new(crash, tenant=tenant) for tenant in ["acme"] * 30 + ["other", None]])
    async with working(app):
        await drained(app)

    def seen(path, type):
        return sorted(str(event["tenant"]) for event in receiver.events(path) if event["type"] == type)

    assert seen("all", "rota.job.failed") == ["None", *["acme"] * 20, "other"]
    assert seen("all", "rota.error_group.created") == ["None", "acme", "other"]
    assert {(event["tenant"], event["data"]["kind"]) for event in receiver.events("acme")} == {("acme", "crash")}
    assert sum(event["data"]["rate_limited"] for event in receiver.events("acme")) == 1
    assert receiver.events("star") == []


async def test_a_handler_emits_in_the_transaction_of_its_success(app, receiver):
    @app.job(retry=rota.Fixed(0))
    async def charge(ctx):
        async with ctx.connection() as conn, ctx.finish_with(conn):
            await app.webhooks.emit("charged", {"try": ctx.job.tries}, conn=conn)
            if ctx.job.tries == 1:
                raise ValueError("rolled back")

    await app.webhooks.add(receiver.url("a"))
    await app.enqueue(charge)
    async with working(app):
        await drained(app)
    assert [event["data"] for event in receiver.events("a")] == [{"try": 2}]
    assert list(app._handlers) == ["charge"]
