"""A runner behind a corporate proxy: pairing, the WebSocket and transfers all use it, and never leak its
credentials.
"""

import asyncio
import base64
import contextlib
import logging
import re
import shutil
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from aiohttp import web

from rota.errors import RunnerError, SettingsError
from rota.io.net.tls import proxy_to, trusted
from rota.runners.agent.events import BytesReceived, Connected, DialFailed
from rota.runners.agent.io.connection import ConnectionEvent, GatewayConnection
from rota.runners.agent.io.pairing import pair
from rota.runners.agent.io.sessions.transfers import Transfers, TransferSettings
from rota.runners.failures import OpFailure
from rota.runners.gateway_address import GatewayAddress
from tests.integration.certificates import make_authority
from tests.integration.runners.stand_in_gateway import stand_in
from tests.postgres_servers import unavailable

CODE = "ABCD-EFGH-JKMN"
HOST = "gateway.test"
CREDENTIALS = "us@er:p%41ss:canary%#/?[&é€"
ENCODED = "us%40er:p%2541ss:canary%25%23%2F%3F%5B&%C3%A9€"


class Proxy:
    """A proxy that requires credentials, and resolves every host name to loopback."""

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.answer: bytes | None = None
        self.port = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            self.requests.append(head.splitlines()[0])
            wanted = f"Proxy-Authorization: Basic {base64.b64encode(CREDENTIALS.encode()).decode()}\r\n"
            if self.answer is not None:
                writer.write(self.answer)
            elif wanted not in head:
                writer.write(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
            else:
                far_reader, far_writer = await asyncio.open_connection("127.0.0.1", head.split()[1].rpartition(":")[2])
                writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
                await asyncio.gather(pump(reader, far_writer), pump(far_reader, writer))
            await writer.drain()
        writer.close()


async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(65_536):
            writer.write(data)
            await writer.drain()
    writer.close()


Setting = Callable[[str], None]


@pytest.fixture
def set_proxy(monkeypatch: pytest.MonkeyPatch) -> Setting:
    """Returns a function that sets HTTPS_PROXY."""
    for name in ("NO_PROXY", "no_proxy", "HTTP_PROXY", "http_proxy", "https_proxy", "ALL_PROXY", "all_proxy"):
        monkeypatch.delenv(name, raising=False)
    return lambda address: monkeypatch.setenv("HTTPS_PROXY", address)


@pytest.fixture
async def proxy(set_proxy: Setting) -> AsyncIterator[Proxy]:
    made = Proxy()
    server = await asyncio.start_server(made.serve, "127.0.0.1", 0)
    made.port = server.sockets[0].getsockname()[1]
    set_proxy(f"http://{ENCODED}@127.0.0.1:{made.port}")
    yield made
    server.close()
    await server.wait_closed()


async def first_event(gateway: GatewayAddress, tls: ssl.SSLContext) -> ConnectionEvent:
    """Connects, and returns the connection's first event."""
    events: asyncio.Queue[ConnectionEvent] = asyncio.Queue()
    connection = GatewayConnection(1, gateway, tls=tls, emit=events.put_nowait)
    while isinstance(first := await events.get(), BytesReceived):
        pass
    connection.abort()
    await connection.closed()
    return first


async def paired(gateway: GatewayAddress, tls: ssl.SSLContext, folder: Path) -> str:
    return (await pair(gateway, CODE, folder, name="n", os="linux", arch="amd64", tls=tls)).device_id


async def fetched(port: int, tls: ssl.SSLContext) -> bytes:
    """Downloads an object from a store whose name only the proxy can resolve."""
    got = bytearray()
    transfers = Transfers(TransferSettings(tls=tls, near=False, gateway=HOST))
    try:
        await transfers.get(
            f"https://store.test:{port}/a?X-Amz-Signature=canary",
            got.extend,
            bytes_max=10,
            too_large=OpFailure("file_too_large", ""),
            on_bytes=lambda _count, _total: None,
        )
    finally:
        await transfers.close()
    return bytes(got)


@contextlib.asynccontextmanager
async def store(tls: ssl.SSLContext) -> AsyncIterator[int]:
    async def give(_request: web.Request) -> web.Response:
        return web.Response(body=b"film")

    app = web.Application()
    app.add_routes([web.get("/a", give)])
    served = web.AppRunner(app, shutdown_timeout=0.1)
    await served.setup()
    await web.TCPSite(served, "127.0.0.1", 0, ssl_context=tls).start()
    yield served.addresses[0][1]
    await served.cleanup()


async def test_all_outgoing_traffic_uses_the_proxy_with_its_credentials(proxy: Proxy, tmp_path: Path) -> None:
    ca, server = make_authority(tmp_path)
    tls = trusted(str(ca))
    tls.check_hostname = False
    async with stand_in(tls=server, host=HOST) as gateway, store(server) as store_port:
        gateway.codes[CODE] = "org-1"
        gateway_address = GatewayAddress(HOST, gateway.port, True)
        assert await paired(gateway_address, tls, tmp_path) == "device-1"
        assert await first_event(gateway_address, tls) == Connected(1)
        assert await fetched(store_port, tls) == b"film"
        request_line = f"CONNECT {HOST}:{gateway.port} HTTP/1.1"
        assert proxy.requests == [request_line, request_line, f"CONNECT store.test:{store_port} HTTP/1.1"]


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n", "407"),
        (b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n", "502"),
        (b"no HTTP at all\r\n\r\n", "HTTP"),
        (b"", "o"),
    ],
)
async def test_a_proxy_error_is_reported_without_the_credentials(
    answer: bytes, expected: str, proxy: Proxy, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    proxy.answer, tls = answer, trusted(None)
    gateway_address = GatewayAddress(HOST, 443, True)
    with pytest.raises(RunnerError, match=expected) as at_pairing:
        await paired(gateway_address, tls, tmp_path)
    with pytest.raises(OpFailure, match=expected) as at_stage:
        await fetched(443, tls)
    at_connect = await first_event(gateway_address, tls)
    assert isinstance(at_connect, DialFailed)
    assert expected in at_connect.reason
    assert at_stage.value.error.retryable
    for text in (str(at_pairing.value), str(at_stage.value.error), at_connect.reason, caplog.text):
        assert "canary" not in text
        assert "us%40er" not in text


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("socks5h://user:canary@127.0.0.1:1", "neither http nor https"),
        ("ftp://user:canary@127.0.0.1:1", "neither http nor https"),
        ("http://user:canary@127.0.0.1:1/x y", "not like"),
        ("http://user:canary@127.0.0.1:port", "not like"),
        ("http://user:canary@[::1", "not like"),
        ("http://", "not like"),
    ],
)
async def test_an_invalid_proxy_url_is_reported_by_every_client(
    address: str, expected: str, set_proxy: Setting, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    set_proxy(address)
    gateway_address, tls = GatewayAddress(HOST, 443, True), trusted(None)
    with pytest.raises(SettingsError, match=expected) as at_pairing:
        await paired(gateway_address, tls, tmp_path)
    with pytest.raises(OpFailure, match=expected) as at_stage:
        await fetched(443, tls)
    at_connect = await first_event(gateway_address, tls)
    assert isinstance(at_connect, DialFailed)
    assert expected in at_connect.reason
    for text in (str(at_pairing.value), str(at_stage.value.error), at_connect.reason, caplog.text):
        assert "canary" not in text


def test_proxy_selection_follows_the_environment(set_proxy: Setting, monkeypatch: pytest.MonkeyPatch) -> None:
    set_proxy("proxy.test:3128")
    assert proxy_to(HOST, 443, tls=True) == "http://proxy.test:3128"
    assert proxy_to(HOST, 80, tls=False) is None
    for here in ("localhost", "127.0.0.1", "::1"):
        assert proxy_to(here, 443, tls=True) is None
    monkeypatch.setenv("NO_PROXY", f"{HOST}:9000,.inside.test")
    assert proxy_to(HOST, 9000, tls=True) is None
    assert proxy_to("store.inside.test", 443, tls=True) is None
    assert proxy_to(HOST, 443, tls=True) is not None
    monkeypatch.setenv("HTTPS_PROXY", " ")
    assert proxy_to(HOST, 443, tls=True) is None


@pytest.mark.parametrize(
    ("exempt", "direct", "proxied"),
    [
        ("a.test, 192.0.2.0/24", "192.0.2.7", "192.0.3.7"),
        ("2001:db8::/32", "2001:db8::1", "2001:db9::1"),
        ("[2001:db8:0::1]", "2001:db8::1", "2001:db8::2"),
        ("a.test B.test.", "x.b.test", "xb.test"),
        ("192.0.2.0/99,.b.test", "b.test.", "192.0.2.0"),
    ],
)
def test_no_proxy_lists_networks_and_domains(exempt, direct, proxied, set_proxy, monkeypatch):
    set_proxy("http://proxy.test:1")
    monkeypatch.setenv("NO_PROXY", exempt)
    assert [proxy_to(host, 443, tls=True) for host in (direct, proxied)] == [None, "http://proxy.test:1"]


@pytest.mark.ci
async def test_curl_sends_the_same_credentials(proxy, tmp_path):
    if shutil.which("curl") is None:
        unavailable("curl", "curl is not installed")
    async with store(make_authority(tmp_path)[1]) as port:
        url = f"https://store.test:{port}/a"
        curl = await asyncio.create_subprocess_exec("curl", "-qsk", url, stdout=asyncio.subprocess.PIPE)
        assert (await curl.communicate())[0] == b"film"


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_an_authority_must_be_trusted(scheme, set_proxy, tmp_path, caplog):
    ca, server = make_authority(tmp_path)
    listener = await asyncio.start_server(Proxy().serve, "127.0.0.1", 0, ssl=server if scheme == "https" else None)
    set_proxy(f"{scheme}://{ENCODED}@127.0.0.1:{listener.sockets[0].getsockname()[1]}")
    async with listener, stand_in(tls=server, host=HOST) as gateway, store(server) as store_port:
        gateway.codes[CODE] = "org-1"
        address, tls, advice = GatewayAddress(HOST, gateway.port, True), trusted(None), r"not trusted.*runner_ca"
        assert re.search(advice, (await first_event(address, tls)).reason)
        with pytest.raises(RunnerError, match=advice):
            await paired(address, tls, tmp_path)
        with pytest.raises(OpFailure, match=advice):
            await fetched(store_port, tls)
        assert "Traceback" not in caplog.text

        tls = trusted(str(ca))
        assert "Hostname mismatch" in (await first_event(address, tls)).reason
        tls.check_hostname = False
        assert await paired(address, tls, tmp_path) == "device-1"
        assert await fetched(store_port, tls) == b"film"
        assert await first_event(address, tls) == Connected(1)
