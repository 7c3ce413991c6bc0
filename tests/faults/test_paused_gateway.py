"""A gateway that is stopped with SIGSTOP for longer than its timeouts, while its runners keep sending."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from types import SimpleNamespace

import pytest

from rota.io.postgres.database import Database, Target
from rota.runners.gateway.io.devices import Devices
from tests.integration.runners.gateways import KEY, TOKEN, WAIT_S, Engine, connected, pair

pytestmark = pytest.mark.ci

LEASE_S = 6
"""Also the silence after which a connection is closed."""


@pytest.fixture
async def replica(migrated_dsn, tmp_path):
    """A gateway process, with those attributes of a `Replica` that the test helpers use."""
    where = tmp_path / "address"
    process = subprocess.Popen(
        [sys.executable, "-m", "tests.faults.rota_program", "gateway", "--port", "0", "--address-file", str(where)],
        env={name: value for name, value in os.environ.items() if not name.startswith("ROTA_")}
        | {"ROTA_DSN": migrated_dsn, "ROTA_GATEWAY_KEY": KEY, "ROTA_GATEWAY_TOKEN": TOKEN}
        | {"FAULTS_LEASE_S": str(LEASE_S)},
    )
    database = Database(Target(migrated_dsn))
    try:
        async with asyncio.timeout(WAIT_S):
            while not where.exists() or not where.read_text().endswith("\n"):
                assert process.poll() is None
                await asyncio.sleep(0.05)
        address = where.read_text().strip()
        serving = SimpleNamespace(address=address, port=int(address.rpartition(":")[2]))
        yield SimpleNamespace(
            process=process, server=SimpleNamespace(serving=serving), driver=SimpleNamespace(devices=Devices(database))
        )
    finally:
        process.kill()
        process.wait()
        await database.stop()


async def test_buffered_heartbeats_keep_connections_but_not_expired_leases(replica):
    async def send_heartbeats(runner, running):
        while True:
            await runner.send("heartbeat", {"freeSlots": 0, "running": running})
            await asyncio.sleep(0.5)

    async with Engine(replica) as engine, contextlib.AsyncExitStack() as stack:
        devices = [await pair(replica, engine) for _ in range(4)]
        job = await engine.create()
        runners, held = [], []
        for device in devices[:3]:
            runners.append(await stack.enter_async_context(connected(replica, device.auth())))
            running = held if len(runners) == 1 else []
            task = asyncio.create_task(send_heartbeats(runners[-1], running))
            stack.callback(task.cancel)
        holder = runners[0]
        assign = await holder.take()
        held.append({"jobId": assign["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]})
        session_id = (await engine.until(job, "Running"))["sessionId"]
        op = asyncio.create_task(engine.op(session_id, "stat", {"path": "a"}))
        op_id = (await holder.receive("op.request"))["payload"]["opId"]
        silent = await stack.enter_async_context(connected(replica, devices[3].auth()))

        replica.process.send_signal(signal.SIGSTOP)
        await asyncio.sleep(LEASE_S + 1)
        await holder.of_job("op.response", assign, session_id, opId=op_id, ok=True, result={"exists": False})
        replica.process.send_signal(signal.SIGCONT)

        assert (await silent.closed())[0] == 4408
        _, listed = await engine.request("GET", "/internal/v1/runners")
        assert {runner["runnerId"] for runner in listed["runners"]} == {device.device_id for device in devices[:3]}
        status, answer = await op
        assert (status, answer["code"]) == (410, "session_lost")
        assert (await holder.receive("cancel"))["payload"]["reason"] == "lease_lost"
        await engine.until(job, "Expired")
        for runner in runners:
            runner.socket.transport.abort()  # a closing handshake would wait behind the unread answers
