"""Runner connections over realistic networks: a slow link, a proxy with an idle timeout, and dropped pings.

The tests control the clock, so nothing waits in real time.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest

from rota.runners import messages
from rota.runners.agent.io import connection
from rota.runners.agent.machine import Phase
from rota.runners.frames import PAYLOAD_BYTES_MAX
from rota.runners.gateway.core import events
from rota.runners.gateway.io import server
from rota.runners.gateway.io.main import Replica
from tests.integration.runners.gateways import NO_POLLING, WAIT_S, Engine, connected, gateway, pair
from tests.integration.runners.test_runner_fabric import our_runner, session_of
from tests.integration.slots.slow_connection import DOWN, UP, proxy_to


class Clock:
    """A clock that only the test advances."""

    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    monkeypatch.setattr(server, "ACTIVITY_INTERVAL_S", 0.0)
    monkeypatch.setattr(connection, "ACTIVITY_REPORT_INTERVAL_S", 0.0)
    return Clock()


@pytest.fixture
async def replica(migrated_dsn: str, clock: Clock) -> AsyncIterator[Replica]:
    async with gateway(migrated_dsn, pace=NO_POLLING, clock=clock) as one:
        yield one


async def until(condition: Callable[[], Any]) -> None:
    async with asyncio.timeout(WAIT_S):
        while not condition():
            await asyncio.sleep(0.001)


def tick(replica: Replica) -> None:
    replica.driver.post(events.Tick())


async def test_a_large_message_on_a_slow_link_keeps_the_connection_alive(replica: Replica, clock: Clock) -> None:
    async with Engine(replica) as engine, proxy_to(replica.server.serving.port, clock) as slow:
        device = await pair(replica, engine)
        # The runner's library allows 20 s for a pong, and this link lets none through in that time.
        async with connected(replica, device.auth(), port=slow.port) as runner:
            job = await engine.create()
            assign = await runner.take()
            session = await session_of(engine, job)
            asked = asyncio.create_task(engine.op(session, "read", {"path": "a", "maxBytes": 4_000_000}))
            request = await runner.receive("op.request")
            (link,) = replica.driver.gateway.registry.connections.values()
            content = "x" * (PAYLOAD_BYTES_MAX - 2000)
            slow.allow(0)
            sending = asyncio.create_task(
                runner.of_job(
                    "op.response",
                    assign,
                    request["sessionId"],
                    opId=request["payload"]["opId"],
                    ok=True,
                    result={"content": content, "encoding": "utf8", "bytes": len(content)},
                )
            )
            for piece in range(20):
                clock.now += 2
                slow.allow(len(content) // 20 if piece < 19 else None)
                await until(lambda: link.last_seen_at == clock.now)
                tick(replica)
                assert link.number in replica.driver.gateway.registry.connections
            status, answer = await asyncio.wait_for(asked, WAIT_S)
            assert (status, answer["result"]["bytes"]) == (200, len(content)) and clock.now == 1040
            await sending
            held = [{"jobId": assign["jobId"], "leaseEpoch": assign["payload"]["leaseEpoch"]}]
            await runner.send("heartbeat", {"freeSlots": 0, "running": held})
            assert (await runner.receive("heartbeat"))["payload"]["leases"] == [{"jobId": assign["jobId"], "ok": True}]
            # Bytes also count as activity when they complete no message for three times the limit.
            text = json.dumps({"v": 1, "type": "invented", "id": str(uuid4()), "payload": {"text": "x" * 4_000_000}})
            slow.allow(0)
            sending = asyncio.create_task(runner.socket.send(text))
            for _ in range(30):
                clock.now += 4.5
                slow.allow(100_000)
                await until(lambda: link.last_seen_at == clock.now)
                tick(replica)
            assert link.number in replica.driver.gateway.registry.connections
            # The connection is closed after exactly 45 s of silence, and not earlier.
            slow.allow(None)
            await sending
            await runner.send("heartbeat", {"freeSlots": 0, "running": []})
            await runner.receive("heartbeat")
            clock.now += messages.DEAD_AFTER_S - 0.001
            tick(replica)
            assert link.number in replica.driver.gateway.registry.connections
            clock.now += 0.001
            tick(replica)
            assert (await runner.closed())[0] == 4408


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("drop_pings", [False, True], ids=["idle timeout", "idle timeout and dropped pings"])
async def test_heartbeats_keep_both_directions_of_an_idle_session_busy(
    replica: Replica, clock: Clock, tmp_path: Path, drop_pings: bool
) -> None:
    async with (
        Engine(replica) as engine,
        proxy_to(replica.server.serving.port, clock, idle_s=60, drop_pings=drop_pings) as proxy,
        our_runner(replica, tmp_path, port=proxy.port, clock=clock) as (runner, _made, _task),
    ):
        job = await engine.create()
        session = await session_of(engine, job)
        agent, rules = runner._agent, replica.driver.gateway
        (link,) = rules.registry.connections.values()
        heartbeats = 0
        while clock.now < 1600:
            at = agent.next_at()
            assert at is not None, "a runner that is connected has something to do in time"
            clock.now = max(clock.now, min(at, clock.now + 5))
            proxy.check_idle()
            tick(replica)
            runner._on_timer()
            if agent._heartbeats.pending:
                heartbeats += 1
                await until(lambda: not agent._heartbeats.pending and not link.heartbeats)
        assert heartbeats >= 40
        assert (proxy.connections, proxy.cuts, agent.phase) == (1, 0, Phase.OPEN)
        assert 14 < proxy.longest_s[UP] < 20 and 14 < proxy.longest_s[DOWN] < 20
        # The lease was renewed throughout, and the session still works.
        assert (await engine.op(session, "stat", {"path": "a"}))[0] == 200
        assert (await engine.job(job))["leaseEpoch"] == 1


async def test_dropped_pings_do_not_affect_the_connection(replica: Replica, clock: Clock) -> None:
    async with Engine(replica) as engine, proxy_to(replica.server.serving.port, clock, drop_pings=True) as proxy:
        device = await pair(replica, engine)
        async with connected(replica, device.auth(), port=proxy.port) as runner:
            pong = await runner.socket.ping()
            for _ in range(3):
                clock.now += 40
                await runner.send("heartbeat", {"freeSlots": 0, "running": []})
                await runner.receive("heartbeat")  # a pong would have come before it
                tick(replica)
            assert not pong.done() and proxy.swallowed >= 1
            assert len(replica.driver.gateway.registry.connections) == 1
