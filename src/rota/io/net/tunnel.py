"""Opens a tunnel through an HTTP or HTTPS proxy, for a WebSocket or a webhook.

The proxy support of `websockets` cannot send every password, and logs an `AttributeError` if TLS fails in the tunnel.
The library also accepts a socket. TLS to a proxy is not one, so the tunnel is relayed to a socket pair.
"""

import asyncio
import base64
import contextlib
import re
import socket
import ssl
from collections.abc import AsyncIterator
from typing import Final
from urllib.parse import unquote, urlsplit

CHUNK_BYTES: Final = 64 * 1024


class ProxyError(OSError):
    """A proxy did not open a tunnel. The cause is the error of the connection, if there was one."""


class ProxyForbids(ProxyError):
    """A proxy's rules do not allow a tunnel."""


@contextlib.asynccontextmanager
async def tunnel(proxy: str, host: str, port: int, *, tls: ssl.SSLContext) -> AsyncIterator[socket.socket]:
    """Provides a socket that leads to a host until the block ends. The caller must close it.

    Args:
        proxy: The result of `rota.formats.hosts.proxy_url`.
        host: The host, which the proxy resolves.
        port: Its port.
        tls: Verifies an HTTPS proxy.

    Raises:
        ProxyError: The proxy cannot be reached, or has refused the request.
    """
    reader, writer = await open_tunnel(proxy, host, port, tls=tls)
    with contextlib.ExitStack() as stack:
        stack.callback(writer.transport.abort)
        outer, inner = socket.socketpair()
        try:
            inner_reader, inner_writer = await asyncio.open_connection(sock=inner)
        except BaseException:
            outer.close()
            raise
        stack.callback(inner_writer.transport.abort)
        stack.callback(asyncio.create_task(_relay(reader, inner_writer)).cancel)
        stack.callback(asyncio.create_task(_relay(inner_reader, writer)).cancel)
        yield outer


async def open_tunnel(
    proxy: str, host: str, port: int, *, tls: ssl.SSLContext
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Returns streams that lead to a host. The arguments and errors are those of `tunnel`."""
    reader, writer = await connect_to_proxy(proxy, tls=tls)
    try:
        writer.write(_request(proxy, host, port))
        await _read_response(reader)
    except BaseException:
        writer.transport.abort()
        raise
    return reader, writer


async def connect_to_proxy(proxy: str, *, tls: ssl.SSLContext) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Returns streams that lead to the proxy itself, or raises `ProxyError`."""
    parts = urlsplit(proxy)
    secure = parts.scheme == "https"
    try:
        return await asyncio.open_connection(
            parts.hostname, parts.port or (443 if secure else 80), ssl=tls if secure else None
        )
    except OSError as error:
        raise ProxyError from error


def proxy_headers(proxy: str) -> dict[str, str]:
    """Returns the header with the user name and password of a proxy's URL, if it has them."""
    if not (account := urlsplit(proxy).netloc.rpartition("@")[0]):
        return {}
    return {"Proxy-Authorization": f"Basic {base64.b64encode(unquote(account).encode('latin-1')).decode()}"}


def _request(proxy: str, host: str, port: int) -> bytes:
    target = f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode()}:{port}"
    head = f"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n"
    head += "".join(f"{name}: {value}\r\n" for name, value in proxy_headers(proxy).items())
    return f"{head}\r\n".encode()


async def _read_response(reader: asyncio.StreamReader) -> None:
    try:
        status = re.match(rb"HTTP/1\.\d (\d{3})\s", await reader.readline())
        while status and (await reader.readline()).strip():
            pass
    except (OSError, ValueError) as error:
        raise ProxyError from error
    if status is None:
        raise ProxyError("it sent no HTTP response")
    if not status[1].startswith(b"2"):
        error_class = ProxyForbids if status[1] == b"403" else ProxyError
        raise error_class(f"it answered with status {status[1].decode()}")


async def _relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while (data := await reader.read(CHUNK_BYTES)) and not writer.is_closing():
            writer.write(data)
            await writer.drain()
    writer.close()
