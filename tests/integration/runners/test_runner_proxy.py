"""A runner behind a corporate proxy: pairing, the WebSocket and transfers all use it, and never leak its
credentials.
"""

import asyncio
import base64
import contextlib
import logging
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from aiohttp import web

from rota.errors import RunnerError, SettingsError
from rota.io.net.tls import proxy_to, trusted, with_plain_account
from rota.runners.agent.address import GatewayAddress
from rota.runners.agent.events import BytesReceived, Connected, DialFailed
from rota.runners.agent.io.connection import ConnectionEvent, GatewayConnection
from rota.runners.agent.io.pairing import pair
from rota.runners.agent.io.sessions.transfers import Transfers, TransferSettings
from rota.runners.failures import OpFailure
from tests.integration.certificates import make_authority
from tests.integration.runners.stand_in_gateway import stand_in

CODE = "ABCD-EFGH-JKMN"
HOST = "gateway.test"
CREDENTIALS = "us@er:p%41ss:canary%"
ENCODED = "us%40er:p%2541ss:canary%25"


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
    while data := await reader.read(65_536):
        writer.write(data)
        await writer.drain()
    writer.close()


Setting = Callable[[str], None]


@pytest.fixture
def set_proxy(monkeypatch: pytest.MonkeyPatch) -> Setting:
    """Returns a function that sets HTTPS_PROXY."""
    for name in ("NO_PROXY", "no_proxy", "HTTP_PROXY", "http_proxy", "https_proxy"):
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
            f"https://store.test:{port}/a?X-Amz-Signature=canary", got.extend, bytes_max=10,
            too_large=OpFailure("file_too_large", ""), on_bytes=lambda _count, _total: None,
        )  # fmt: skip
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
    ("address", "plain"),
    [
        ("http://h:1", "http://h:1"),
        ("http://a%40b:c@h:1", "http://a@b:c@h:1"),
        ("http://token@[::1]:8/", "http://token:@[::1]:8"),
        ("https://a:%2541@h", "https://a:%41@h"),
    ],
)
def test_proxy_credentials_are_percent_decoded(address: str, plain: str) -> None:
    assert with_plain_account(address) == plain


@pytest.mark.parametrize(
    "account", ["a:%2Fcanary", "a:canary%3F", "a:canary%23", "a%3Ab:canary", "a:canary%C3%A9", "a:%5Bcanary"]
)
def test_proxy_credentials_that_cannot_be_decoded_safely_are_rejected(account: str) -> None:
    with pytest.raises(SettingsError, match="account has characters") as refused:
        with_plain_account(f"http://{account}@h:1")
    assert "canary" not in str(refused.value)
