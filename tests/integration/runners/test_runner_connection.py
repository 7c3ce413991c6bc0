"""A runner's connection to its gateway, over real sockets: TLS, proxies, liveness, closing, and secrets in logs."""

import asyncio
import base64
import contextlib
import json
import logging
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from aiohttp import web

from rota.errors import RunnerError
from rota.io.net.tls import trusted
from rota.runners.agent.address import parse_gateway
from rota.runners.agent.events import BytesReceived, Connected, DialFailed, Dropped, Received
from rota.runners.agent.io import connection as connection_module
from rota.runners.agent.io.connection import ConnectionEvent, GatewayConnection
from rota.runners.agent.io.pairing import pair
from rota.runners.frames import READ_BYTES_MAX
from rota.runners.gateway_address import GatewayAddress
from rota.runners.messages import GatewayHeartbeat
from tests.integration.certificates import make_authority
from tests.integration.runners.stand_in_gateway import WAIT_S, StandIn, stand_in

HELLO = json.dumps(
    {
        "v": 1,
        "type": "hello",
        "id": "h",
        "payload": {"auth": {"kind": "pool", "credential": "canary", "workerName": "w"}},
    }
).encode()


class EventLog:
    """The events that a connection has emitted, in order."""

    def __init__(self) -> None:
        self.queue: asyncio.Queue[ConnectionEvent] = asyncio.Queue()

    async def next(self, *kinds: type) -> ConnectionEvent:
        async with asyncio.timeout(WAIT_S):
            while True:
                event = await self.queue.get()
                if isinstance(event, kinds):
                    return event
                assert isinstance(event, BytesReceived | Received | Connected), event


def connect(gateway: GatewayAddress, tls: ssl.SSLContext | None = None) -> tuple[GatewayConnection, EventLog]:
    events = EventLog()
    return GatewayConnection(1, gateway, tls=tls or trusted(None), emit=events.queue.put_nowait), events


def address_of(gateway: StandIn, *, tls: bool = False, host: str = "127.0.0.1") -> GatewayAddress:
    return parse_gateway(f"{'wss' if tls else 'ws'}://{host}:{gateway.port}")


async def test_a_connection_carries_frames_both_ways_and_reports_the_close_code() -> None:
    async with stand_in() as gateway:
        client, events = connect(address_of(gateway))
        assert await events.next(Connected) == Connected(1)
        client.send(HELLO)
        connection = await gateway.connected()
        await connection.send("heartbeat", {"serverTime": "now", "leases": [], "new": {"field": 1}})
        await connection.send("invented", {"a": 1})
        await connection.socket.send_bytes(b"\x00")
        await connection.socket.send_str("no json")
        received = await events.next(Received)
        assert isinstance(received, Received)
        assert received.frame.message == GatewayHeartbeat(server_time="now", leases=())
        await connection.socket.close(code=4409, message=b"superseded")
        assert await events.next(Dropped) == Dropped(1, 4409, "superseded")
        await client.closed()


async def test_closing_sends_the_queued_frames_first() -> None:
    async with stand_in() as gateway:
        client, events = connect(address_of(gateway))
        client.send(HELLO)
        for number in range(50):
            client.send(json.dumps({"v": 1, "type": "bye", "id": str(number), "payload": {}}).encode())
        client.close(1000, "done")
        connection = await gateway.connected()
        assert await connection.ended() == 1000
        assert [frame["id"] for frame in connection.seen] == [str(number) for number in range(50)]
        assert isinstance(await events.next(Dropped), Dropped)


async def test_bytes_of_a_partial_frame_count_as_liveness(monkeypatch: pytest.MonkeyPatch) -> None:
    """A slowly arriving frame is noticed before it is complete, without any ping."""
    monkeypatch.setattr(connection_module, "ACTIVITY_REPORT_INTERVAL_S", 0.0)
    async with stand_in() as gateway:
        client, events = connect(address_of(gateway))
        client.send(HELLO)
        connection = await gateway.connected()
        await events.next(Connected)
        while not events.queue.empty():
            events.queue.get_nowait()
        transport = connection.transport()
        text = json.dumps({"v": 1, "type": "invented", "id": "x", "payload": {"text": "x" * 200}}).encode()
        transport.write(b"\x81\x7e" + len(text).to_bytes(2, "big") + text[:10])
        assert isinstance(await events.next(BytesReceived), BytesReceived)
        assert events.queue.empty(), "the frame is incomplete"
        transport.write(text[10:])
        assert isinstance(await events.next(BytesReceived), BytesReceived)
        client.abort()
        await client.closed()


async def test_a_frame_above_the_read_limit_closes_the_connection_with_1009() -> None:
    async with stand_in() as gateway:
        client, events = connect(address_of(gateway))
        client.send(HELLO)
        connection = await gateway.connected()
        await connection.socket.send_str("x" * READ_BYTES_MAX)
        await connection.socket.send_str("x" * (READ_BYTES_MAX + 1))
        dropped = await events.next(Dropped)
        assert isinstance(dropped, Dropped)
        assert dropped.code == connection_module.ABNORMAL
        assert "1009" in dropped.reason
        assert await connection.ended() == 1009
        await client.closed()


async def test_a_private_certificate_is_trusted_only_with_runner_ca(tmp_path: Path) -> None:
    ca, context = make_authority(tmp_path)
    async with stand_in(tls=context, host="localhost") as gateway:
        client, events = connect(address_of(gateway, tls=True, host="localhost"))
        failed = await events.next(DialFailed)
        assert isinstance(failed, DialFailed)
        assert "certificate is not trusted" in failed.reason
        assert "runner_ca" in failed.reason
        client, events = connect(address_of(gateway, tls=True, host="localhost"), trusted(str(ca)))
        await events.next(Connected)
        client.abort()
        await client.closed()
        gateway.codes["ABCD-EFGH-JKMN"] = "org-1"
        identity = await pair(
            address_of(gateway, tls=True, host="localhost"),
            "ABCD-EFGH-JKMN",
            tmp_path,
            name="n",
            os="linux",
            arch="amd64",
            tls=trusted(str(ca)),
        )
        assert identity.device_id == "device-1"


async def test_the_proxy_of_the_environment_is_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    requests: list[str] = []
    ca, context = make_authority(tmp_path)

    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        first = (await reader.readuntil(b"\r\n\r\n")).decode().splitlines()[0]
        requests.append(first)
        port = first.split()[1].rpartition(":")[2]
        with contextlib.suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", int(port))
            writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
            await asyncio.gather(pump(reader, far_writer), pump(far_reader, writer))

    async with stand_in(tls=context, host="gateway.test") as gateway, raw_server(proxy) as port:
        monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{port}")
        monkeypatch.delenv("NO_PROXY", raising=False)
        monkeypatch.delenv("no_proxy", raising=False)
        # A name that only the proxy can resolve.
        client, events = connect(address_of(gateway, tls=True, host="gateway.test"), trusting_any_name(ca))
        await events.next(Connected)
        assert requests == [f"CONNECT gateway.test:{gateway.port} HTTP/1.1"]
        client.abort()
        await client.closed()


async def test_failed_connection_attempts_report_the_reason(unused_tcp_port: int) -> None:
    client, events = connect(parse_gateway(f"ws://127.0.0.1:{unused_tcp_port}"))
    failed = await events.next(DialFailed)
    assert isinstance(failed, DialFailed)
    assert "refused" in failed.reason or "Connect call failed" in failed.reason
    async with stand_in() as gateway:
        gateway.refuses = web.Response(status=503, headers={"Retry-After": "17"})
        client, events = connect(address_of(gateway))
        assert await events.next(DialFailed) == DialFailed(1, "the gateway is not ready", 17.0)
        gateway.refuses = web.Response(status=307, headers={"Location": f"ws://127.0.0.1:{gateway.port}/v1/connect"})
        client, events = connect(address_of(gateway))
        assert await events.next(DialFailed) == DialFailed(1, "the server answered with status 307", None)
        await client.closed()


async def test_a_server_without_the_subprotocol_is_rejected() -> None:
    async def plain(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for _ in socket:
            pass
        return socket

    app = web.Application()
    app.add_routes([web.get("/v1/connect", plain)])
    served = web.AppRunner(app, shutdown_timeout=0.1)
    await served.setup()
    await web.TCPSite(served, "127.0.0.1", 0).start()
    client, events = connect(parse_gateway(f"ws://127.0.0.1:{served.addresses[0][1]}"))
    failed = await events.next(DialFailed)
    assert isinstance(failed, DialFailed)
    assert "does not support" in failed.reason
    await client.closed()
    await served.cleanup()


async def test_a_connection_logs_no_frame_content_at_any_level(caplog: pytest.LogCaptureFixture) -> None:
    """Frames contain credentials, signatures and tokens."""
    caplog.set_level(logging.DEBUG)
    async with stand_in() as gateway:
        client, events = connect(address_of(gateway))
        client.send(HELLO)
        connection = await gateway.connected()
        await connection.send("op.request", {"url": "https://store.invalid/x?X-Signature=canary"})
        await connection.socket.send_str('{"v": 1, "type": "assign", "id": "x", "payload": {"jobToken": "canary"}}')
        await connection.socket.close(code=1000)
        await events.next(Dropped)
        await client.closed()
    assert "canary" not in caplog.text


@pytest.mark.parametrize("proxy", ["ftp://user:canary@127.0.0.1:1", "http://user:canary@127.0.0.1:1/x y"])
async def test_proxy_credentials_are_never_logged(
    proxy: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    monkeypatch.setenv("HTTPS_PROXY", proxy)
    monkeypatch.delenv("NO_PROXY", raising=False)
    client, events = connect(parse_gateway("wss://runner.invalid"))
    failed = await events.next(DialFailed)
    await client.closed()
    assert "canary" not in failed.reason + caplog.text


async def test_pairing_errors_give_the_reason_but_not_the_code(unused_tcp_port: int, tmp_path: Path) -> None:
    async def pairing_error(gateway: GatewayAddress, code: str) -> str:
        with pytest.raises(RunnerError) as caught:
            await pair(gateway, code, tmp_path, name="n", os="linux", arch="amd64", tls=trusted(None))
        assert code not in str(caught.value)
        return str(caught.value)

    async with stand_in() as gateway:
        gateway.codes["ABCD-EFGH-JKMN"] = "org-1"
        identity = await pair(
            address_of(gateway), "ABCD-EFGH-JKMN", tmp_path, name="n", os="linux", arch="amd64", tls=trusted(None)
        )
        assert (identity.device_id, identity.org_id, identity.gateway) == (
            "device-1",
            "org-1",
            address_of(gateway).shown,
        )
        assert gateway.devices["device-1"] == base64.urlsafe_b64decode(identity.public_key)
        assert "Ask for a new one" in await pairing_error(address_of(gateway), "ABCD-EFGH-JKMN")
        elsewhere = parse_gateway(f"ws://127.0.0.1:{gateway.port}/elsewhere")
        assert "pairing" in await pairing_error(elsewhere, "ABCD-EFGH-ZZZZ")
    unreachable = parse_gateway(f"ws://127.0.0.1:{unused_tcp_port}")
    assert "was not reached" in await pairing_error(unreachable, "ABCD-EFGH-YYYY")


def trusting_any_name(ca: Path) -> ssl.SSLContext:
    context = trusted(str(ca))
    context.check_hostname = False
    return context


async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(65_536):
        writer.write(data)
        await writer.drain()
    writer.close()


@contextlib.asynccontextmanager
async def raw_server(serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], object]) -> AsyncIterator[int]:
    server = await asyncio.start_server(serve, "127.0.0.1", 0)  # type: ignore[arg-type]
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()
        await server.wait_closed()
