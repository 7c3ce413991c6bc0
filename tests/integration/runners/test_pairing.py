"""An interrupted pairing can be completed, even if the gateway registered the device and its response was lost."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from rota.errors import RunnerError
from rota.io.net.tls import trusted
from rota.runners.agent.address import parse_gateway
from rota.runners.agent.io.identity import FILE_NAME, PENDING_NAME, _parse_key, read_identity
from rota.runners.agent.io.pairing import pair
from rota.runners.gateway.io.main import Replica
from tests.integration.programs import ROTA, nothing_runs, running
from tests.integration.runners.gateways import ACME, WAIT_S, Device, connected, gateway


@pytest.fixture
async def replica(migrated_dsn: str) -> AsyncIterator[Replica]:
    async with gateway(migrated_dsn) as started:
        yield started


@contextlib.asynccontextmanager
async def lossy_proxy(port: int, *, cuts: bool) -> AsyncIterator[tuple[int, asyncio.Event]]:
    """A proxy that forwards the request and drops the response. If `cuts`, it then closes the connection.

    Yields its port, and an event that is set when the gateway has responded.
    """
    answered = asyncio.Event()

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upstream_reader, upstream_writer = await asyncio.open_connection("127.0.0.1", port)
        with contextlib.closing(upstream_writer), contextlib.closing(writer):
            upstream_writer.write(await reader.read(65_536))
            await upstream_reader.read(65_536)
            answered.set()
            if not cuts:
                await reader.read()  # until the client disconnects

    server = await asyncio.start_server(carry, "127.0.0.1", 0)
    async with server:
        yield server.sockets[0].getsockname()[1], answered


async def test_a_pairing_whose_response_was_lost_is_completed_with_the_same_code(
    replica: Replica, tmp_path: Path
) -> None:
    devices, port = replica.driver.devices, replica.server.serving.port
    code = str(await devices.new_code(ACME, "d"))
    async with lossy_proxy(port, cuts=True) as (proxy_port, _):
        with pytest.raises(RunnerError, match="was not reached"):
            await pair(
                parse_gateway(f"ws://127.0.0.1:{proxy_port}"),
                code,
                tmp_path,
                name="n",
                os="linux",
                arch="amd64",
                tls=trusted(None),
            )
    (registered,) = await devices.devices(ACME)
    assert (tmp_path / PENDING_NAME).stat().st_mode & 0o777 == 0o600 and code not in (
        tmp_path / PENDING_NAME
    ).read_text()
    made = await pair(
        parse_gateway(f"ws://127.0.0.1:{port}"),
        code.lower(),
        tmp_path,
        name="n",
        os="linux",
        arch="amd64",
        tls=trusted(None),
    )
    assert made.device_id == registered.device_id and await devices.devices(ACME) == [registered]
    assert read_identity(tmp_path) == made and not (tmp_path / PENDING_NAME).exists()
    async with connected(replica, Device(made.device_id, _parse_key(made.private_key)).auth()):
        pass


async def test_a_terminated_pairing_is_completed_by_the_next_run(replica: Replica, tmp_path: Path) -> None:
    devices, port = replica.driver.devices, replica.server.serving.port
    code, state = str(await devices.new_code(ACME, "d")), tmp_path / "state"
    environ = {"ROTA_RUNNER_STATE": str(state), "PYTHONPATH": os.environ.get("PYTHONPATH", "")}
    async with lossy_proxy(port, cuts=False) as (proxy_port, answered):
        argv = [*ROTA, "runner", "pair", code, "--gateway", f"ws://127.0.0.1:{proxy_port}"]
        with running(argv, folder=tmp_path, environ=environ) as program:
            async with asyncio.timeout(WAIT_S):
                await answered.wait()
            program.signal(signal.SIGTERM)
            assert await asyncio.to_thread(program.status) != 0
            assert not (state / FILE_NAME).exists()
    argv[-1] = f"ws://127.0.0.1:{port}"
    with running(argv, folder=tmp_path, environ=environ) as program:
        assert await asyncio.to_thread(program.status) == 0, program.err
        (registered,) = await devices.devices(ACME)
        assert registered.device_id in program.out
    nothing_runs(tmp_path)
