"""Parses a gateway's address, and computes the backoff between connection attempts.

A runner requires TLS for every gateway that is not on its own machine, because its credentials and the URLs that it
receives would otherwise be exposed in transit. The host name is part of the hello's signature, so a hello cannot be
replayed to another gateway. See docs/protocol/runners.md.
"""

import re
from random import Random
from typing import Final
from urllib.parse import urlsplit

from rota.errors import SettingsError
from rota.formats.hosts import is_loopback_host
from rota.runners.gateway_address import DEFAULT_PORTS, GatewayAddress

REDIAL_FIRST_S: Final = 1.0
REDIAL_CAP_S: Final = 30.0
LEASE_SHARE: Final = 0.4
"""A reconnect waits at most this share of the remaining lease, so that several attempts fit before it expires."""
_SCHEMES: Final = {"wss": True, "https": True, "ws": False, "http": False}


def parse_gateway(text: str, *, plain_allowed: bool = False) -> GatewayAddress:
    """Parses `wss://host`, `https://host:port/prefix` or a bare `host`, which implies TLS.

    Args:
        text: The address.
        plain_allowed: Whether `ws://` and `http://` are allowed for other machines. For development only.

    Raises:
        SettingsError: The address is invalid.
    """
    stripped = text.strip()
    scheme, _, _ = stripped.rpartition("://")
    try:
        parts = urlsplit(stripped if scheme else f"wss://{stripped}")
        port = parts.port
    except ValueError as error:
        raise _invalid(text, str(error)) from None
    tls = _SCHEMES.get(parts.scheme.lower())
    if tls is None:
        raise _invalid(text, f"the scheme {parts.scheme} is not wss or https")
    # A trailing dot names the same host, and the gateway also omits it when it checks the signature.
    host = (parts.hostname or "").rstrip(".")
    if not host or re.search(r"[\s/|]", host):
        raise _invalid(text, "it has no host")
    if parts.username is not None or parts.query or parts.fragment:
        raise _invalid(text, "it must not contain credentials, a query or a fragment")
    if port == 0:
        raise _invalid(text, "its port is 0")
    if not tls and not plain_allowed and not is_loopback_host(host):
        raise _invalid(text, "TLS is required unless the gateway is on this machine")
    path = parts.path.rstrip("/").removesuffix("/v1/connect")
    return GatewayAddress(host, port or DEFAULT_PORTS[tls], tls, path)


def redial_wait_s(
    random: Random, failures: int, *, retry_after_s: float = 0.0, lease_left_s: float | None = None
) -> float:
    """Returns the delay before the next connection attempt: exponential backoff with full jitter.

    Args:
        random: The source of jitter, which keeps runners from reconnecting all at once.
        failures: The number of failed attempts since the last welcome.
        retry_after_s: The minimum delay that the gateway requested. It is ignored only to save a lease.
        lease_left_s: The seconds until the first lease of a running job expires, or `None` if no job is running.
    """
    wait_s = random.random() * min(REDIAL_CAP_S, REDIAL_FIRST_S * 2.0 ** min(failures, 20))
    wait_s = max(wait_s, retry_after_s * (1.0 + 0.5 * random.random()))
    if lease_left_s is None or lease_left_s <= 0:
        return wait_s
    return min(wait_s, max(REDIAL_FIRST_S, lease_left_s * LEASE_SHARE) * (0.5 + 0.5 * random.random()))


def _invalid(text: str, reason: str) -> SettingsError:
    # Credentials in the address may be secret.
    redacted = re.sub(r"//[^/@]*@", "//…@", text.partition("?")[0])
    return SettingsError(
        f"Invalid gateway address {redacted!r}: {reason}. Use wss://host, such as wss://runner.example."
    )
