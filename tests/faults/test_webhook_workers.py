"""Real `rota worker` processes deliver webhooks, and are killed in the middle of it."""

import asyncio
import signal
import sys
from collections import Counter

import pytest
from aiohttp import web

from rota.webhooks.responses import INTERRUPTED
from tests.integration.programs import ROTA, run, running
from tests.integration.webhooks.receivers import drained, eventually, make_app, reach, receiving, sql

pytestmark = pytest.mark.ci

EXPIRE = "UPDATE rota.open_jobs SET lease_until = now(), grace_until = now() WHERE state = 'leased'"
"""Saves waiting for the leases of a worker that is known to be dead."""


def worker(folder, dsn, **environ):
    folder = folder / "program"
    folder.mkdir(exist_ok=True)
    (folder / "empty.py").write_text("import rota\napp = rota.App()")
    environ = {"ROTA_DSN": dsn, "ROTA_WEBHOOK_ALLOW_PRIVATE": "true", "ROTA_POLL_S": "0.1", **environ}
    return running([*ROTA, "worker", "--alone", "empty:app"], folder=folder, environ=environ)


async def kill(app, process):
    process.signal(signal.SIGKILL)
    process.status()
    others = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'rota worker'"
    await eventually(lambda: sql(app, f"SELECT 1 WHERE NOT EXISTS ({others})"))
    await sql(app, EXPIRE)


@pytest.mark.soak
async def test_killed_workers_lose_no_delivery_and_every_request_has_a_log_row(migrated_dsn, tmp_path):
    async with make_app(migrated_dsn) as app, receiving() as receiver:
        hangs_after, logs = 0, ""

        async def answer(request):
            sent = sum(map(len, receiver.requests.values()))
            return await receiver.hang(request) if sent > hangs_after else web.Response()

        receiver.answers |= dict.fromkeys("abc", answer)
        targets = {path: await app.webhooks.add(receiver.url(path)) for path in "abc"}
        await sql(app, "SELECT count(rota.emit_event('ping', to_jsonb(n))) FROM generate_series(1, 200) AS n")
        for hangs_after in (100, 300):
            with worker(tmp_path, migrated_dsn) as process:
                await eventually(lambda: sum(map(len, receiver.requests.values())) > hangs_after)  # noqa: B023
                await kill(app, process)
                logs += process.err
        receiver.released.set()
        with worker(tmp_path, migrated_dsn) as process:
            await drained(app)
            logs += process.err

        for path, target in targets.items():
            deliveries = await reach(app, target, "delivered", 200)
            requests = Counter(request.headers["webhook-id"] for request in receiver.requests[path])
            assert all(1 <= requests[str(delivery.event_id)] <= delivery.tries for delivery in deliveries)
            assert all(request.is_signed_with(target.secret) for request in receiver.requests[path])
            assert target.secret.removeprefix("whsec_") not in logs
        assert {error for (error,) in await sql(app, "SELECT error FROM rota.webhook_tries")} == {None, INTERRUPTED}
        assert [tuple(row) for row in await sql(app, "SELECT DISTINCT tries FROM rota.jobs")] == [(1,)]


async def test_a_crash_fails_no_delivery_that_was_never_sent(migrated_dsn, tmp_path):
    async with make_app(migrated_dsn) as app, receiving() as receiver:
        received = []

        async def answer(request):
            received.append(request)
            return await receiver.hang(request) if len(received) > 50 else web.Response()

        receiver.answers["a"] = answer
        await app.webhooks.add(receiver.url("a"))
        await sql(app, "SELECT count(rota.emit_event('ping', to_jsonb(n))) FROM generate_series(1, 200) AS n")
        with worker(tmp_path, migrated_dsn, ROTA_WEBHOOK_MAX_TRIES="1") as process:
            await eventually(lambda: len(received) == 53)  # one target gets three slots
            await kill(app, process)
        ((claimed,),) = await sql(app, "SELECT count(*) FROM rota.jobs WHERE tries > 0")
        assert claimed == 53


async def test_a_crash_on_the_last_try_fails_the_delivery_and_is_logged(migrated_dsn, tmp_path):
    async with make_app(migrated_dsn) as app, receiving() as receiver:
        receiver.answers["a"] = receiver.hang
        target = await app.webhooks.add(receiver.url("a"))
        await app.webhooks.emit("ping")
        with worker(tmp_path, migrated_dsn, ROTA_WEBHOOK_MAX_TRIES="1") as process:
            await eventually(lambda: receiver.at_once)
            await kill(app, process)
        # No setting mentions webhooks here. The worker runs without handlers because there is a target.
        with worker(tmp_path, migrated_dsn, ROTA_WEBHOOK_ALLOW_PRIVATE=""):
            (delivery,) = await reach(app, target, "failed")
        assert (delivery.tries, delivery.last_error) == (1, INTERRUPTED)


async def test_a_worker_without_deliveries_does_not_load_the_http_client(migrated_dsn, tmp_path):
    program = """
import asyncio, sys, rota
app = rota.App()
app.job("stop")(lambda ctx: worker._loop.call_soon_threadsafe(worker.stop) and None)
app.sync.enqueue("stop")
worker = app.worker()
asyncio.run(worker.run())
print(sorted({"aiohttp", "yarl"} & set(sys.modules)))
"""
    done = await asyncio.to_thread(
        run, [sys.executable, "-c", program], folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}
    )
    assert done.out.splitlines()[-1] == "[]", done.err
