"""The declarations of the settings, and what is derived from a `Settings` object."""

from dataclasses import FrozenInstanceError, fields, replace

import pytest

from rota.errors import SettingsError
from rota.settings import Settings, digest, limit_variable

SECRET = "postgresql://app:hunter2@db/shop"


def test_settings_are_frozen() -> None:
    with pytest.raises(FrozenInstanceError):
        Settings().schema = "other"


def test_each_setting_declares_its_help_allowed_values_and_group() -> None:
    declared = {setting.name: setting.metadata for setting in fields(Settings)}
    assert not declared.pop("fallback_dsn")
    assert all(entry["help"].endswith(".") and entry["allowed"] and entry["group"] for entry in declared.values())
    assert declared["job_pool_size"]["allowed"] == "2 to 100"
    assert declared["pooler"]["allowed"] == "none or transaction"


def test_any_kind_name_maps_to_a_variable() -> None:
    assert limit_variable("send-mail.v2") == "ROTA_LIMIT_SEND_MAIL_V2"
    assert limit_variable("größe") == "ROTA_LIMIT_GR_SSE"


def test_a_missing_database_is_reported_with_how_to_set_one() -> None:
    with pytest.raises(SettingsError, match=r"No database is set\. Set ROTA_DSN="):
        Settings().require_dsn()
    assert replace(Settings(), dsn=SECRET).require_dsn() == SECRET


def test_servers_with_equal_settings_have_an_equal_digest() -> None:
    plain = Settings(dsn="postgresql://a/b", limits={"a": 1, "b": 2})
    for own in (
        {"dsn": "postgresql://c/d"},
        {"role": ("builds",)},
        {"log_level": "debug"},
        {"limits": {"b": 2, "a": 1}},
    ):
        assert digest(replace(plain, **own)) == digest(plain)
    for other in ({"lease_s": 60.0}, {"limits": {"a": 1}}, {"keep_days": 1.0}, {"roles": {"api": ("a",)}}):
        assert digest(replace(plain, **other)) != digest(plain)
