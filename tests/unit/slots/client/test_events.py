"""Which services a client may request from an exec server, according to its announcement."""

import pytest

from rota.slots.client.events import Announced

SERVICES = ("cut", "mix", "print")
DECLARED = frozenset({"cut", "mix"})


@pytest.mark.parametrize(
    ("addresses", "services", "expected"),
    [
        pytest.param({0: None}, DECLARED, ["cut", "mix"], id="what the server declares"),
        pytest.param({0: None}, frozenset(), [], id="a server without services"),
        pytest.param({0: None}, None, ["cut", "mix", "print"], id="a legacy server"),
        pytest.param({0: "mix"}, DECLARED, ["mix"], id="an address for one service"),
        pytest.param({0: "print"}, DECLARED, [], id="an address for an undeclared service"),
        pytest.param({0: "mix", 1: None}, DECLARED, ["cut", "mix"], id="a second address for all"),
        pytest.param({0: "mix", 1: "print"}, None, ["mix", "print"], id="two addresses of a legacy server"),
        pytest.param({}, DECLARED, [], id="no address"),
    ],
)
def test_a_service_needs_both_an_address_and_the_servers_declaration(addresses, services, expected):
    server = Announced(1, addresses, services)
    assert list(filter(server.offers, SERVICES)) == expected
    assert list(filter(server.can_start, SERVICES)) == expected


def test_a_draining_server_offers_nothing_although_it_has_the_programs():
    server = Announced(1, {0: None}, DECLARED, draining=True)
    assert list(filter(server.offers, SERVICES)) == []
    assert list(filter(server.can_start, SERVICES)) == ["cut", "mix"]


def test_a_service_whose_program_is_missing_is_offered_but_cannot_start():
    server = Announced(1, {0: None}, DECLARED, missing=frozenset({"cut"}))
    assert list(filter(server.offers, SERVICES)) == ["cut", "mix"]
    assert list(filter(server.can_start, SERVICES)) == ["mix"]
