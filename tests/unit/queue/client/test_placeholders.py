"""Rewriting statements for each driver: parameters, percent signs, quotes, comments and JSON."""

from datetime import UTC, datetime
from typing import Any

import pytest

from rota.io.postgres.database import statement
from rota.queue.client.placeholders import by_name, named, numbered


@pytest.mark.parametrize(
    ("text", "as_numbered", "as_named"),
    [
        ("SELECT CAST($1 AS text)", "SELECT CAST($1 AS text)", "SELECT CAST(%(p1)s AS text)"),
        ("SELECT $2, $1, $2, $10", "SELECT $2, $1, $2, $10", "SELECT %(p2)s, %(p1)s, %(p2)s, %(p10)s"),
        ("SELECT 7 % $1", "SELECT 7 % $1", "SELECT 7 %% %(p1)s"),
        ("SELECT 'a%', $1", "SELECT 'a%', $1", "SELECT 'a%%', %(p1)s"),
        ("SELECT '$1 it''s $2', $1", "SELECT '$1 it''s $2', $1", "SELECT '$1 it''s $2', %(p1)s"),
        ('SELECT "$1 ""% " FROM "a:b"', 'SELECT "$1 ""% " FROM "a:b"', 'SELECT "$1 ""%% " FROM "a:b"'),
        ("SELECT '--', $1 -- with $2 and 100%", "SELECT '--', $1", "SELECT '--', %(p1)s"),
        ("-- the '$1 head\nSELECT $1", "SELECT $1", "SELECT %(p1)s"),
        ("SELECT/* $2 '%\n*/$1", "SELECT $1", "SELECT %(p1)s"),
        ("SELECT $1::text, x:y", "SELECT $1::text, x:y", "SELECT %(p1)s::text, x:y"),
        (
            "$1, $1::text[], $2::double precision, $2, $10",
            "$1, $1::text[], $2::double precision, $2, $10",
            "(%(p1)s::text[]), %(p1)s::text[], %(p2)s::double precision, (%(p2)s::double precision), %(p10)s",
        ),
        (
            "f(CAST($2 AS jsonb), CAST($3 AS jsonb[]))",
            "f(CAST(CAST($2 AS text) AS jsonb), CAST($3 AS jsonb[]))",
            "f(CAST(CAST(%(p2)s AS text) AS jsonb), CAST(%(p3)s AS jsonb[]))",
        ),
    ],
)
def test_statement_is_rewritten_in_both_styles(text: str, as_numbered: str, as_named: str) -> None:
    assert numbered(text) == as_numbered
    assert named(text) == as_named


@pytest.mark.parametrize(
    ("name", "count"), [("enqueue.sql", 15), ("enqueue_many.sql", 3), ("enqueue_celery.sql", 5), ("wake.sql", 3)]
)
def test_real_statements_are_equivalent_in_both_styles(name: str, count: int) -> None:
    text = statement("rota.queue.io.sql", name, "rota")
    assert numbered(text).startswith("SELECT")
    assert "--" not in named(text)
    assert named(text) % {f"p{number}": f"${number}" for number in range(1, count + 1)} % () == numbered(text)


def test_parameters_by_name() -> None:
    now = datetime(2030, 1, 1, tzinfo=UTC)
    args: list[Any] = ["a", None, ["x", None], now]
    assert by_name(args) == {"p1": "a", "p2": None, "p3": ["x", None], "p4": now}


@pytest.mark.parametrize(
    ("value", "sent"),
    [
        ([5, 0.5, None], [5.0, 0.5, None]),
        ([5, None], [5, None]),
        ([0.5, 1.5], [0.5, 1.5]),
        ([True, 0.5], [True, 0.5]),
        ([], []),
    ],
)
def test_list_of_mixed_int_and_float_becomes_floats(value: list[Any], sent: list[Any]) -> None:
    (found,) = by_name([value]).values()
    assert found == sent
    assert list(map(type, found)) == list(map(type, sent))


def test_rewritten_statements_are_cached() -> None:
    assert named("SELECT $1 -- once") is named("SELECT $1 -- once")
    assert numbered("SELECT $1 -- once") is numbered("SELECT $1 -- once")
