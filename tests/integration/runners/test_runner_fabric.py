"""Rota's runner and the JavaScript runner against a real gateway."""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

import pytest

from rota.io.clock import lease_clock
from rota.io.logs.rotating import RotatingLog
from rota.io.net.tls import trusted
from rota.io.scratch import Scratch
from rota.runners.agent.address import parse_gateway
from rota.runners.agent.io import auth
from rota.runners.agent.io.driver import Runner
from rota.runners.agent.io.pairing import pair
from rota.runners.agent.io.sessions.disk import DiskQuota
from rota.runners.agent.machine import Agent
from rota.runners.gateway.io.main import Replica
from rota.runners.gateway_address import GatewayAddress
from rota.runners.messages import Capabilities
from tests.integration.runners.gateways import ACME, Engine, gateway
from tests.integration.runners.minimal_runner import minimal_runner
from tests.integration.runners.stand_in_gateway import WAIT_S, stand_in
from tests.runner_media import FakeMediaFactory

pytestmark = pytest.mark.ci

CAPABILITIES = Capabilities(
    protocol_version="1.0",
    agent_version="1.0",
    os="linux",
    arch="amd64",
    slots=1,
    container="none",
    runtime_image_digest=None,
    ffmpeg_version="8.0",
    fontset_version="1",
    job_types=("video.compile",),
    max_output_bytes=1 << 40,
)


def address_of(replica: Replica) -> GatewayAddress:
    return parse_gateway(replica.server.serving.address)


class Silent:
    def show(self, what: object) -> None:
        pass


@asynccontextmanager
async def our_runner(
    replica: Replica, folder: Path, *, port: int | None = None, clock: Callable[[], float] = lease_clock
) -> AsyncIterator[tuple[Runner, FakeMediaFactory, "asyncio.Task[int]"]]:
    """Pairs and runs Rota's runner. Pass `port` to connect through a proxy."""
    address = address_of(replica) if port is None else parse_gateway(f"ws://127.0.0.1:{port}")
    code = await replica.driver.devices.new_code(ACME, "a desktop")
    state_folder = folder.with_name(f"{folder.name}-state")
    identity = await pair(
        address_of(replica), str(code).lower(), state_folder, name="n", os="linux", arch="amd64", tls=trusted(None)
    )
    scratch, made = Scratch(folder, prefix="runner-"), FakeMediaFactory()
    runner = Runner(
        agent=Agent(CAPABILITIES, Random(1)),
        gateway=address,
        tls=trusted(None),
        authenticate=auth.of_device(lambda: identity, address),
        capabilities=CAPABILITIES,
        scratch=scratch,
        make_media=made,
        quota=DiskQuota(0, 1 << 40),
        audit_log=RotatingLog(None),
        display=Silent(),
        clock=clock,
    )
    task = asyncio.create_task(runner.run())
    try:
        yield runner, made, task
    finally:
        task.cancel()
        await asyncio.wait([task])


async def session_of(engine: Engine, job: dict[str, object]) -> str:
    return str((await engine.until(job, "Running"))["sessionId"])


async def test_our_runner_executes_a_session_and_drains(migrated_dsn: str, tmp_path: Path) -> None:
    async with (
        gateway(migrated_dsn) as replica,
        Engine(replica) as engine,
        our_runner(replica, tmp_path) as (runner, made, task),
    ):
        job = await engine.create()
        session = await session_of(engine, job)
        status, staged = await engine.op(session, "stage", {"url": "https://s.invalid/a", "path": "a", "maxBytes": 99})
        assert (status, staged["ok"]) == (200, True), staged
        status, stat = await engine.op(session, "stat", {"path": "a"}, opId="op-1")
        assert stat["result"] == {"exists": True, "bytes": 19}
        assert (await engine.op(session, "stat", {"path": "a"}, opId="op-1"))[1]["result"] == stat["result"]
        assert made.sessions[0].ran == ["stage", "stat"]
        assert (await engine.op(session, "close"))[0] == 200
        await engine.until(job, "Succeeded")
        runner.drain("the test is over", deadline_s=0.0)
        async with asyncio.timeout(WAIT_S):
            assert await task == 0
        assert not list(tmp_path.iterdir())


async def test_a_cancel_stops_the_running_op(migrated_dsn: str, tmp_path: Path) -> None:
    async with (
        gateway(migrated_dsn) as replica,
        Engine(replica) as engine,
        our_runner(replica, tmp_path) as (_, made, _task),
    ):
        job = await engine.create()
        session = await session_of(engine, job)
        waiting = asyncio.create_task(engine.op(session, "ffmpeg", {"argv": ["wait"], "timeoutSec": 60}))
        while not made.sessions:
            await asyncio.sleep(0.01)
        await made.sessions[0].began.wait()
        await engine.request("DELETE", f"/internal/v1/jobs/{job['jobId']}")
        status, answer = await waiting
        assert status == 409, answer
        await engine.until(job, "Cancelled")
        assert made.sessions[0].closed


@pytest.mark.soak
async def test_a_runner_written_from_the_protocol_page_works_with_our_gateway(migrated_dsn: str) -> None:
    async with stand_in() as store, gateway(migrated_dsn) as replica, Engine(replica) as engine:
        store.objects["a.mp4"] = b"not really a film"
        code = await replica.driver.devices.new_code(ACME, "a desktop")
        async with minimal_runner(replica.server.serving.address, str(code)) as process:
            job = await engine.create()
            session = await session_of(engine, job)
            args = {"url": f"http://127.0.0.1:{store.port}/objects/a.mp4", "path": "in/a.mp4", "maxBytes": 100}
            status, staged = await engine.op(session, "stage", args)
            digest = hashlib.sha256(b"not really a film").hexdigest()
            assert (status, staged["result"]) == (200, {"bytes": 17, "sha256": digest})
            status, unknown = await engine.op(session, "invented")
            assert unknown["error"]["code"] == "unsupported_op"
            assert (await engine.op(session, "close"))[1]["ok"]
            await engine.until(job, "Succeeded")
            async with asyncio.timeout(WAIT_S):
                output, _ = await process.communicate()
            # The gateway also closes after a bye. Either side may be first, so the reason is not checked.
            assert (process.returncode, output.decode().split()[:2]) == (0, ["closed", "1000"])
