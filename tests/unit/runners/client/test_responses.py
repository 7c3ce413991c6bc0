"""Parsing a gateway's responses, and the exception for each error."""

import json

import pytest

import rota
from rota.runners.client.responses import error_for_response


@pytest.mark.parametrize(
    "body",
    [
        {"code": "internal_api_disabled"},
        {"error": "internal_api_disabled"},
        {"error": {"code": "internal_api_disabled"}},
        {"error": "There is no token.", "code": "internal_api_disabled"},
    ],
)
def test_a_disabled_api_is_recognised_in_each_layout(body):
    """The protocol does not define the body of an error."""
    assert isinstance(error_for_response(503, json.dumps(body).encode()), rota.GatewayAbsent)
