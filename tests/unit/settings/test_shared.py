"""The settings that a worker reports, so that `rota doctor` can compare them."""

import re

import pytest

from rota.settings import Settings
from rota.settings.shared import shared_values


def test_defaults_and_the_settings_of_one_server_are_left_out():
    assert shared_values(Settings(lease_s=300, dsn="host=db", console_port=1, role_concurrency={"mail": 2})) == {}


@pytest.mark.parametrize(("value", "text"), [(100.0, "100"), (100, "100"), (100.05, "100.05")])
def test_equal_numbers_have_the_same_text(value, text):
    assert shared_values(Settings(lease_s=value)) == {"lease_s": text}


def test_each_entry_of_a_table_is_a_setting_and_a_limit_has_the_name_of_its_variable():
    settings = Settings(
        limits={"send-mail": 0}, fleet_limits={"ROTA_FLEET_LIMIT_SCAN": 3, "scan": 9}, roles={"api": ["a", "b"]}
    )
    assert shared_values(settings) == {"ROTA_LIMIT_SEND_MAIL": "0", "ROTA_FLEET_LIMIT_SCAN": "3", "roles.api": "a,b"}


def test_a_secret_becomes_four_digits_that_tell_it_from_another():
    one, again, other = (shared_values(Settings(exec_token=token))["exec_token"] for token in ("a", "a", "b"))
    assert re.fullmatch("secret #[0-9a-f]{4}", one)
    assert one == again != other


def test_invalid_bytes_of_a_variable_are_replaced_for_postgresql():
    assert shared_values(Settings(objects_prefix="caf\udce9")) == {"objects_prefix": "caf?"}
