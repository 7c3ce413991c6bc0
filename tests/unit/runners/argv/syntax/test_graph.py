"""Parsing filter graphs, and writing them in canonical form."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv.syntax.graph import FILTERS_MAX, GRAPH_CHARACTERS_MAX, Filter, Graph, Option, emit, parse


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


def test_a_graph_is_split_into_chains_filters_labels_and_options():
    graph = parse(" sws_flags=bicubic; [0:v] [a] scale@big=64:h = -2 , hflip [x]; [x] null", argument="-vf")
    scale = Filter(("0:v", "a"), "scale", "big", (Option(None, "64"), Option("h", "-2")), ())
    flip, null = Filter((), "hflip", None, (), ("x",)), Filter(("x",), "null", None, (), ())
    assert graph == Graph("bicubic", ((scale, flip), (null,)))
    assert emit(graph) == "sws_flags=bicubic;[0:v][a]scale@big=64:h=-2,hflip[x];[x]null"


@pytest.mark.parametrize(
    ("text", "canonical"),
    [
        (r"mo\vie='a.mp4'", "movie=a.mp4"),
        (r"drawtext=te\xtfile=a", "drawtext=textfile=a"),
        (r"drawtext=text='a\:b,c'", r"drawtext=text=a\\:b\,c"),
        (r"eq='a\=b'", r"eq=a\\=b"),
        ("null; ", "null"),
        ("sws_flags=area;null;", "sws_flags=area;null"),
    ],
)
def test_the_canonical_form_has_plain_names_and_no_quotes(text, canonical):
    assert emit(parse(text, argument="-vf")) == canonical


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "missing or invalid name"),
        ("null,", "missing or invalid name"),
        ("null;;null", "missing or invalid name"),
        ("null@a/b", "invalid instance name"),
        ("[]null", "invalid label"),
        ("null[a", "invalid label"),
        ("[a;b]null", "invalid label"),
        ("['a ']null", "invalid label"),
        ("null[a]null", "does not parse at 'null'"),
    ],
)
def test_a_malformed_graph_is_rejected(text, reason):
    with pytest.raises(ArgvNotAllowed, match=reason):
        parse(text, argument="-vf")


@pytest.mark.parametrize(
    ("longest", "more", "reason"),
    [(";".join(["a"] * FILTERS_MAX), ",a", "2000 filters"), ("a" * GRAPH_CHARACTERS_MAX, "a", "longer than")],
    ids=["filters", "characters"],
)
def test_a_graph_may_reach_its_limits_but_not_exceed_them(longest, more, reason):
    parse(longest, argument="-vf")
    with pytest.raises(ArgvNotAllowed, match=reason):
        parse(longest + more, argument="-vf")
