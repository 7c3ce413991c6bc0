"""Everything that a release offered to programs still exists, unchanged."""

import os
import re
import tomllib

import pytest

import rota
from bench.upgrade.deployment import RELEASES
from tests.compat import (
    bank_scenario,
    club_scenario,
    depot_scenario,
    inn_scenario,
    interface,
    mill_scenario,
    scenario,
    studio_scenario,
)
from tests.compat.deployment import HERE, VERSIONS, Deployment

RECORDED = {version: set((HERE / version / "interface.txt").read_text().splitlines()) for version in VERSIONS}
SETTINGS = {
    str(file.relative_to(HERE)): tomllib.loads(file.read_text()) for file in sorted(HERE.glob("[0-9]*/settings*"))
}
SAME_DEFAULTS = {
    f"python rota.{name}.session: takes target = 'CloudPool'": f"python rota.{name}.session: takes target = None"
    for name in ("App", "Context")
}
"""Defaults with another spelling and the same meaning for a program of the release: `None` is the pool unless the app
has a compute policy. tests/unit/testing/test_replaced_sessions.py checks that.
"""
NEW_DEFAULTS = {"python rota.Fail: takes reason": "python rota.Fail: takes reason = ''"}
"""Required arguments that have gained a default, which no program of the release relies on."""
TABLES = {
    "limits": "LIMIT", "fleet_limits": "FLEET_LIMIT", "databases": "DSN", "listen_dsns": "LISTEN_DSN",
    "console_replica_dsns": "CONSOLE_REPLICA_DSN",
}  # fmt: skip
"""The settings that have one variable per entry, and its prefix."""


def recorded(version, *kinds):
    return {fact for fact in RECORDED[version] if fact.split()[0] in kinds}


def test_each_release_before_this_version_has_a_commit():
    assert list(RELEASES) == [version for version in VERSIONS if version != rota.__version__]


@pytest.mark.parametrize("version", VERSIONS)
def test_python_names_and_signatures_are_kept(version):
    promised = {(SAME_DEFAULTS | NEW_DEFAULTS).get(fact, fact) for fact in recorded(version, "python")}
    assert interface.broken_promises(promised, interface.python_facts()) == []


@pytest.mark.parametrize("version", VERSIONS)
def test_commands_and_flags_are_kept(version):
    assert interface.broken_promises(recorded(version, "command"), interface.command_facts()) == []


def test_django_settings_and_management_commands_are_kept():
    promised = {fact for version in VERSIONS for fact in recorded(version, "django")}
    assert "django setting ROTA_ATOMIC_ENQUEUE = False" in promised
    assert interface.broken_promises(promised, interface.django_facts()) == []


@pytest.mark.ci
def test_sql_objects_routes_json_keys_and_metrics_are_kept(tmp_path, dsn):
    with Deployment(tmp_path / "shop", dsn) as site:
        current, credential = scenario.play(site)
        current |= studio_scenario.play(site, credential)[0]
        current |= bank_scenario.play(site)
        current |= depot_scenario.play(site)
        current |= club_scenario.play(site)
        current |= mill_scenario.play(site)
        current |= inn_scenario.play(site)
    for version, facts in RECORDED.items():
        assert interface.broken_promises(facts - recorded(version, "python", "command", "django"), current) == []


def test_the_sample_files_have_every_released_setting():
    facts = RECORDED[VERSIONS[-1]]
    fields = {match[1] for fact in facts if (match := re.match(r"python rota\.Settings: takes (\w+)", fact))}
    assert fields - {"fallback_dsn"} == set().union(*SETTINGS.values())  # that one holds DATABASE_URL


@pytest.fixture
def no_settings(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    for name in [name for name in os.environ if name.startswith("ROTA_")]:
        monkeypatch.delenv(name)


def plain(value):
    if isinstance(value, tuple):
        return list(value)
    return {key: plain(item) for key, item in value.items()} if isinstance(value, dict) else value


@pytest.mark.parametrize("file", SETTINGS)
def test_every_setting_is_read_from_a_file(no_settings, monkeypatch, file):
    monkeypatch.setenv("ROTA_CONFIG", str(HERE / file))
    settings = rota.App().settings
    assert {name: plain(getattr(settings, name)) for name in SETTINGS[file]} == SETTINGS[file]


@pytest.mark.parametrize("file", SETTINGS)
def test_every_setting_is_read_from_the_environment(no_settings, monkeypatch, file):
    expected = {name: value for name, value in SETTINGS[file].items() if not isinstance(value, dict)}
    tables = {name: table for name, table in SETTINGS[file].items() if name in TABLES}
    entries = {f"{TABLES[name]}_{key}": value for name, table in tables.items() for key, value in table.items()}
    for name, value in (expected | entries).items():
        monkeypatch.setenv(f"ROTA_{name.upper()}", ",".join(value) if isinstance(value, list) else str(value))
    settings = rota.App().settings
    assert {name: plain(getattr(settings, name)) for name in expected} == expected
    for name, table in tables.items():
        assert sorted(getattr(settings, name).values()) == sorted(table.values())


def test_a_removed_fact_and_a_new_required_argument_are_reported_but_additions_are_not():
    before = {"f", "f: takes a", "f: a is required", "g"}
    after = {"f", "f: takes a", "f: takes b", "f: b is required", "h", "h: c is required"}
    assert interface.broken_promises(before, after) == ["gone: g", "new: f: b is required"]


def test_only_a_routine_with_a_recorded_signature_must_keep_its_arguments():
    before = {"sql routine granted", "sql routine f", "sql routine f: returns void"}
    after = before | {"sql routine granted: a is required", "sql routine f: a is required"}
    assert interface.broken_promises(before, after) == ["new: sql routine f: a is required"]
