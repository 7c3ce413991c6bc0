"""Tells loopback and private addresses from public ones."""

import ipaddress


def is_here(host: str) -> bool:
    """Whether a name or an IP address means this machine.

    Args:
        host: without brackets, in lower case.
    """
    found = _address_of(host)
    return found.is_loopback if found is not None else host == "localhost" or host.endswith(".localhost")


def is_near(host: str) -> bool:
    """Whether it means this machine or what only this machine can reach, such as the metadata of a cloud's machine."""
    found = _address_of(host)
    return is_here(host) or (found is not None and (found.is_link_local or found.is_unspecified))


def _address_of(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        found = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return None
    return getattr(found, "ipv4_mapped", None) or found
