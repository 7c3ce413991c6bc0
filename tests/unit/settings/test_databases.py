"""The settings for several named databases."""

import pytest

from rota.errors import SettingsError
from rota.settings import Settings, load, secrets_of
from rota.settings.databases import check_distinct, check_name, database_name, selected
from rota.settings.shared import shared_values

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
    assert shared_values(settings) == shared_values(Settings())


@pytest.mark.parametrize(
    ("name", "names", "chosen"),
    [("us", ["eu", "us"], "us"), (None, ["eu"], "eu"), (None, ["eu", "us"], None), (None, [], None)],
)
def test_without_a_name_only_a_single_database_is_selected(name, names, chosen):
    assert selected(name, dict.fromkeys(names, EU)) == chosen


def test_a_name_can_end_an_environment_variable():
    assert database_name("1_" + "A" * 38) == "1_" + "a" * 38
    for name in ("_eu", "a" * 41, "é"):
        with pytest.raises(ValueError, match="up to 40 lower-case letters"):
            database_name(name)


@pytest.mark.parametrize(
    ("name", "shown"), [("eu-west", " 'eu-west'"), (None, " None"), (EU, ""), ("password=hunter2", ""), (["eu"], "")]
)
def test_an_unknown_name_is_repeated_only_if_it_cannot_be_a_dsn(name, shown):
    with pytest.raises(SettingsError) as caught:
        check_name(name, {"eu": EU, "us": US}, source=" in the URL")
    assert str(caught.value) == f"Unknown database{shown} in the URL. The databases are: eu, us."


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("host=a,b dbname=shop", "host=b,a dbname=shop sslmode=require"),
        ("host=a user=shop", "host=a user=admin dbname=shop"),
        ("embedded:./data", "embedded:./data"),
    ],
)
def test_two_names_cannot_have_the_same_database(one, other):
    with pytest.raises(SettingsError, match="eu and us have the same address"):
        check_distinct({"eu": one, "us": other})


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("host=a port=5432", "host=a port=5433"),
        ("host=a dbname=one", "host=a dbname=two"),
        ("host=a user=one", "host=a user=two"),
        ("dbname=shop user=app@one", "dbname=shop user=app@two"),
        ("dbname=shop options=project=one", "dbname=shop options=project=two"),
        ("service=one", "service=two"),
        ("embedded:./one", "embedded:./two"),
    ],
)
def test_anything_that_selects_another_database_makes_them_distinct(one, other):
    check_distinct({"eu": one, "us": other})
