"""Advice about settings in the files that Rota does not read."""

from functools import partial

import pytest

from rota.settings import Settings
from rota.settings.loading import is_lost
from rota.settings.unread import unread_settings


@pytest.fixture
def advice(tmp_path):
    def given(files, **applied):
        for name, content in files.items():
            (tmp_path / name).write_bytes(content)
        return unread_settings(partial(is_lost, applied=Settings(**applied)), folder=tmp_path)

    return given


@pytest.mark.parametrize("line", [b"ROTA_DSN=hunter2", b"\texport  ROTA_DSN = hunter2\r", b"ROTA_DSN=hunter2\xff"])
def test_the_first_variable_of_an_env_file_is_named_without_its_value(advice, tmp_path, line):
    (text,) = advice({".env": b"OTHER=1\n" + line + b"\nROTA_LIMIT=1\n"})
    assert text.startswith(f"ROTA_DSN is in {tmp_path / '.env'}, which is not loaded: pass --env-file")
    assert "hunter2" not in text


def test_comments_and_the_variables_of_other_programs_need_no_advice(advice):
    assert advice({".env": b"# ROTA_DSN=1\nMY_ROTA_DSN=1\nSHOP_URL=ROTA_DSN=1"}) == []
    assert advice({".env": b"ROTA_VERSION=1\nROTA_APP=shop"}) == []


@pytest.mark.parametrize(
    "line", [b"ROTA_KEEP_DAYS=90", b"ROTA_KEEP_DAYS=$DAYS", b"ROTA_LIMIT_MAIL=1", b"ROTA_CONFIG=a"]
)
def test_a_variable_that_would_change_a_setting_is_named(advice, line):
    assert len(advice({".env": line})) == 1


@pytest.mark.parametrize("value", [b"", b"'10'", b"10  # as usual"])
def test_a_variable_that_would_change_nothing_needs_no_advice(advice, value):
    assert advice({".env": b"ROTA_LIMIT=" + value}) == []


def test_a_variable_that_is_set_or_passed_on_needs_no_advice(advice, monkeypatch):
    monkeypatch.setenv("ROTA_DSN", "")
    assert advice({".env": b"ROTA_DSN=1\nROTA_LIMIT=2"}, limit=2) == []


def test_a_table_in_pyproject_toml_is_named_before_the_env_file(advice, tmp_path):
    first, second = advice({"pyproject.toml": b"[tool.rota]", ".env": b"ROTA_DSN=1"})
    assert first.startswith(f"Rota does not read [tool.rota] in {tmp_path / 'pyproject.toml'}")
    assert second.startswith("ROTA_DSN is in ")


@pytest.mark.parametrize("content", [b"[tool.ruff]", b"tool = 'rota'", b"[rota]", b"[tool.rota"])
def test_any_other_project_file_needs_no_advice(advice, content):
    assert advice({"pyproject.toml": content}) == []


def test_a_virtual_environment_named_env_is_not_read(advice, tmp_path):
    (tmp_path / ".env").mkdir()
    assert advice({}) == []
