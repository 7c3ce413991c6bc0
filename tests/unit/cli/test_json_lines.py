"""`rota runner check-argv` reads JSON lines however an editor saved them."""

import json

import pytest
from click.testing import CliRunner

from rota.cli.main import app

LINE = '{"id": "größe", "tool": "ffprobe", "argv": ["é.mp4"], "files": ["é.mp4"]}'


def check(*arguments, data=None):
    done = CliRunner().invoke(app, ["runner", "check-argv", *arguments], input=data)
    return done.exit_code, [json.loads(line) for line in done.stdout.splitlines()]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize(("mark", "newline"), [("", "\n"), ("\ufeff", "\r\n"), ("\ufeff", "\r")])
def test_encodings_and_line_endings_give_the_same_answers(tmp_path, encoding, mark, newline):
    data = ((mark + LINE + newline) * 2).encode(encoding)
    (tmp_path / "lines.jsonl").write_bytes(data)
    for status, answers in (check(data=data), check(str(tmp_path / "lines.jsonl"))):
        assert status == 0
        assert [(one["id"], one["verdict"], one["argv"][-1]) for one in answers] == [("größe", "allow", "./é.mp4")] * 2


def test_a_truncated_utf_16_file_loses_only_its_last_line():
    status, answers = check(data=f"{LINE}\n{LINE}".encode("utf-16")[:-1])
    assert (status, [answer["verdict"] for answer in answers]) == (2, ["allow", "reject"])


def test_deep_nesting_gets_one_short_sentence():
    status, (answer,) = check(data=b"[" * 1_000_000)
    assert status == 2
    assert answer["reason"].startswith("line 1 cannot be read: it is nested deeper than the recursion limit of ")
    assert len(answer["reason"]) < 100
