"""Several exec servers behind a real nginx or HAProxy, configured as the guide shows."""

import asyncio
import io
import shutil
import socket
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import aiohttp
import pytest
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Mount, Route
from websockets.asyncio.client import connect

from rota.demo.balancers import NAMES, Balancer, Front, Name, find, haproxy_text, nginx_text
from rota.errors import RotaError
from rota.interfaces.commands import Call
from rota.io.net.loopback import free_port
from rota.io.run_command import run_buffered
from rota.objects.io.folder import FolderStore
from rota.objects.io.folder_server import FolderServer
from rota.objects.store import CONTENT_TYPE
from rota.slots.client import pool
from rota.slots.client.address import Address
from rota.slots.client.io import connection
from rota.slots.client.io.client import ClientOptions, SlotClient
from rota.slots.client.io.status import query_servers
from rota.slots.server.io.server import ExecServer
from tests.integration.object_servers import served
from tests.integration.slots.exec_servers import exec_server
from tests.integration.slots.real_exec_server import real_exec_server, running
from tests.pages import ROOT
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

GUIDE = ROOT / "docs/guide/exec-servers.md"
BALANCERS = ROOT / "deploy/balancers"
SLEEPER = """
[waitgroups.all]
processes = 1
[services.hang]
command = ["sleep", "600"]
waitgroup = "all"
[services.cat]
command = ["cat"]
waitgroup = "all"
"""


@pytest.fixture(params=NAMES)
def name(request: pytest.FixtureRequest) -> Name:
    chosen: Name = request.param
    if find(chosen) is None:
        unavailable(chosen, f"{chosen} is not installed")
    return chosen


@pytest.fixture
def short_intervals(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shortens all of the pool's intervals."""
    monkeypatch.setattr(pool, "TICK_S", 0.1)
    monkeypatch.setattr(pool, "GROW_EVERY_S", 0.2)
    monkeypatch.setattr(pool, "REPROBE_FIRST_S", 0.2)
    monkeypatch.setattr(pool, "REPROBE_S", 0.8)


@asynccontextmanager
async def client_at(*addresses: Address, **options: Any) -> AsyncIterator[SlotClient]:
    client = SlotClient(ClientOptions(addresses, **options))
    client.start()
    try:
        async with asyncio.timeout(90):
            yield client
    finally:
        await client.stop()


async def until(condition: Any) -> None:
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.02)


def clients(server: ExecServer) -> int:
    return server.broker.hello().clients


@pytest.mark.usefixtures("short_intervals")
async def test_demand_reaches_all_exec_servers_including_those_added_later(name: Name, tmp_path: Path) -> None:
    ports = [free_port() for _ in range(3)]
    async with AsyncExitStack() as stack:
        pods = [
            await stack.enter_async_context(real_exec_server(SLEEPER, name=f"pod-{n}", port=ports[n])) for n in range(2)
        ]
        balancer = stack.enter_context(Balancer(name, tmp_path, [f"127.0.0.1:{port}" for port in ports]))
        client = await stack.enter_async_context(client_at(Address("127.0.0.1", balancer.port)))
        # This comes before the first call, which counts as a backlog if it waits for one tick.
        await until(client.instances)
        await asyncio.sleep(2 * pool.GROW_EVERY_S)
        assert len(client.instances()) == 1, "without a backlog nothing grows"
        assert (await run_buffered(client, Call("cat", stdin=b"through"))).output == b"through"
        calls = [asyncio.create_task(run_buffered(client, Call("hang", wait_s=600))) for _ in range(4)]
        stack.push_async_callback(cancel_all, calls)
        await until(lambda: [running(pod) for pod in pods] == [1, 1])
        # A duplicate connection is closed, and the address is marked as covered for a while.
        await until(lambda: client._endpoints[0].pool.covered_until is not None)
        await until(lambda: [clients(pod) for pod in pods] == [1, 1])
        pods.append(await stack.enter_async_context(real_exec_server(SLEEPER, name="pod-2", port=ports[2])))
        await until(lambda: [running(pod) for pod in pods] == [1, 1, 1])
        await until(lambda: [clients(pod) for pod in pods] == [1, 1, 1])
        assert [instance.instance_id for instance in client.instances()] == ["pod-0", "pod-1", "pod-2"]


def test_a_free_port_is_not_handed_out_twice_before_it_is_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    port = free_port()
    monkeypatch.setattr("rota.io.net.loopback.PORTS", (port, port))
    with pytest.raises(RotaError, match="No port"):
        free_port()
    socket.create_server(("127.0.0.1", port)).close()


async def cancel_all(calls: "list[asyncio.Task[Any]]") -> None:
    for call in calls:
        call.cancel()
    await asyncio.gather(*calls, return_exceptions=True)


@pytest.mark.usefixtures("short_intervals")
async def test_waiting_calls_continue_on_the_other_servers_when_one_dies(name: Name, tmp_path: Path) -> None:
    async with AsyncExitStack() as stack:
        pods = [await stack.enter_async_context(real_exec_server(SLEEPER, name=f"pod-{n}")) for n in range(2)]
        backends = [f"127.0.0.1:{pod.port}" for pod in pods]
        balancer = stack.enter_context(Balancer(name, tmp_path, backends))
        client = await stack.enter_async_context(client_at(Address("127.0.0.1", balancer.port)))
        calls = [asyncio.create_task(run_buffered(client, Call("hang", wait_s=600))) for _ in range(3)]
        stack.push_async_callback(cancel_all, calls)
        await until(lambda: [running(pod) for pod in pods] == [1, 1])
        await pods[0].stop()
        await until(lambda: sum(call.done() for call in calls) == 1)
        other = next(pod for pod in pods[1:])
        await until(lambda: other.broker.waiting == 1)
        next(call for call in calls if not call.done()).cancel()
        await until(lambda: (running(other), other.broker.waiting) == (1, 0))


async def test_tls_terminates_at_the_balancer_and_the_token_is_forwarded(name: Name, tmp_path: Path) -> None:
    if shutil.which("openssl") is None:
        unavailable("openssl", "openssl makes the certificate, and is not here")
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
         "-keyout", "key.pem", "-out", "cert.pem", "-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1"],
        cwd=tmp_path, check=True, capture_output=True,
    )  # fmt: skip
    cert, key, both = (tmp_path / file for file in ("cert.pem", "key.pem", "both.pem"))
    both.write_text(cert.read_text() + key.read_text())
    files = (str(both), str(both)) if name == "haproxy" else (str(cert), str(key))
    trusting = ssl.create_default_context(cafile=cert)
    async with AsyncExitStack() as stack:
        pods = [
            await stack.enter_async_context(real_exec_server(SLEEPER, name=f"pod-{n}", token="s3cret"))
            for n in range(2)
        ]
        balancer = stack.enter_context(
            Balancer(name, tmp_path / "balancer", [f"127.0.0.1:{pod.port}" for pod in pods], tls=files)
        )
        address = Address("127.0.0.1", balancer.port, tls=True)
        client = await stack.enter_async_context(client_at(address, token="s3cret", tls=trusting))
        text = b"line\n" * 100_000
        assert (await run_buffered(client, Call("cat", stdin=text))).output == text
        wrong = await query_servers([address], token="guess", tls=trusting)
        assert [(seen.overview, "rejected the token" in (seen.error or "")) for seen in wrong] == [(None, True)]
        seen = await query_servers([address], token="s3cret", tls=trusting)
        assert sorted(one.overview.instance_id for one in seen if one.overview) == ["pod-0", "pod-1"]


async def test_pings_keep_an_idle_connection_open_past_the_balancers_idle_timeout(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Scaled down: a 3 s timeout, pings every 0.25 s and 8 s of idleness. A connection without pings is closed."""
    monkeypatch.setattr(connection, "PING_EVERY_S", 0.25)
    names: list[Name] = [name for name in NAMES if find(name)]
    if len(names) < len(NAMES):
        unavailable(next(name for name in NAMES if name not in names), "it is not installed")
    async with AsyncExitStack() as stack:
        server, runner = await stack.enter_async_context(exec_server())
        balancers = [
            stack.enter_context(Balancer(name, tmp_path / name, [f"127.0.0.1:{server.port}"], idle_s=3))
            for name in names
        ]
        pinging = [
            await stack.enter_async_context(client_at(Address("127.0.0.1", balancer.port))) for balancer in balancers
        ]
        silent = [
            await stack.enter_async_context(
                connect(f"ws://127.0.0.1:{balancer.port}/broker", proxy=None, ping_interval=None)
            )
            for balancer in balancers
        ]
        await until(lambda: all(client._hellos for client in pinging))
        before = [client._last_number for client in pinging]
        await asyncio.gather(asyncio.sleep(8), *(asyncio.wait_for(websocket.wait_closed(), 60) for websocket in silent))
        assert [client._last_number for client in pinging] == before, "nobody had to dial again"
        runner.end_immediately = True
        for client in pinging:
            assert (await run_buffered(client, Call("cut"))).receipt.ok


async def test_large_objects_pass_through_the_balancer_to_a_folder_store(name: Name, tmp_path: Path) -> None:
    """By default nginx limits a request body to 1 MiB, and an op's body may be up to 4 MiB."""
    content = b"x" * (8 << 20)
    app = Starlette(routes=[Route("/readyz", lambda _request: Response())])
    async with served(app) as address:
        with Balancer(name, tmp_path / "balancer", [urlsplit(address).netloc], kind="gateways") as balancer:
            store = FolderStore(tmp_path / "objects", base_url=f"http://127.0.0.1:{balancer.port}/objects")
            app.routes.append(Mount("/objects", FolderServer(store).app()))
            async with aiohttp.ClientSession() as http:
                url = await store.mint_put("films/a.mp4")
                async with http.put(url, data=io.BytesIO(content), headers={"Content-Type": CONTENT_TYPE}) as response:
                    assert response.status == 200
                async with http.get(await store.mint_get("films/a.mp4")) as response:
                    assert await response.read() == content


def test_the_published_configurations_are_the_tested_ones() -> None:
    guide = GUIDE.read_text(encoding="utf-8")
    servers = ["10.0.0.11:8750", "10.0.0.12:8750", "10.0.0.13:8750"]
    assert (BALANCERS / "exec-nginx.conf").read_text() == nginx_text(Front("8750", servers))
    assert (BALANCERS / "exec-haproxy.cfg").read_text() == haproxy_text(Front("8750", servers))
    gateways = ["10.0.0.21:8760", "10.0.0.22:8760"]
    assert (BALANCERS / "gateway-nginx.conf").read_text() == nginx_text(Front("8760", gateways, kind="gateways"))
    assert (BALANCERS / "gateway-haproxy.cfg").read_text() == haproxy_text(Front("8760", gateways, kind="gateways"))
    with_tls = nginx_text(Front("8750", servers, tls=("/etc/ssl/exec.pem", "/etc/ssl/exec.key")))
    assert all(line in guide for line in with_tls.splitlines() if "ssl" in line)
    assert "bind :8750 ssl crt /etc/ssl/exec.pem" in guide
    assert "bind :8750 ssl crt /etc/ssl/exec.pem" in haproxy_text(
        Front("8750", servers, tls=("/etc/ssl/exec.pem", "/etc/ssl/exec.key"))
    )
