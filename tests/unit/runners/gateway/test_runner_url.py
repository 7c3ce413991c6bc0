"""The URL at which runners reach a gateway."""

import pytest

from rota.runners.gateway.runner_url import runner_url
from rota.settings import Settings

TLS = {"gateway_cert": "server.pem", "gateway_cert_key": "server.key"}
PUBLIC = {"gateway_names": "runner.example.com,other.example.com"}


@pytest.mark.parametrize(
    ("settings", "port", "url"),
    [
        ({}, 8760, "ws://127.0.0.1:8760"),
        ({"gateway_host": "::1"}, 8760, "ws://[::1]:8760"),
        ({"gateway_names": "localhost"}, 9000, "ws://localhost:9000"),
        (PUBLIC | TLS, 8760, "wss://runner.example.com:8760"),
        (PUBLIC | TLS, 443, "wss://runner.example.com"),
        (PUBLIC, 8760, None),
        (PUBLIC | TLS | {"runner_gateway": "wss://example.com:8443/rota"}, 8760, "wss://example.com:8443/rota"),
    ],
)
def test_a_gateway_knows_its_url_unless_it_is_behind_a_proxy(settings, port, url):
    assert runner_url(Settings(**settings), port=port) == url
