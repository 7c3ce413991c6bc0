"""The settings for several named databases."""

import pytest

from rota.errors import SettingsError
from rota.settings import Settings, digest, load, secrets_of

EU, US = "postgresql://app:hunter2@eu/shop", "postgresql://app:hunter2@us/shop"
TOML = f'[databases]\nus = "{US}"\neu = "{EU}"\n'


@pytest.fixture
def loaded(tmp_path):
    def loaded(toml=TOML, **environ):
        (tmp_path / "rota.toml").write_text(toml)
        return load(folder=tmp_path, environ=environ)

    return loaded


def test_variables_add_databases_and_override_the_file(loaded):
    settings = loaded(ROTA_DSN_EU="host=other", ROTA_DSN_AP_1="host=ap", ROTA_DSN_US="", ROTA_LISTEN_DSN_US=EU)
    assert list(settings.databases.items()) == [("ap_1", "host=ap"), ("eu", "host=other"), ("us", US)]
    assert settings.listen_dsns == {"us": EU}


def test_the_selected_or_only_database_is_used_and_never_database_url(loaded):
    assert loaded(ROTA_DATABASE="US").require_dsn() == US
    assert loaded("", ROTA_DSN_EU=EU, DATABASE_URL=US).require_dsn() == EU
    with pytest.raises(SettingsError, match=r"several databases \(eu, us\)"):
        loaded(DATABASE_URL=US).require_dsn()


@pytest.mark.parametrize(
    ("toml", "environ", "message"),
    [
        (TOML, {"ROTA_DSN": EU}, r"dsn \(ROTA_DSN\) cannot be combined"),
        (TOML, {"ROTA_LISTEN_DSN": EU}, "Use ROTA_LISTEN_DSN_<NAME>"),
        (TOML, {"ROTA_LISTEN_DSN_UE": EU}, r"Unknown database 'ue' in \[listen_dsns\]"),
        (TOML, {"ROTA_DSN_EU2": "host=EU port=5432 dbname=shop user=admin"}, "eu and eu2 have the same address"),
        (TOML, {"ROTA_DSN_ASIA": " "}, "ROTA_DSN_ASIA is empty"),
        (TOML, {"ROTA_DSN_FILE": "/run/secrets/hunter2"}, "Invalid ROTA_DSN_FILE .* use a PostgreSQL URL"),
        (TOML, {"ROTA_DATABASE": "asia"}, "Unknown database 'asia'"),
        (TOML, {"ROTA_DATABASE": EU}, r"Invalid ROTA_DATABASE \(hidden\)"),
        (TOML, {"ROTA_DATABASES": EU}, "Set ROTA_DSN_<NAME>"),
        ("", {"ROTA_DSN": EU, "ROTA_DATABASE": "eu"}, "No database has a name"),
        (TOML + 'eu-west = "host=west"', {}, "Invalid database name 'eu-west'"),
        (TOML + 'EU = "host=west"', {}, "eu appears twice"),
        (TOML + "poll_s = 2", {}, r"poll_s .* is inside the table \[databases\]"),
        (f'databases = ["{EU}"]', {}, r"use a table, \[databases\]"),
        (f'[databases.eu]\ndsn = "{EU}"', {}, r"Invalid databases.eu \(hidden\)"),
        (f'[database]\neu = "{EU}"', {}, r"\[databases\]"),
    ],
)
def test_mistakes_are_named_without_the_password(loaded, toml, environ, message):
    with pytest.raises(SettingsError, match=message) as caught:
        loaded(toml, **environ).require_dsn()
    assert "hunter2" not in str(caught.value)


def test_a_variable_for_the_address_is_not_mistaken_for_the_name(loaded):
    with pytest.raises(SettingsError, match=r"Did you mean ROTA_DSN\?"):
        loaded(ROTA_DATABASE_URL="postgresql://shop@db/shop")


def test_projects_behind_one_hosted_pooler_are_different_databases(loaded):
    pooler = "postgresql://postgres.{}@pooler/postgres"
    assert len(loaded("", ROTA_DSN_EU=pooler.format("one"), ROTA_DSN_US=pooler.format("two")).databases) == 2


def test_addresses_are_secret_and_may_differ_between_servers(loaded):
    settings = loaded(ROTA_DATABASE="eu")
    assert "hunter2" not in repr(settings)
    assert "hunter2" in secrets_of(settings)
    assert digest(settings) == digest(Settings())
