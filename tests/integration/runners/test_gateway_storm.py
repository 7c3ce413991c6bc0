"""Hundreds of runners on one gateway: their cost, and that a reconnect storm loses no lease.

The benchmark in bench/runners does the same with thousands.
"""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from random import Random
from typing import Any

import pytest

from bench.runners import storm
from bench.runners.children import Child, child
from bench.runners.crowd import Crowd, CrowdConfig
from rota.io.postgres.database import Database
from rota.runners.gateway.core.rate_limit import RateLimiter
from tests.integration.runners.gateways import WAIT_S, gateway

pytestmark = pytest.mark.soak

RUNNERS = 300
JOBS = 60
MEMORY_KIB_MAX = 150.0
"""An idle runner uses about 35 KiB. Two compression contexts alone would exceed this limit."""
RENEWALS_MAX = 12
"""The most statements for simultaneous heartbeats of all runners. Two or three are typical."""
REFUSED = 100


class RefusingLimiter(RateLimiter):
    """Refuses the first `REFUSED` hellos, regardless of the time."""

    refused = 0

    def admit(self, now: float) -> float | None:
        self.refused += 1
        return 1.0 + self.refused / 100 if self.refused <= REFUSED else None


@asynccontextmanager
async def crowd(port: int, secrets: tuple[str, str]) -> AsyncIterator[Crowd]:
    """Runs the runners on this event loop. Unless a test is very slow, they send heartbeats only on request."""
    credential, key = secrets
    fleet = Crowd(CrowdConfig(port, 0, RUNNERS, key, credential, heartbeat_s=storm.HEARTBEAT_INTERVAL_S), Random(1))
    fleet.connect_all(0.5)
    try:
        await until(lambda: fleet.stats.connected == RUNNERS, fleet)
        yield fleet
    finally:
        await fleet.stop()


async def until(condition: Callable[[], bool], fleet: Crowd) -> None:
    """Waits for a condition, and reports the runners' counters on a timeout."""
    try:
        async with asyncio.timeout(2 * WAIT_S):
            while not condition():
                await asyncio.sleep(0.02)
    except TimeoutError:
        raise AssertionError(f"timed out: {fleet.stats}") from None


async def all_reconnected(fleet: Crowd) -> None:
    """Waits until every runner has reconnected."""
    await until(lambda: fleet.stats.welcomes >= 2 * RUNNERS and fleet.stats.connected == RUNNERS, fleet)


async def assign_jobs(port: int, fleet: Crowd) -> None:
    """Creates jobs and waits until runners hold them."""
    await storm.create(port, JOBS)
    await until(lambda: fleet.stats.held == JOBS, fleet)


async def lost(dsn: str, fleet: Crowd) -> tuple[int, int]:
    """Returns the number of lost leases according to the runners and according to the database."""
    return fleet.stats.lost, await storm.lost_in_database(dsn, JOBS)


@pytest.mark.timeout(180)
async def test_a_reconnect_storm_loses_no_lease_and_needs_few_statements(
    migrated_dsn: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    statements: Counter[str] = Counter()
    fetch = Database.fetch

    async def counted(self: Database, text: str, *args: Any, **options: Any) -> list[Any]:
        statements[text.partition("\n")[0]] += 1
        return await fetch(self, text, *args, **options)

    secrets = await storm.prepare(migrated_dsn, RUNNERS)
    async with (
        gateway(migrated_dsn, gateway_token=storm.TOKEN) as replica,
        crowd(replica.server.serving.port, secrets) as fleet,
    ):
        monkeypatch.setattr(Database, "fetch", counted)
        await assign_jobs(replica.server.serving.port, fleet)
        connections = replica.driver.gateway.registry.connections
        await until(lambda: not any(link.claiming for link in connections.values()), fleet)  # wait for the empty claims
        fleet.stats.answered = 0
        statements.clear()
        for runner in fleet.runners:
            runner.send_heartbeat()
        await until(lambda: fleet.stats.answered >= RUNNERS, fleet)
        renewals = sum(count for text, count in statements.items() if text.startswith("-- Renews the leases"))
        assert 1 <= renewals <= RENEWALS_MAX, statements
        statements.clear()
        begun = time.monotonic()
        replica.driver.gateway._admission._idle_limiter = RefusingLimiter(1.0)
        fleet.abort_all()
        await all_reconnected(fleet)
        assert fleet.stats.refused == REFUSED
        # Runners with a job that this gateway knows bypass the rate limit.
        assert fleet.stats.refused_holding == 0
        assert await lost(migrated_dsn, fleet) == (0, 0)
        # There are two groups of equivalent runners, and each group claims at most once per second.
        claims = sum(count for text, count in statements.items() if text.startswith("-- Leases the next jobs"))
        assert claims <= RUNNERS // 3 + 4 * (time.monotonic() - begun), statements


@pytest.mark.timeout(180)
async def test_killing_a_gateway_loses_no_lease_and_runners_use_little_memory(dsn: str) -> None:
    secrets = await storm.prepare(dsn, RUNNERS)
    async with (
        child("gateway", {"dsn": dsn, "instance": "first"}) as first,
        child("gateway", {"dsn": dsn, "instance": "second"}) as second,
    ):
        before = await first.request("memory")
        async with crowd(first.startup["port"], secrets) as fleet:
            assert await memory_kib(first, before) < MEMORY_KIB_MAX
            await assign_jobs(first.startup["port"], fleet)
            fleet.config.port = second.startup["port"]  # as a load balancer would
            await first.kill()
            await all_reconnected(fleet)
            assert await lost(dsn, fleet) == (0, 0)
            assert (await second.request())["connected"] == RUNNERS


async def memory_kib(server: Child, before: dict[str, Any]) -> float:
    """Returns the gateway's memory use per runner."""
    taken: float = (await server.request("memory"))["rss_bytes"] - before["rss_bytes"]
    return taken / RUNNERS / 1024
