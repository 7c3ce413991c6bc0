"""The named parameters of .sql files."""

import pytest

from rota.io.postgres.database import Database, Target
from rota.io.postgres.fragments import number_parameters
from rota.queue.io.statements import queue_statements


def test_parameters_are_numbered_by_their_first_use():
    text = "SELECT $kinds::text[], $kind, $kinds[1], $now_2"
    assert number_parameters(text) == ("SELECT $1::text[], $2, $1[1], $3", ("kinds", "kind", "now_2"))


def test_comments_and_strings_have_no_parameters():
    text = "-- The job's $id and $other.\nSELECT '$id', '--', 'it''s $x', $id -- $y"
    assert number_parameters(text) == (text.replace(", $id", ", $1"), ("id",))


def test_numbered_parameters_stay():
    assert number_parameters("SELECT $2, $1") == ("SELECT $2, $1", ())


@pytest.mark.parametrize(
    ("name", "args", "named", "message"),
    [
        ("why_rate.sql", (), {"kind": "a"}, "why_rate.sql needs a value for now, window_s"),
        ("why_rate.sql", ("a", 1.0, None), {}, "why_rate.sql needs a value for kind, now, window_s"),
        ("why_rate.sql", (), {"kind": "a", "window_s": 1.0, "now": None, "x": 1}, "has no parameter named x"),
        ("awake.sql", (), {"holder": "h"}, "awake.sql has no parameter named holder"),
    ],
)
def test_a_missing_or_unknown_parameter_raises_before_anything_is_sent(name, args, named, message):
    statements = queue_statements(Database(Target("postgresql:///unused")))
    for _ in range(2):
        with pytest.raises(TypeError, match=message):
            statements.fetch(name, *args, **named)
