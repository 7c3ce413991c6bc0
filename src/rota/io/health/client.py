"""Sends one probe to a service. It uses no proxy and follows no redirect."""

import http.client
import re
import ssl
import threading
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, urlsplit

from rota.errors import SettingsError
from rota.formats.hosts import is_loopback_host
from rota.io.net.roots import missing_roots_hint

BODY_BYTES_MAX: Final = 300
"""A service answers with one short line. Any other server's page is cut."""
WILDCARD_HOSTS: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - compared with, not bound


@dataclass(frozen=True, slots=True)
class Address:
    """Where a service answers probes. `prefix` is the path in front of the routes, as a console may have."""

    host: str
    port: int
    tls: bool = False
    prefix: str = ""

    def url(self, path: str) -> str:
        """Returns the URL of a route."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{'https' if self.tls else 'http'}://{host}:{self.port}{self.prefix}{path}"


def local_address(host: str, port: int) -> Address:
    """Returns the address at which this machine reaches its own service that listens on `host`."""
    return Address("127.0.0.1" if host in WILDCARD_HOSTS else host, port)


def parse_address(text: str) -> Address:
    """Parses a URL or `host:port`. A route at the end of the URL is left out.

    Raises:
        SettingsError: It is invalid. The message does not repeat it, because it may contain a password.
    """
    try:
        parts = urlsplit(text.strip() if "://" in text else f"http://{text.strip()}")
        host, port, tls = parts.hostname, parts.port, parts.scheme == "https"
        if host and (port or "://" in text) and parts.scheme in ("http", "https") and "@" not in parts.netloc:
            prefix = quote(re.sub(r"/(healthz|readyz)$", "", parts.path.rstrip("/")), safe="/%")
            if port is None:
                port = 443 if tls else 80
            return Address(local_address(host, 0).host, port, tls, prefix)
    except ValueError:
        pass
    raise SettingsError("Invalid URL: use http://host:port or https://host:port, without a user or a password.")


def probe(address: Address, path: str, *, timeout_s: float) -> tuple[bool, str]:
    """Requests a route, and returns whether the status was 200, and the answer or the reason why there was none."""
    outcome: Future[tuple[bool, str]] = Future()
    # A socket's timeout applies to each read, and not at all to the name lookup.
    threading.Thread(target=lambda: outcome.set_result(_request(address, path)), daemon=True).start()
    try:
        return outcome.result(timeout_s)
    except TimeoutError:
        return False, f"no answer from {address.url(path)} within {timeout_s:g} s"


def _request(address: Address, path: str) -> tuple[bool, str]:
    try:
        connection = _connection(address)
        try:
            connection.request("GET", address.prefix + path)
            response = connection.getresponse()
            line = response.read(BODY_BYTES_MAX).decode(errors="replace").strip().partition("\n")[0]
        finally:
            connection.close()
    except (OSError, ValueError, http.client.HTTPException) as error:
        reason = getattr(error, "strerror", None) or str(error).strip() or type(error).__name__
        if not address.tls and isinstance(error, http.client.BadStatusLine | ConnectionResetError):
            reason = "the connection ended without an HTTP response. If the service uses TLS, use https://"
        return False, f"no answer from {address.url(path)}: {reason}{missing_roots_hint(error)}"
    if response.status in (200, 503) and line:
        return response.status == 200, line
    return response.status == 200, f"{address.url(path)} answers with status {response.status}"


def _connection(address: Address) -> http.client.HTTPConnection:
    if not address.tls:
        return http.client.HTTPConnection(address.host, address.port)
    if not is_loopback_host(address.host):
        return http.client.HTTPSConnection(address.host, address.port)
    # A service's certificate has its public name. The probe sends nothing secret, and does not leave this machine.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return http.client.HTTPSConnection(address.host, address.port, context=context)
