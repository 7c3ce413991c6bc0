"""The OpenAPI document of the gateway's routes."""

from rota.runners.gateway.openapi import document


def test_every_openapi_route_has_a_summary_and_responses() -> None:
    made = document()
    for path in made["paths"].values():
        for name, route in path.items():
            if name != "parameters":
                assert route["summary"] and route["responses"]
