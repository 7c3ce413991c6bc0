"""The OpenAPI document of the gateway's routes."""

import json
import re

import pytest

from rota.runners.gateway.openapi import document


def test_every_openapi_route_has_a_summary_and_responses() -> None:
    made = document()
    for path in made["paths"].values():
        for name, route in path.items():
            if name != "parameters":
                assert route["summary"] and route["responses"]


@pytest.mark.parametrize(
    ("path", "method", "statuses", "has_token", "has_body"),
    [
        ("/internal/v1/scaling", "get", [200, 400, 401, 503], True, False),
        ("/internal/v1/renewals", "post", [200, 400, 401, 413, 503], True, True),
        ("/v1/pair", "post", [201, 400, 403, 413, 429, 503], False, True),
    ],
)
def test_a_route_lists_the_errors_of_its_token_and_its_body(path, method, statuses, has_token, has_body):
    route = document()["paths"][path][method]
    assert list(map(int, route["responses"])) == statuses
    assert ("security" in route, "requestBody" in route) == (has_token, has_body)


def test_only_the_optional_fields_of_a_request_accept_null():
    fields = document()["components"]["schemas"]["CreateJob"]["properties"]
    assert "anyOf" not in fields["orgId"]
    assert fields["oneShot"] == {"anyOf": [{"type": "boolean"}, {"type": "null"}], "default": False}
    assert fields["idempotencyKey"]["anyOf"][0]["type"] == "string", "a field that accepts null is not wrapped again"


def test_every_reference_names_a_schema():
    made = document()
    assert set(re.findall(r"#/components/schemas/(\w+)", json.dumps(made))) == set(made["components"]["schemas"])
