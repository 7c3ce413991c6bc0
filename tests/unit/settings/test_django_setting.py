"""The Django setting ROTA as a source of settings."""

import json
from datetime import timedelta
from pathlib import Path

import pytest

from rota.errors import SettingsError
from rota.settings import django_setting, load
from rota.settings.loading import sources


@pytest.fixture
def given(monkeypatch, tmp_path):
    """Sets `ROTA` as a command passes it to a process that has not loaded Django."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(django_setting, "is_loaded", lambda: False)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "mysite.settings")

    def give(**values):
        monkeypatch.setenv(django_setting.VARIABLE, json.dumps({"module": "mysite.settings", "values": values}))

    return give


def test_the_file_the_environment_and_flags_override_it_in_this_order(given, monkeypatch):
    given(keep_days=1, poll_s=1.5, limit=1, max_tries=1, limits={"a": 1, "b": 1}, databases={"eu": "postgres://a/x"})
    Path("rota.toml").write_text('poll_s = 2\nlimit = 2\nmax_tries = 2\nlimits.b = 2\ndatabases.eu = "postgres://b/x"')
    monkeypatch.setenv("ROTA_LIMIT", "3")
    monkeypatch.setenv("ROTA_MAX_TRIES", "3")
    found, places = load(flags={"max_tries": 4}), sources({"max_tries": 4})
    assert (found.keep_days, found.poll_s, found.limit, found.max_tries) == (1, 2, 3, 4)
    assert (found.limits, found.databases) == ({"a": 1, "b": 2}, {"eu": "postgres://b/x"})
    assert places["keep_days"] == places["limits.a"] == "the Django setting ROTA"
    assert places["poll_s"] == places["limits.b"] == str(Path.cwd() / "rota.toml")
    assert (places["limit"], places["max_tries"]) == ("the environment", "options and arguments")


def test_its_concurrency_leaves_that_of_the_queues_alone(given):
    given(concurrency=4, role_concurrency={"mail": 2})
    assert load().role_concurrency == {"mail": 2}


def test_none_and_blank_text_are_unset_but_a_blank_token_is_refused(given):
    given(dsn="", objects=None, keep_days=90)
    assert (load().dsn, load().objects, load().keep_days) == (None, None, 90)
    given(exec_token=" ")
    with pytest.raises(SettingsError, match=r"Invalid exec_token \(hidden\) in the Django setting ROTA"):
        load()


def test_the_copy_of_another_project_is_not_used(given, monkeypatch):
    given(keep_days=90)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "other.settings")
    assert not django_setting.is_available()
    assert load().keep_days == 7


@pytest.mark.parametrize(
    ("name", "written", "plain"),
    [
        ("keep_days", timedelta(hours=36), 1.5),
        ("poll_s", timedelta(seconds=2), 2),
        ("console_cert", Path("/etc/cert.pem"), "/etc/cert.pem"),
        ("console_hidden_fields", {"pin", "iban"}, ["iban", "pin"]),
        ("roles", {"mail": {"send"}}, {"mail": ["send"]}),
    ],
)
def test_python_values_are_converted(name, written, plain):
    assert django_setting.plain(name, written) == plain


def test_a_django_setting_in_the_environment_names_its_place():
    with pytest.raises(SettingsError, match="Write ROTA_ATOMIC_ENQUEUE as a setting of its own in Django's settings"):
        load(environ={"ROTA_ATOMIC_ENQUEUE": "1"})
