"""Env files: their syntax, their precedence and their errors."""

import os
from unittest import mock

import pytest

from rota.cli.env_file import EnvFiles, parse
from rota.errors import SettingsError
from rota.formats.textfiles import TextFileError


def test_quotes_comments_and_references():
    text = "# note\nexport A=1 # one\n\nB = \"x\\n${A}\"\nC='${A}'\nD=${REAL}/${OLD}/${NONE:-z}\nE=\nF=pa$word#1\n"
    assert parse(text, earlier={"OLD": "old", "REAL": "old"}, environ={"REAL": "real"}) == {
        "A": "1",
        "B": "x\n1",
        "C": "${A}",
        "D": "real/old/z",
        "E": "",
        "F": "pa$word#1",
    }


@pytest.mark.parametrize(
    "line",
    [
        "hunter2",
        "A: hunter2",
        'A="hunter2',
        "=hunter2",
        "A=\u201chunter2\u201d",
        "A=hunter2\0",
        "A=" + "hunter2" * 20_000,
    ],
    ids=range(7),
)
def test_an_error_names_the_line_and_not_its_content(line):
    with pytest.raises(TextFileError, match="line 4 ") as raised:
        parse(f"OK=1\n\n\n{line}\nLAST=1\n", earlier={}, environ={})
    assert "hunter2" not in str(raised.value)


@mock.patch.dict(os.environ, {"REAL": "real"}, clear=True)
def test_the_real_environment_wins_and_then_the_last_file(tmp_path):
    first, second, files = tmp_path / "first", tmp_path / "second", EnvFiles()
    first.write_text("REAL=first\r\nA=first\r\nB=first", encoding="utf-16")
    second.write_text("A=second")
    files.add([first])
    files.add([second])
    assert os.environ == {"REAL": "real", "A": "second", "B": "first"}
    first.write_text("")
    files.reload()
    assert os.environ == {"REAL": "real", "A": "second"}
    second.unlink()
    with pytest.raises(SettingsError, match="second cannot be read: No such file"):
        files.reload()
    assert os.environ == {"REAL": "real", "A": "second"}
