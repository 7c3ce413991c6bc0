"""A server that asks for the password in clear gets it only if the connection string allows that."""

import asyncio
import contextlib
import struct

import pytest

from rota.errors import RotaError
from rota.io.postgres.database import Target, connect
from tests.integration.certificates import make_authority

SSL_REQUEST = struct.pack("!i", 80877103)
ASK_IN_CLEAR = b"R" + struct.pack("!ii", 8, 3)


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))


async def is_password_sent(folder, query, *, transport):
    _, context = make_authority(folder)
    received = []

    async def read_packet(reader):
        (length,) = struct.unpack("!i", await reader.readexactly(4))
        return await reader.readexactly(length - 4)

    async def serve(reader, writer):
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            if await read_packet(reader) == SSL_REQUEST:
                writer.write(b"S" if transport == "tls" else b"N")
                if transport == "tls":
                    await writer.start_tls(context)
                await read_packet(reader)
            writer.write(ASK_IN_CLEAR)
            received.append(await reader.read(100))

    if transport == "socket":
        server = await asyncio.start_unix_server(serve, folder / ".s.PGSQL.5432")
        url = f"postgresql://app:hunter2@/shop?host={folder}&{query}"
    else:
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        url = f"postgresql://app:hunter2@127.0.0.1:{server.sockets[0].getsockname()[1]}/shop?{query}"
    async with server:
        with pytest.raises(RotaError):
            await connect(Target(url))
    return b"hunter2" in b"".join(received)


@pytest.mark.parametrize("transport", ["tls", "tcp", "socket"])
async def test_an_unverified_server_gets_no_protected_password(fast_place, transport):
    folder = fast_place / f"false-{transport}"
    folder.mkdir()
    for query in "channel_binding=require", "sslmode=require&channel_binding=require", "require_auth=scram-sha-256":
        assert not await is_password_sent(folder, query, transport=transport), query
    assert await is_password_sent(folder, "channel_binding=prefer", transport=transport)
