"""The declarations of the settings, and what is derived from a `Settings` object."""

from dataclasses import FrozenInstanceError, fields, replace

import pytest

from rota.errors import SettingsError
from rota.settings import Settings, limit_variable
from rota.settings.fields import is_set, limit_of, secrets_of, unknown_limits
from rota.settings.shared import shared_values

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


def test_servers_with_equal_settings_share_the_same_values() -> None:
    plain = Settings(dsn="postgresql://a/b", limits={"a": 1, "b": 2})
    for own in (
        {"dsn": "postgresql://c/d"},
        {"role": ("builds",)},
        {"log_level": "debug"},
        {"limits": {"b": 2, "a": 1}},
    ):
        assert shared_values(replace(plain, **own)) == shared_values(plain)
    for other in ({"lease_s": 60.0}, {"limits": {"a": 1}}, {"keep_days": 1.0}, {"roles": {"api": ("a",)}}):
        assert shared_values(replace(plain, **other)) != shared_values(plain)


def test_a_value_that_equals_the_default_still_counts_as_set():
    copied = replace(Settings(), limit=3)
    assert not is_set(copied.lease_s) and not is_set(copied.task_stall_s)
    assert is_set(Settings(lease_s=300.0).lease_s) and is_set(Settings(task_stall_s=86_400.0).task_stall_s)


def test_text_for_a_list_of_names_loses_its_spaces_and_empty_entries():
    assert Settings(queue=" mail,, scan ,").queue == ("mail", "scan")


@pytest.mark.parametrize(("given", "held"), [(True, True), (False, False), (None, False), ([], False)])
def test_no_networks_allow_no_private_addresses(given, held):
    assert Settings(webhook_allow_private=given).webhook_allow_private is held


def test_a_limit_of_zero_in_the_environment_overrides_the_file():
    assert limit_of(Settings(limits={"mail": 5, "ROTA_LIMIT_MAIL": 0}), "mail") == 0


def test_the_webhook_task_is_known_to_limits_but_not_to_fleet_limits():
    assert unknown_limits(Settings(limits={"rota.webhook": 1, "ROTA_LIMIT_ROTA_WEBHOOK": 1}), []) == []
    assert unknown_limits(Settings(fleet_limits={"rota.webhook": 1}), []) == ["rota.webhook"]


def test_each_key_of_a_list_is_a_secret_of_its_own():
    assert secrets_of(Settings(gateway_key="new, old")) == {"new, old", "new", "old"}


@pytest.mark.parametrize("name", ["dsn", "listen_dsn", "console_replica_dsn", "fallback_dsn"])
def test_a_dsn_and_its_password_are_secrets(name):
    assert secrets_of(Settings(**{name: SECRET})) >= {SECRET, "hunter2"}


def test_the_dsn_that_stands_for_the_pg_variables_is_no_secret():
    assert secrets_of(Settings(fallback_dsn="postgresql://")) == set()


def test_a_path_after_the_bucket_is_refused_unless_the_prefix_confirms_it():
    for prefix in None, "live":
        with pytest.raises(SettingsError, match="ROTA_OBJECTS_PREFIX=shop/staging"):
            Settings(objects="s3://media/shop/staging", objects_prefix=prefix)
    assert Settings(objects="s3://media/shop/", objects_prefix="/shop").objects_prefix == "/shop"
    assert Settings(objects="s3://media/").objects_prefix is None
