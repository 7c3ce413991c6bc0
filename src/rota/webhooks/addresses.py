"""The rule that keeps webhooks away from the sender's own network (protection against server-side request forgery).

The table follows IANA's registries of special-purpose addresses. The properties of `ipaddress` are not used, because
they differ between Python versions and call multicast and NAT64 addresses global.
"""

import re
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final, NamedTuple
from urllib.parse import quote

lazy from yarl import URL

_SPECIAL: Final = tuple(
    (ip_network(network), name)
    for name, networks in (
        # The metadata services of clouds that do not use a link-local address. They lie within private networks.
        ("reserved", "100.100.100.200/32 168.63.129.16/32 fd00:ec2::/32 fd20:ce::254/128"),
        ("loopback", "127.0.0.0/8 ::1/128"),
        ("private", "10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.168.0.0/16 fc00::/7"),
        ("link-local", "169.254.0.0/16 fe80::/10"),
        ("multicast", "224.0.0.0/4 ff00::/8"),
        ("reserved", "0.0.0.0/8 192.0.0.0/24 192.0.2.0/24 192.88.99.0/24 198.18.0.0/15 198.51.100.0/24"),
        ("reserved", "203.0.113.0/24 240.0.0.0/4 2001::/23 2001:db8::/32 2002::/16 3fff::/20"),
        # All of IPv6 outside the global unicast range, 2000::/3.
        ("reserved", "::/3 4000::/2 8000::/1"),
    )
    for network in networks.split()
)
"""The networks that are refused. The first match names an address."""
_CARRY_IPV4: Final = (IPv6Network("::ffff:0:0/96"), IPv6Network("64:ff9b::/96"))
"""IPv4-mapped and NAT64 addresses, which reach the IPv4 address in their last 32 bits."""


@dataclass(frozen=True, slots=True)
class AddressRule:
    """Decides which IP addresses a webhook may be sent to.

    Attributes:
        private: Whether loopback and private addresses are allowed.
        networks: Networks that are allowed whatever their type.
    """

    private: bool = False
    networks: tuple[IPv4Network | IPv6Network, ...] = ()

    @classmethod
    def of(cls, setting: bool | str) -> AddressRule:
        """Returns the rule for a value of the setting `webhook_allow_private`."""
        if isinstance(setting, bool):
            return cls(private=setting)
        return cls(networks=tuple(ip_network(network.strip(), strict=False) for network in setting.split(",")))

    def refusal(self, address: str) -> str | None:
        """Returns the type of a refused address, such as `private`, or None if the address is allowed.

        Spellings that only the C library accepts, such as `127.1` or `2130706433`, are refused as `non-standard`.
        """
        try:
            parsed = ip_address(address)
        except ValueError:
            return "non-standard"
        if isinstance(parsed, IPv6Address) and any(parsed in network for network in _CARRY_IPV4):
            parsed = IPv4Address(parsed.packed[-4:])
        if any(parsed in network for network in self.networks):
            return None
        name = next((name for network, name in _SPECIAL if parsed in network), None)
        return None if self.private and name in ("loopback", "private") else name


def is_literal(host: str) -> bool:
    """Returns whether a URL's host is written as an IP address, so that an HTTP client dials it without a resolver."""
    return ":" in host or host.replace(".", "").isdigit()


class Origin(NamedTuple):
    """Where a target's requests go. `authority` is the value of their Host header."""

    tls: bool
    host: str
    port: int
    authority: str


def split_url(url: str) -> tuple[Origin, str]:
    """Returns a URL's origin, and its path with the query, or raises `ValueError`.

    The path stays as it was given, except for the characters that a request cannot hold.
    """
    parts = re.match(r"(?is)(https?://[^/?#]*)([^#]*)", url)
    try:
        parsed = URL(parts[1] if parts else "")
    except IndexError:
        parsed = URL()
    if not parts or not parsed.raw_host or not parsed.port:
        raise ValueError("its host or port is missing or malformed")
    origin = Origin(parsed.scheme == "https", parsed.raw_host, parsed.port, parsed.host_port_subcomponent or "")
    path = quote(parts[2], safe="%/:@!$&'()*+,;=?[]")
    return origin, path if path.startswith("/") else f"/{path}"
