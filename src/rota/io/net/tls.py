"""TLS trust and proxy settings for outgoing connections: those of runners, and those to a gateway's internal API.

A runner trusts the system's certificates plus one optional file, as a corporate proxy requires. Proxies come from the
system settings and from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, as the standard library reads them. All of a
runner's outgoing connections use this module, so that they all take the same route.
"""

import ssl
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

from rota.errors import SettingsError
from rota.hosts import is_loopback_host
from rota.io.net.pem import ca_file


def trusted(ca: str | None) -> ssl.SSLContext:
    """Returns the TLS context for a runner's connections to gateways and object stores. It always verifies names.

    Args:
        ca: A file of PEM certificates to trust in addition to the system's.

    Raises:
        SettingsError: The file cannot be used.
    """
    context = ssl.create_default_context()
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    if ca is not None:
        with ca_file(ca, setting="runner_ca") as name:
            context.load_verify_locations(cafile=name)
    return context


def trusted_gateways(ca: str | None) -> ssl.SSLContext | None:
    """Returns the TLS context with which engines, operators and other replicas call a gateway's internal API.

    Args:
        ca: The `gateway_ca` setting: a file of PEM certificates to trust instead of the system's.

    Returns:
        The context, or `None` to use the system's certificates.

    Raises:
        SettingsError: The file cannot be used.
    """
    if ca is None:
        return None
    with ca_file(ca, setting="gateway_ca") as name:
        return ssl.create_default_context(cafile=name)


def proxy_to(host: str, port: int, *, tls: bool) -> str | None:
    """Returns the URL of the proxy for a host, or `None` for a direct connection. Loopback is always direct.

    The URL may contain percent-encoded credentials, so treat it as a secret.

    Raises:
        SettingsError: The configured proxy is invalid. The message does not include the credentials.
    """
    if is_loopback_host(host) or proxy_bypass(f"{host}:{port}"):
        return None
    configured = getproxies().get("https" if tls else "http", "").strip()
    if not configured:
        return None
    address = configured if "://" in configured else f"http://{configured}"
    try:
        parts = urlsplit(address)
        valid = bool(parts.hostname) and parts.path in ("", "/") and not parts.query and not parts.fragment
        _ = parts.port
    except ValueError:
        valid = False
    if not valid:
        raise _proxy_error("its address is not like http://host:port")
    if parts.scheme not in ("http", "https"):
        raise _proxy_error("it is neither http nor https")
    return address


def with_plain_account(proxy: str) -> str:
    """Returns the proxy URL with its credentials percent-decoded, for a library that sends them verbatim.

    Raises:
        SettingsError: The decoded credentials cannot be represented in a URL.
    """
    parts = urlsplit(proxy)
    if parts.username is None:
        return proxy
    account = unquote(parts.username), unquote(parts.password or "")
    decoded = f"{parts.scheme}://{':'.join(account)}@{parts.netloc.rpartition('@')[2]}"
    try:
        reparsed = urlsplit(decoded)
        same = (reparsed.username, reparsed.password, reparsed.hostname) == (*account, parts.hostname)
    except ValueError:
        same = False
    if not same or not decoded.isascii():
        raise _proxy_error("its account has characters that cannot be sent, such as / ? # [ or a colon in the name")
    return decoded


def _proxy_error(reason: str) -> SettingsError:
    return SettingsError(f"The proxy that HTTPS_PROXY or the system names cannot be used: {reason}.")
