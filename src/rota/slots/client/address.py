"""Parses the address of an exec server, or of a load balancer in front of several. This module is pure.

The client only ever connects to this address, never directly to an instance behind it. A trailing `/job/SERVICE`
restricts the address to that service, as in the legacy protocol.
"""

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from rota.errors import SettingsError

PORT: Final = 8750
"""The default port of an exec server."""
_SCHEMES: Final = {"ws": False, "http": False, "wss": True, "https": True}
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True)
class Address:
    """One entry of the `exec_addresses` setting.

    Attributes:
        host: A host name or IP address, without brackets.
        port: The port, from 1 to 65,535.
        tls: Whether to connect with TLS.
        path: The prefix of all routes: empty, or `/prefix`.
        service: The only service to request here; `None` for all that the server offers.
    """

    host: str
    port: int = PORT
    tls: bool = False
    path: str = ""
    service: str | None = None

    @property
    def shown(self) -> str:
        """The address for logs and messages. It contains no secret."""
        return f"{'https' if self.tls else 'http'}://{self._netloc}{self.path}"

    @property
    def broker_url(self) -> str:
        """The URL of the broker's WebSocket."""
        return f"{'wss' if self.tls else 'ws'}://{self._netloc}{self.path}/broker"

    def route(self, path: str) -> str:
        """Returns the URL of another route of the exec server, such as `/healthz`."""
        return self.shown + path

    @property
    def _netloc(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str) -> Address:
    """Parses `host`, `host:port`, `http(s)://host:port/prefix` or `ws(s)://…`, with an optional `/job/SERVICE`.

    Raises:
        SettingsError: The address is invalid.
    """
    stripped = text.strip()
    scheme, _, _ = stripped.rpartition("://")
    try:
        parts = urlsplit(stripped if scheme else f"//{stripped}")
        port = parts.port
    except ValueError as error:
        raise _invalid(text, str(error)) from None
    if scheme and scheme.lower() not in _SCHEMES:
        raise _invalid(text, f"{scheme} is not http, https, ws or wss")
    if not parts.hostname or re.search(r"[\s/]", parts.hostname):
        raise _invalid(text, "it has no host")
    if parts.username is not None or parts.query or parts.fragment:
        raise _invalid(text, "it must not have credentials, a query or a fragment; set the token in exec_token")
    path, service = parts.path.rstrip("/"), None
    if match := re.fullmatch(r"(.*)/job/([^/]+)", path):
        path, service = match[1], match[2]
    if port is None:
        port = _DEFAULT_PORTS.get(scheme.lower(), PORT)
    if port == 0:
        raise _invalid(text, "its port is 0")
    return Address(parts.hostname, port, _SCHEMES.get(scheme.lower(), False), path, service)


def parse_addresses(text: str) -> tuple[Address, ...]:
    """Parses a list of addresses separated by commas or spaces, and drops duplicates.

    Raises:
        SettingsError: An address is invalid.
    """
    return tuple(dict.fromkeys(parse_address(part) for part in re.split(r"[,\s]+", text.strip()) if part))


def _invalid(text: str, why: str) -> SettingsError:
    return SettingsError(
        f"Invalid exec server address {text!r}: {why}. Use host:port or http://host:port, such as exec-1:{PORT}."
    )
