"""The URLs of a gateway."""

import pytest

from rota.runners.gateway_address import GatewayAddress


@pytest.mark.parametrize(
    ("address", "shown", "pair_url"),
    [
        (GatewayAddress("example.com", 443, True), "wss://example.com", "https://example.com/v1/pair"),
        (GatewayAddress("::1", 443, False, "/rota"), "ws://[::1]:443/rota", "http://[::1]:443/rota/v1/pair"),
    ],
)
def test_only_the_default_port_of_the_scheme_is_left_out(address, shown, pair_url):
    assert (address.shown, address.pair_url) == (shown, pair_url)
