"""Recognizes host names and addresses that are local to this machine, and reads the address of a proxy."""

import ipaddress
import os
from urllib.parse import quote, unquote_to_bytes, urlsplit


def is_loopback_host(host: str) -> bool:
    """Whether a host name or IP address, in lower case and without brackets, is this machine's loopback."""
    found = _address_of(host)
    return found.is_loopback if found is not None else host == "localhost" or host.endswith(".localhost")


def is_machine_local(host: str) -> bool:
    """Whether the host is loopback, unspecified or link-local, such as the metadata service of a cloud machine."""
    found = _address_of(host)
    return is_loopback_host(host) or (found is not None and (found.is_link_local or found.is_unspecified))


def _address_of(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        found = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return None
    return getattr(found, "ipv4_mapped", None) or found


def proxy_url(configured: str) -> str:
    """Returns the URL of an HTTP or HTTPS proxy as a user has written it, or raises `ValueError` without repeating it.

    Each character of its percent-encoded credentials stands for one byte, because aiohttp sends them as Latin-1.
    """
    address = configured if "://" in configured else f"http://{configured}"
    try:
        parts = urlsplit(address)
        valid = bool(parts.hostname) and parts.path in ("", "/") and not parts.query and not parts.fragment
        _ = parts.port
    except ValueError:
        valid = False
    if not valid:
        raise ValueError("its address is not like http://host:port, or its password is not percent-encoded")
    if parts.scheme not in ("http", "https"):
        raise ValueError("it is neither http nor https")
    account, _, server = parts.netloc.rpartition("@")
    if not account:
        return address
    user, _, password = unquote_to_bytes(os.fsencode(account)).decode("latin-1").partition(":")
    return f"{parts.scheme}://{quote(user, safe='')}:{quote(password, safe='')}@{server}"
