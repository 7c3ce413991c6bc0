"""Job life cycles at a gateway with real sockets and a real database, driven by a scripted runner and engine."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import Any
from uuid import UUID

import asyncpg
import pytest

from rota.errors import SettingsError
from rota.runners.gateway.core import events
from rota.runners.gateway.io import internal_api
from rota.runners.gateway.io.main import Pace, Replica
from tests.integration.runners.gateways import (
    TOKEN,
    WAIT_S,
    Device,
    Engine,
    LateReplica,
    connected,
    dialled,
    gateway,
    pair,
)

pytestmark = pytest.mark.ci


@pytest.fixture
async def replica(migrated_dsn: str) -> AsyncIterator[Replica]:
    async with gateway(migrated_dsn) as started:
        yield started


@pytest.fixture
async def engine(replica: Replica) -> AsyncIterator[Engine]:
    async with Engine(replica) as made:
        yield made


@pytest.fixture
async def device(replica: Replica, engine: Engine) -> Device:
    return await pair(replica, engine)


async def test_a_job_runs_from_creation_to_success(replica: Replica, engine: Engine, device: Device) -> None:
    async with connected(replica, device.auth()) as runner:
        welcome = runner.seen[0]["payload"]
        assert (welcome["kind"], welcome["orgId"], welcome["resumed"]) == ("Desktop", "acme", [])
        await runner.send("ready", {"freeSlots": 1})
        job = await engine.create()
        assert job["state"] in ("Queued", "Assigned")  # a runner is already waiting
        assign = await runner.accept()
        assert assign["jobId"] == job["jobId"] and assign["payload"]["spec"] == {"mode": "Reencode"}
        running = await engine.until(job, "Running")
        requested = asyncio.create_task(engine.op(running["sessionId"], "stat", {"path": "a"}))
        request = await runner.answer(assign, {"exists": True, "bytes": 3})
        assert request["payload"]["args"] == {"path": "a"}
        status, answer = await requested
        assert (status, answer["ok"], answer["result"]) == (200, True, {"exists": True, "bytes": 3})
        await runner.of_job("progress", assign, stage="encode", percent=40)
        await runner.of_job("complete", assign, outcome="succeeded", result={"claims": 1})
        done = await engine.job(job, wait="30s")
        assert (done["state"], done["result"], done["fromRunner"]) == ("Succeeded", {"claims": 1}, True)
        status, lost = await engine.op(running["sessionId"], "stat", {"path": "a"})
        assert (status, lost["code"]) == (410, "session_lost") and lost["reason"]


async def test_a_failed_op_has_status_200_and_leaves_the_session_usable(
    replica: Replica, engine: Engine, device: Device
) -> None:
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        assign = await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
        requested = asyncio.create_task(engine.op(session, "ffmpeg", {"argv": ["-i", "http://x"]}, opId="op-1"))
        request = await runner.receive("op.request")
        status, busy = await engine.op(session, "stat", {"path": "a"})
        assert (status, busy["code"]) == (409, "op_in_flight")
        error = {"code": "argv_not_allowed", "message": "a URL", "retryable": False}
        await runner.of_job("op.response", assign, request["sessionId"], opId="op-1", ok=False, error=error)
        assert await requested == (200, {"opId": "op-1", "ok": False, "error": error})
        closing = asyncio.create_task(engine.op(session, "close"))
        await runner.answer(assign, {})
        assert (await closing)[0] == 200
        assert (await engine.job(job, wait="30"))["state"] == "Succeeded"


async def test_a_rejected_job_is_assigned_to_another_runner_without_using_a_try(
    replica: Replica, engine: Engine, device: Device
) -> None:
    other = await pair(replica, engine)
    job = await engine.create()
    async with connected(replica, device.auth()) as first:
        await first.send("ready", {"freeSlots": 1})
        assign = await first.receive("assign")
        await first.of_job("reject", assign, reason="busy")
        async with connected(replica, other.auth()) as second:
            again = await second.take()
            assert (again["jobId"], again["payload"]["attempt"]) == (job["jobId"], 1)
            assert again["payload"]["leaseEpoch"] == 2
            # The first runner's late message changes nothing, and is answered with a cancel.
            await first.of_job("complete", assign, outcome="succeeded")
            # The second runner's token is not valid on another connection either.
            await first.of_job("complete", again, outcome="succeeded")
            assert (await first.receive("cancel"))["payload"]["reason"] == "lease_lost"
            assert (await engine.until(job, "Running"))["attempt"] == 1


async def test_cancelling_fails_the_op_at_once_and_waits_for_the_runner(
    replica: Replica, engine: Engine, device: Device
) -> None:
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        assign = await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
        requested = asyncio.create_task(engine.op(session, "ffmpeg", {"argv": []}))
        await runner.receive("op.request")
        status, _ = await engine.request("DELETE", f"/internal/v1/jobs/{job['jobId']}")
        assert status == 202
        status, answer = await requested
        assert (status, answer["code"]) == (409, "op_cancelled")
        cancel = await runner.receive("cancel")
        assert cancel["payload"] == {"reason": "user", "graceSec": 10}
        await runner.of_job("complete", assign, outcome="cancelled")
        assert (await engine.job(job, wait="30s"))["state"] == "Cancelled"
    status, again = await engine.request("DELETE", f"/internal/v1/jobs/{job['jobId']}")
    assert (status, again["state"]) == (200, "Cancelled")


@pytest.mark.matrix
@pytest.mark.parametrize("moment", ["claim", "resume"])
async def test_a_cancel_polled_before_the_job_is_live_is_not_lost(
    migrated_dsn: str, monkeypatch: pytest.MonkeyPatch, moment: str
) -> None:
    # Disable the reaper, so that only the poll can deliver the cancel.
    pace = Pace(poll_s=0.1, reap_s=3600, tidy_s=3600, revocation_check_s=3600)
    async with AsyncExitStack() as stack:
        replica = await stack.enter_async_context(gateway(migrated_dsn, pace=pace))
        engine = await stack.enter_async_context(Engine(replica))
        device, store = await pair(replica, engine), replica.driver.store
        busy = await stack.enter_async_context(connected(replica, (await pair(replica, engine)).auth()))
        await engine.create()
        await busy.take()  # a replica without jobs does not poll for cancels
        job = await engine.create()
        original = getattr(store, moment)

        async def cancelled_meanwhile(*args: Any, **options: Any) -> Any:
            found = await original(*args, **options)
            await store.cancel([UUID(job["jobId"])])
            await replica._poll()
            return found

        if moment == "claim":
            monkeypatch.setattr(store, moment, cancelled_meanwhile)
            runner = await stack.enter_async_context(connected(replica, device.auth()))
            await runner.take()
        else:
            first = await stack.enter_async_context(gateway(migrated_dsn, pace=pace))
            left = await stack.enter_async_context(connected(first, device.auth()))
            assign = await left.take()
            await engine.until(job, "Running")
            monkeypatch.setattr(store, moment, cancelled_meanwhile)
            held = [{"jobId": assign["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]}]
            runner = await stack.enter_async_context(connected(replica, device.auth(), running=held))
        assert (await runner.receive("cancel"))["payload"]["reason"] == "user"


async def test_the_platform_decides_the_failure_class(replica: Replica, engine: Engine, device: Device) -> None:
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        assign = await runner.take()
        failure = {"class": "platform", "code": "disk_full", "message": "full", "retryable": True}
        await runner.of_job("fail", assign, **failure)
        failed = await engine.job(job, wait="30s")
    assert failed["state"] == "Failed"
    assert (failed["error"]["class"], failed["error"]["claimedClass"]) == ("runner", "platform")


async def test_a_heartbeat_renews_valid_leases_and_reports_lost_ones(
    replica: Replica, engine: Engine, device: Device
) -> None:
    await engine.create()
    async with connected(replica, device.auth()) as runner:
        assign = await runner.take()
        held = {"jobId": assign["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]}
        foreign = {"jobId": "00000000-0000-7000-8000-000000000001", "leaseEpoch": 1}
        await runner.send("heartbeat", {"freeSlots": 0, "running": [held, foreign]})
        leases = (await runner.receive("heartbeat"))["payload"]["leases"]
        assert {item["jobId"]: item["ok"] for item in leases} == {held["jobId"]: True, foreign["jobId"]: False}


async def test_a_runner_that_reconnects_to_another_replica_is_served_there(
    migrated_dsn: str, replica: Replica, engine: Engine, device: Device
) -> None:
    job = await engine.create()
    async with (
        gateway(migrated_dsn) as other,
        Engine(other) as their_engine,
        connected(replica, device.auth()) as runner,
    ):
        assign = await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
        # An op sent to the other replica is forwarded to the one that has the connection.
        requested = asyncio.create_task(their_engine.op(session, "stat", {"path": "a"}))
        await runner.answer(assign, {"exists": False, "bytes": 0})
        assert (await requested)[0] == 200
        pending = asyncio.create_task(engine.op(session, "stat", {"path": "b"}, opId="op-b"))
        await runner.receive("op.request")
        held = [{"jobId": assign["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]}]
        async with connected(other, device.auth(), running=held) as back:
            assert back.seen[0]["payload"]["resumed"] == held
            assert (await runner.closed())[0] == 4409  # the newest connection wins, on all replicas
            request = await back.answer(assign, {"exists": True, "bytes": 1})
            assert request["payload"]["opId"] == "op-b"
            assert (await pending)[0] == 200
            here = asyncio.create_task(their_engine.op(session, "stat", {"path": "c"}))
            await back.answer(assign, {"exists": True, "bytes": 2})
            assert (await here)[0] == 200


@pytest.mark.parametrize(("address", "count"), [(None, 1), ("http://10.0.0.5:8760", 0)])
async def test_a_gateway_without_a_reachable_address_logs_a_warning(
    migrated_dsn: str, address: str | None, count: int, caplog: pytest.LogCaptureFixture
) -> None:
    """A replica that forwards an op to `http://0.0.0.0` would reach itself."""
    settings = {"gateway_host": "0.0.0.0", "gateway_names": "localhost", "gateway_address": address}
    async with gateway(migrated_dsn, **settings):
        assert caplog.text.count("other gateways cannot reach this one: set gateway_address") == count


@pytest.mark.matrix
@pytest.mark.parametrize("moment", ["claim", "resume"])
async def test_an_op_that_arrives_before_its_session_waits_for_it(
    migrated_dsn: str, monkeypatch: pytest.MonkeyPatch, moment: str
) -> None:
    """Another connection can read a session's new owner before that owner has its statement's result."""
    async with AsyncExitStack() as stack:
        replica = await stack.enter_async_context(gateway(migrated_dsn))
        remote = await stack.enter_async_context(gateway(migrated_dsn))
        engine = await stack.enter_async_context(Engine(replica))
        device, job = await pair(replica, engine), await engine.create()
        store, driver, requested = remote.driver.store, remote.driver, asyncio.Event()
        original, run_op, held = getattr(store, moment), driver.op, list[dict[str, Any]]()

        async def slow(*args: Any, **options: Any) -> Any:
            found = await original(*args, **options)
            await requested.wait()
            return found

        async def op(*args: Any, **options: Any) -> Any:
            op_task = asyncio.ensure_future(run_op(*args, **options))
            await asyncio.wait({op_task}, timeout=0)
            requested.set()
            return await op_task

        if moment == "resume":
            assign = await (await stack.enter_async_context(connected(replica, device.auth()))).take()
            await engine.until(job, "Running")
            held = [{"jobId": assign["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]}]
        monkeypatch.setattr(store, moment, slow)
        monkeypatch.setattr(driver, "op", op)
        runner = await stack.enter_async_context(dialled(remote))
        await runner.hello(device.auth(), running=held)
        if moment == "claim":
            await runner.receive("welcome")
            await runner.send("ready", {"freeSlots": 1})
        name = driver.gateway.rules.instance
        async with asyncio.timeout(WAIT_S):
            while (found := await engine.job(job)).get("gatewayInstance") != name:
                await asyncio.sleep(0.01)
        op_task = asyncio.create_task(engine.op(found["sessionId"], "stat", {"path": "a"}))
        if moment == "claim":
            assign = await runner.accept()
        await runner.answer(assign, {"exists": False, "bytes": 0})
        assert (await op_task)[0] == 200


async def test_a_late_notification_of_an_older_connection_does_not_close_the_newest(
    migrated_dsn: str, replica: Replica, device: Device
) -> None:
    async with gateway(migrated_dsn, of=LateReplica) as late, connected(replica, device.auth()) as first:
        assert isinstance(late, LateReplica)
        async with connected(late, device.auth()) as second:
            assert (await first.closed())[0] == 4409
            await late.wait_for_announcement(replica)
            late.deliver_pending()
            await second.send("heartbeat", {"freeSlots": 0, "running": []})
            await second.receive("heartbeat")


async def test_an_abandoned_hello_does_not_replace_a_connection_elsewhere(
    migrated_dsn: str, replica: Replica, engine: Engine, device: Device
) -> None:
    """This happens when a runner gives up on a frozen replica, which reads the hello later."""
    async with gateway(migrated_dsn, of=LateReplica) as remote, connected(remote, device.auth()) as runner:
        assert isinstance(remote, LateReplica)
        remote.pending.clear()
        async with dialled(replica) as impatient:
            await impatient.hello(device.auth())
            impatient.socket.transport.abort()
        # Hellos are authenticated in order, so the abandoned one is finished once this one is welcomed.
        async with connected(replica, (await pair(replica, engine)).auth()):
            await remote.wait_for_announcement(replica)
            remote.deliver_pending()
            await runner.send("heartbeat", {"freeSlots": 0, "running": []})
            await runner.receive("heartbeat")


async def test_a_replica_that_missed_notifications_closes_superseded_connections(
    migrated_dsn: str, replica: Replica, device: Device
) -> None:
    async with gateway(migrated_dsn, of=LateReplica) as stale, connected(stale, device.auth()) as first:
        assert isinstance(stale, LateReplica)
        async with connected(replica, device.auth()) as second:
            await stale.wait_for_announcement(replica)
            stale.reconnect_listener()
            await stale.wait_for_announcement(replica)
            stale.deliver_pending()
            assert (await first.closed())[0] == 4409
            await second.send("heartbeat", {"freeSlots": 0, "running": []})
            await second.receive("heartbeat")


async def test_an_unreachable_owner_gives_502(replica: Replica, engine: Engine, device: Device) -> None:
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
    store = replica.driver.store
    await store.database.fetch("UPDATE rota.runner_sessions SET gateway_instance = 'gone'")
    await store.register_gateway("gone", "http://127.0.0.1:9")
    async with asyncio.timeout(30):
        while replica.driver.gateway.registry.connections:
            await asyncio.sleep(0.01)
    status, answer = await engine.op(session, "stat", {"path": "a"})
    assert (status, answer["code"]) == (502, "session_owner_unreachable")
    # A forwarded request is never forwarded again, whatever the row says.
    status, answer = await engine.request(
        "POST", f"/internal/v1/sessions/{session}/ops", json={"op": "stat"}, headers={"x-rota-forwarded": "somebody"}
    )
    assert (status, answer["code"]) == (502, "session_owner_unreachable")


async def test_an_op_forwarded_to_a_frozen_replica_follows_its_runner(
    replica: Replica, engine: Engine, device: Device, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(internal_api, "FORWARD_CHECK_S", 0.05)
    taken = asyncio.Event()

    async def never_responds(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        taken.set()
        await reader.read()  # until the client gives up
        writer.close()

    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        assign = await runner.take()
        session = (await engine.until(job, "Running"))["sessionId"]
    async with await asyncio.start_server(never_responds, "127.0.0.1", 0) as still, asyncio.timeout(60):
        while replica.driver.gateway.registry.connections:
            await asyncio.sleep(0.01)
        store = replica.driver.store
        resume = store.resume

        async def resume_slowly(*args, **kwargs):
            """Lets the op see the new owner in the database before the replica knows that it has the session."""
            resumed = await resume(*args, **kwargs)
            await asyncio.sleep(0.1)
            return resumed

        monkeypatch.setattr(type(store), "resume", staticmethod(resume_slowly))
        await store.register_gateway("still", f"http://127.0.0.1:{still.sockets[0].getsockname()[1]}")
        await store.database.fetch("UPDATE rota.runner_sessions SET gateway_instance = 'still'")
        # A real replica announces the move, and this one then forgets that the runner has left.
        lease = events.Lease(assign["jobId"], assign["payload"]["leaseEpoch"])
        replica.driver.post(events.RunnerReconnectedElsewhere(lease))
        requested = asyncio.create_task(engine.op(session, "stat", {"path": "a"}, opId="op-a"))
        await taken.wait()
        held = [{"jobId": lease.job_id, "leaseEpoch": lease.epoch}]
        async with connected(replica, device.auth(), running=held) as back:
            request = await back.answer(assign, {"exists": False, "bytes": 0})
            assert request["payload"]["opId"] == "op-a"
            assert (await requested)[0] == 200


async def test_revocation_ends_connection_and_jobs_at_once(replica: Replica, engine: Engine, device: Device) -> None:
    job = await engine.create()
    async with connected(replica, device.auth()) as runner:
        await runner.take()
        await engine.until(job, "Running")
        await replica.driver.devices.revoke(device.device_id)
        assert (await runner.closed())[0] == 4401
        assert [m["payload"]["reason"] for m in runner.seen if m["type"] == "cancel"] == ["revoked"]
    assert (await engine.until(job, "Expired"))["error"]["code"] == "session_lost"
    async with dialled(replica) as again:
        await again.hello(device.auth())
        assert (await again.closed())[0] == 4401


async def test_a_pool_runner_takes_pool_jobs_of_any_organisation_but_no_desktop_jobs(
    replica: Replica, engine: Engine
) -> None:
    credential = await replica.driver.devices.new_credential()
    desktop_job = await engine.create()
    job = await engine.create(target="CloudPool", orgId="other")
    auth = {"kind": "pool", "credential": credential, "workerName": "w1"}
    async with connected(replica, auth) as runner:
        assert (runner.seen[0]["payload"]["kind"], runner.seen[0]["payload"]["orgId"]) == ("CloudPool", None)
        assert (await runner.take(free=2))["jobId"] == job["jobId"]
        status, scaling = await engine.request("GET", "/internal/v1/scaling")
        assert status == 200 and (scaling["running"], scaling["connectedCloudPool"]) == (1, 1)
        status, runners = await engine.request("GET", "/internal/v1/runners", params={"caps": "video.compile"})
        assert [item["runnerId"] for item in runners["runners"]] == ["pool:w1"]
        status, text = await engine.request("GET", "/metrics")
        assert 'reelbolt_runner_connected{kind="CloudPool"} 1.0' in text
        assert 'reelbolt_runner_free_slots{target="OrgRunner"} 0.0' in text and TOKEN not in text
    assert (await engine.job(desktop_job))["state"] == "Queued"
    async with dialled(replica) as wrong:
        await wrong.hello(auth | {"credential": "rpool_wrong"})
        assert (await wrong.closed())[0] == 4401


async def test_a_gateway_stops_even_if_a_periodic_task_swallows_its_cancellation(migrated_dsn: str) -> None:
    """This can happen while the database is unavailable."""
    begun = asyncio.Event()

    class Stubborn(Replica):
        async def _poll(self) -> None:
            if begun.is_set():
                return
            begun.set()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(3600)

    async with asyncio.timeout(60), gateway(migrated_dsn, of=Stubborn):
        await begun.wait()


async def test_a_gateway_that_cannot_listen_closes_its_database_connections(migrated_dsn: str) -> None:
    conn = await asyncpg.connect(migrated_dsn)
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        pytest.raises(SettingsError, match="another program has this port"),
    ):
        async with gateway(migrated_dsn, gateway_port=taken.getsockname()[1]):
            raise AssertionError("it listens")
    async with asyncio.timeout(10):
        while await conn.fetchval("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()") > 1:
            await asyncio.sleep(0.02)
    await conn.close()
