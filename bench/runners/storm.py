"""The `crowd` workload: thousands of runners on one gateway.

It measures the gateway's memory and CPU use while the runners are idle, and then two reconnect storms: all connections
drop at once, and the gateway is killed. The gateway, the baseline server and the runners are separate processes, so
that their memory can be measured separately.
"""

import asyncio
import base64
import os
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, Final
from uuid import uuid4

import asyncpg
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from bench.machine import BackgroundLoad
from bench.report import Sample
from bench.runners.children import Child, child, until
from bench.runners.host import TOKEN
from rota.io.postgres.database import Database, Target
from rota.io.postgres.migrate import up
from rota.runners.client.io.http import GatewayClient
from rota.runners.gateway.io.devices import Devices
from rota.runners.messages import HEARTBEAT_S

CROWDS: Final = 2
"""The number of runner processes. One event loop cannot sign hellos as fast as a gateway verifies them."""
CONNECTS_PER_S: Final = 400
"""The rate of the initial connections. It is below the gateway's rate limit."""
HEARTBEAT_INTERVAL_S: Final = float(HEARTBEAT_S)
TIMEOUT_S: Final = 120.0
ORG: Final = "bench"


async def bare(load: BackgroundLoad, *, runners: int) -> list[Sample]:
    """The baseline: measures the memory per connection, in KiB, of bare WebSockets on the gateway's stack."""
    since = load.reading()
    async with child("bare", {}) as server:
        before = await server.request("memory")
        async with crowds(server.startup["port"], runners, None) as processes:
            await _connect_all(processes, [server], runners)
            used_bytes = (await server.request("memory"))["rss_bytes"] - before["rss_bytes"]
    return [Sample("memory.bare", used_bytes / runners / 1024, load.share(since))]


async def gateway(load: BackgroundLoad, dsn: str, *, runners: int, jobs: int, idle_s: float) -> list[Sample]:
    """Measures one gateway while its runners are idle, when all connections drop, and when it is killed and replaced.

    Args:
        load: The monitor of the background load.
        dsn: An empty database.
        runners: The number of runners.
        jobs: The number of runners that hold a job during the reconnect storms.
        idle_s: How long to observe the heartbeats of idle runners.

    Raises:
        NotMeasured: A phase timed out.
    """
    secrets = await prepare(dsn, runners)
    async with AsyncExitStack() as stack:
        since = load.reading()
        server = await stack.enter_async_context(child("gateway", {"dsn": dsn, "instance": "first"}))
        port, before = server.startup["port"], await server.request("memory")
        processes = await stack.enter_async_context(crowds(port, runners, secrets))
        await _connect_all(processes, [server], runners)
        heartbeats = await _measure_heartbeats(processes, server, idle_s)
        used_bytes = (await server.request("memory"))["rss_bytes"] - before["rss_bytes"]
        share = load.share(since)
        samples = [Sample("memory.rota", used_bytes / runners / 1024, share)]
        samples += [Sample(key, value, share) for key, value in heartbeats.items()]
        await create(port, jobs)
        await until("assigning jobs", lambda replies: _sum(replies, "held") == jobs, processes, timeout_s=TIMEOUT_S)
        for kind in ("cut", "kill"):
            since = load.reading()
            await asyncio.gather(server.request(), *(process.request("reset") for process in processes))
            started_at = time.time()
            if kind == "cut":
                await asyncio.gather(*(process.request("abort") for process in processes))
            else:
                await server.kill()
                parameters = {"dsn": dsn, "instance": "second", "port": port}
                server = await stack.enter_async_context(child("gateway", parameters))
            await until(
                "reconnecting", lambda replies: _sum(replies, "welcomes") == runners, processes, timeout_s=TIMEOUT_S
            )
            stats, server_stats = [await process.request() for process in processes], await server.request()
            lost = _sum(stats, "lost") + await lost_in_database(dsn, jobs)
            values = {
                "lost": lost,
                "seconds": max(process["connected_at"] for process in stats) - started_at,
                "lag": 1000 * server_stats["lag_max_s"],
                "refused": _sum(stats, "refused") / runners,
            }
            share = load.share(since)
            samples += [Sample(f"{kind}.{key}", value, share) for key, value in values.items()]
    return samples


async def _measure_heartbeats(processes: Sequence[Child], server: Child, idle_s: float) -> dict[str, float]:
    await asyncio.gather(*(process.request("reset") for process in processes))
    before, started_at = await server.request(), time.perf_counter()
    await asyncio.sleep(idle_s)
    after, seconds = await server.request(), time.perf_counter() - started_at
    stats = [await process.request() for process in processes]
    return {
        "beats.answered": _sum(stats, "answered") / max(1, _sum(stats, "heartbeats")),
        "beats.cpu": 1000 * (after["cpu_s"] - before["cpu_s"]) / seconds,
        "beats.worst": 1000 * max(process["slowest_heartbeat_s"] for process in stats),
    }


async def prepare(dsn: str, runners: int) -> tuple[str, str]:
    """Installs the schema and registers devices that share one key. Returns the pool credential and that key."""
    await up(Target(dsn))
    database = Database(Target(dsn))
    await database.start()
    try:
        credential = await Devices(database).new_credential()
    finally:
        await database.stop()
    key = Ed25519PrivateKey.generate()
    connection = await asyncpg.connect(dsn)
    try:
        await connection.execute(
            "INSERT INTO rota.runner_devices (device_id, org_id, name, public_key, created_at) "
            "SELECT 'device-' || n, $1, 'of the bench', $2, now() FROM generate_series(0, $3::int) AS n",
            ORG,
            key.public_key().public_bytes_raw(),
            runners,
        )
        await connection.execute("ANALYZE rota.runner_devices")
    finally:
        await connection.close()
    return credential, base64.b64encode(key.private_bytes_raw()).decode()


@asynccontextmanager
async def crowds(port: int, runners: int, secrets: tuple[str, str] | None) -> AsyncIterator[list[Child]]:
    """Starts the runner processes, which wait for the `connect` command. Pass no secrets for the baseline server."""
    credential, key = secrets or ("", base64.b64encode(os.urandom(32)).decode())
    async with AsyncExitStack() as stack:
        processes = []
        for number in range(CROWDS):
            first, end = runners * number // CROWDS, runners * (number + 1) // CROWDS
            config = {"port": port, "first": first, "runners": end - first, "key": key, "credential": credential}
            parameters = {"crowd": config, "seed": number, "within_s": runners / CONNECTS_PER_S}
            processes.append(await stack.enter_async_context(child("crowd", parameters)))
        yield processes


async def _connect_all(processes: Sequence[Child], servers: list[Child], runners: int) -> None:
    for process in processes:
        await process.request("connect")
    timeout_s = TIMEOUT_S + runners / CONNECTS_PER_S

    def all_connected(replies: list[dict[str, Any]]) -> bool:
        return _sum(replies, "connected") == runners

    await until("connecting", all_connected, servers, timeout_s=timeout_s)
    await until("waiting for the welcomes", all_connected, list(processes), timeout_s=timeout_s)


async def create(port: int, jobs: int) -> None:
    """Creates jobs, alternating between desktop runners and the pool."""
    client, semaphore = GatewayClient(f"http://127.0.0.1:{port}", token=TOKEN), asyncio.Semaphore(16)

    async def create_one(number: int) -> None:
        body = {
            "target": "CloudPool" if number % 2 else "OrgRunner",
            "orgId": ORG,
            "jobType": "video.compile",
            "executionId": str(uuid4()),
            "timeoutSec": 3600,
        }
        async with semaphore:
            await client.create(body)

    try:
        await asyncio.gather(*map(create_one, range(jobs)))
    finally:
        await client.close()


async def lost_in_database(dsn: str, jobs: int) -> int:
    """Returns the number of jobs that have lost their first lease."""
    connection = await asyncpg.connect(dsn)
    try:
        held: int = await connection.fetchval(
            "SELECT count(*) FROM rota.open_jobs WHERE state = 'leased' AND lease_epoch = 1 AND lease_until > now()"
        )
    finally:
        await connection.close()
    return jobs - held


def _sum(replies: Sequence[dict[str, Any]], name: str) -> int:
    return sum(process[name] for process in replies)
