"""Recognizes host names and addresses that are local to this machine."""

import ipaddress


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
