"""Parsing filter graphs, and writing them in canonical form."""

from rota.runners.argv.syntax.graph import emit, parse


def test_an_empty_value_is_preserved() -> None:
    for spelling, written in (
        ("curves=' '", r"curves=\'\'"),
        ("curves=a:' '", r"curves=a:\'\'"),
        ("curves=:a", r"curves=\'\':a"),
        ("curves=a:", "curves=a"),
        ("curves=", "curves"),
    ):
        assert emit(parse(spelling, argument="graph")) == written
        assert emit(parse(written, argument="graph")) == written
