"""The name of the command in hints and help texts."""

import pytest

from rota.formats.hints import MANAGE_PY, ROTA, in_help, start_worker


@pytest.fixture
def through_manage_py(monkeypatch):
    monkeypatch.setattr(ROTA, "text", MANAGE_PY)


def test_hints_name_the_plain_command_by_default():
    assert (f"{ROTA} doctor", start_worker()) == ("rota doctor", "rota worker module:app")
    assert in_help("Run rota doctor.") == "Run rota doctor."


def test_a_worker_that_manage_py_starts_needs_no_program(through_manage_py):
    assert (f"{ROTA} doctor", start_worker()) == ("python manage.py rota doctor", "python manage.py rota worker")


def test_each_command_in_a_help_text_is_rewritten_once(through_manage_py):
    rewritten = "python manage.py rota jobs, or `python manage.py rota\nrunner start`"
    assert in_help("rota jobs, or `rota\nrunner start`") == in_help(rewritten) == rewritten


@pytest.mark.parametrize(
    "text",
    [
        "rota completion bash",
        "rota runner pair CODE",
        "rota.toml is read",
        "/opt/rota is",
        "my-rota is",
        "app.rota is",
        "_rota is",
        "rota NAME",
        "the schema rota",
    ],
)
def test_other_uses_of_the_word_are_kept(through_manage_py, text):
    assert in_help(text) == text
