"""The address rule, as a pure function. Nothing here opens a socket."""

import pytest

from rota import settings
from rota.errors import SettingsError
from rota.webhooks.addresses import AddressRule

ADDRESSES = {
    None: "1.1.1.1 100.63.255.255 100.128.0.0 172.32.0.1 223.255.255.255 2606:4700::1 ::ffff:1.1.1.1 64:ff9b::101:101",
    "loopback": "127.0.0.1 127.255.0.9 ::1 ::ffff:127.0.0.1 64:ff9b::7f00:1",
    "private": "10.0.0.1 100.64.0.1 172.31.255.255 192.168.0.1 fd12::1 ::ffff:a00:1",
    "link-local": "169.254.7.7 fe80::1 fe80::1%eth0",
    "multicast": "224.0.0.1 ff02::1",
    "reserved": "0.0.0.0 :: 255.255.255.255 198.18.0.1 2002:7f00:1:: 2001::1 ::7f00:1 64:ff9b:1::1 fec0::1",
    "non-standard": "127.1 2130706433 0177.0.0.1 0x7f.0.0.1 1.1.1.1.",
}


@pytest.mark.parametrize("refusal", ADDRESSES)
def test_only_public_addresses_are_allowed_by_default(refusal):
    addresses = ADDRESSES[refusal].split()
    assert {address: AddressRule().refusal(address) for address in addresses} == dict.fromkeys(addresses, refusal)


def test_allowing_private_addresses_allows_no_other_type():
    allowed = {name for name, some in ADDRESSES.items() for one in some.split() if not AddressRule(True).refusal(one)}
    assert allowed == {None, "loopback", "private"}


def rule_of(value):
    return AddressRule.of(settings.load(environ={"ROTA_WEBHOOK_ALLOW_PRIVATE": value}).webhook_allow_private)


def test_the_setting_is_a_switch_or_a_list_of_networks():
    assert (rule_of(" TRUE "), rule_of("0")) == (AddressRule(private=True), AddressRule())
    rule = rule_of("10.1.2.3/16, FE80::/64")
    assert [rule.refusal(one) for one in ("10.1.0.1", "::ffff:10.1.0.1", "fe80::1", "10.2.0.1", "127.0.0.1")] == [
        None,
        None,
        None,
        "private",
        "loopback",
    ]
    with pytest.raises(SettingsError, match="use true, false, or networks"):
        rule_of("localhost")
