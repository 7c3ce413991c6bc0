"""Opens connections to webhook targets, within the address rule.

A name is resolved once, here, and the address that was checked is the one that is dialled. A proxy is asked for a
tunnel to that address too, so no second lookup can give another answer. With `webhook_proxy_resolves`, the proxy gets
the name instead, and the rule applies only to hosts that are written as an address.
"""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable
from itertools import zip_longest
from typing import Final

from rota.formats.hosts import proxy_url
from rota.io import timeouts
from rota.io.net.tunnel import ProxyError, ProxyForbids, connect_to_proxy, open_tunnel, proxy_headers
from rota.webhooks.addresses import AddressRule, Origin, is_literal

ADDRESS_TIMEOUT_S: Final = 2.0
"""How long an address has to accept a connection while another one remains to be tried."""

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Resolver = Callable[[str], Awaitable[list[str]]]
"""Returns the addresses of a host name, or raises `socket.gaierror`."""


class AddressRefused(Exception):
    """The address rule refuses every address of a target."""


async def system_resolver(host: str) -> list[str]:
    """Resolves a name as other programs on this machine do."""
    loop = asyncio.get_running_loop()
    return [str(found[4][0]) for found in await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)]


class Dialer:
    """Connects to targets.

    Args:
        rule: The addresses that may be dialled. It does not apply to the proxy's own.
        proxy: The URL of an HTTP or HTTPS proxy.
        proxy_resolves: Whether names are left to the proxy, if there is one.
        resolver: Resolves the names of targets.
    """

    def __init__(
        self,
        rule: AddressRule,
        *,
        proxy: str | None = None,
        proxy_resolves: bool = False,
        resolver: Resolver = system_resolver,
    ) -> None:
        self._rule = rule
        self._proxy = proxy and proxy_url(proxy)
        self._proxy_resolves = proxy_resolves and bool(proxy)
        self._resolver = resolver
        self._tls = ssl.create_default_context()
        self._tls.set_alpn_protocols(["http/1.1"])

    def forwards(self, origin: Origin) -> bool:
        """Returns whether requests go to the proxy without a tunnel, which most proxies allow only for port 443.

        A checked address cannot be sent that way, because a proxy replaces the Host header with the URL's host.
        """
        return self._proxy_resolves and not origin.tls

    def route(self, origin: Origin, path: str) -> tuple[str, dict[str, str]]:
        """Returns the request target for a connection from `connect`, and the headers that the proxy needs."""
        if self._proxy and self.forwards(origin):
            return f"http://{origin.authority}{path}", proxy_headers(self._proxy)
        return path, {}

    async def connect(self, origin: Origin) -> Streams:
        """Returns a new connection, or raises `AddressRefused` or an `OSError`."""
        by_name = self._proxy_resolves and not is_literal(origin.host)
        hosts = [origin.host] if by_name else await self.allowed(origin.host)
        if self._proxy and self.forwards(origin):
            return await connect_to_proxy(self._proxy, tls=self._tls)
        reader, writer = await self._first_reachable(hosts, origin.port)
        if origin.tls:
            try:
                await writer.start_tls(self._tls, server_hostname=origin.host.rstrip("."))
            except BaseException:
                writer.transport.abort()
                raise
        return reader, writer

    async def allowed(self, host: str) -> list[str]:
        """Returns a host's allowed addresses. The two families alternate, because one of them may have no route."""
        found = [host] if is_literal(host) else await self._resolver(host)
        allowed = [address for address in dict.fromkeys(found) if self._rule.refusal(address) is None]
        if not allowed:
            raise AddressRefused(self._rule.refusal(found[0]))
        preferred = [address for address in allowed if (":" in address) == (":" in allowed[0])]
        others = [address for address in allowed if address not in preferred]
        return [address for pair in zip_longest(preferred, others) for address in pair if address]

    async def _first_reachable(self, addresses: list[str], port: int) -> Streams:
        for address in addresses[:-1]:
            try:
                async with timeouts.timeout(ADDRESS_TIMEOUT_S):
                    return await self._dial(address, port)
            except OSError:
                continue
        return await self._dial(addresses[-1], port)

    async def _dial(self, address: str, port: int) -> Streams:
        if self._proxy is None:
            return await asyncio.open_connection(address, port)
        try:
            return await open_tunnel(self._proxy, address, port, tls=self._tls)
        except ProxyForbids as error:
            if self._proxy_resolves:
                raise
            raise ProxyError(
                f"{error}. If it allows only host names, or no tunnels for http, see webhook_proxy_resolves"
            ) from None
