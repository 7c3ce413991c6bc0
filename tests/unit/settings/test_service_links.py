"""Telling the variables that container platforms inject from settings."""

import pytest

from rota.settings.service_links import is_service_link


@pytest.mark.parametrize(
    ("variable", "value", "injected"),
    [
        ("ROTA_GATEWAY_PORT", "tcp://192.0.2.1:80", True),
        ("ROTA_GATEWAY_PORT", "SCTP://192.0.2.1:80", True),
        ("ROTA_GATEWAY_PORT", "80", False),
        ("ROTA_GATEWAY_PORT", "http://192.0.2.1:80", False),
        ("ROTA_GATEWAY_URL", "tcp://192.0.2.1:80", False),
        ("ROTA_RUNNER_NAME", "/web/rota-runner", True),
        ("ROTA_RUNNER_NAME", "/office/mac", False),
        ("ROTA_RUNNER_NAME", "rota-runner", False),
    ],
)
def test_the_value_decides_for_a_port_or_a_name(variable, value, injected):
    assert is_service_link(variable, {variable: value}, could_be_setting=True) is injected


@pytest.mark.parametrize(
    "suffix", ["SERVICE_HOST", "SERVICE_PORT_WEB", "PORT_80_TCP_START", "PORT_53_UDP_PORT_END", "ENV_A"]
)
def test_a_name_that_could_be_a_setting_is_injected_only_beside_the_port_of_its_service(suffix):
    variable = f"ROTA_LIMIT_{suffix}"
    assert is_service_link(variable, {variable: "1"}, could_be_setting=False)
    assert is_service_link(variable, {variable: "1", "ROTA_LIMIT_PORT": "tcp://192.0.2.1:80"}, could_be_setting=True)
    for others in ({}, {"ROTA_LIMIT_PORT": "2"}, {"ROTA_PORT": "tcp://192.0.2.1:80"}):
        assert not is_service_link(variable, {variable: "1", **others}, could_be_setting=True)


@pytest.mark.parametrize("variable", ["ROTA_SERVICE_HOSTS", "ROTA_PORT_TCP", "ROTA_ENV", "ROTA_METRIC_PORT"])
def test_a_misspelt_setting_is_not_excused(variable):
    assert not is_service_link(variable, {variable: "1"}, could_be_setting=False)
