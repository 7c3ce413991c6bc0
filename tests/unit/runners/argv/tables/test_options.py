"""How the rows of the option table become rules."""

import pytest

from rota.runners.argv.tables.options import INFORMATION, ON_BY_DEFAULT, RULES, OptionRule


@pytest.mark.parametrize(
    ("name", "value", "places", "specifier"),
    [
        ("y", "bool", "global", False),
        ("re", "bool", "input", False),
        ("vf", "graph", "output", True),
        ("ss", "time", "input output", False),
        ("crf", "plain", "output", True),
        ("probesize", "plain", "input output", True),
    ],
)
def test_a_rule_has_the_type_the_places_and_the_specifier_of_its_row(name, value, places, specifier):
    assert RULES[name] == OptionRule(value, frozenset(places.split()), specifier)


@pytest.mark.parametrize("name", ["fix_sub_duration", "isync", "palette"])
def test_an_option_in_two_rows_has_the_places_of_both(name):
    assert RULES[name].places == {"input", "output"}


def test_no_option_is_both_global_and_for_a_file():
    assert [name for name, rule in RULES.items() if "global" in rule.places and len(rule.places) > 1] == []


def test_the_options_that_are_on_by_default_are_switches():
    assert {RULES[name].value for name in ON_BY_DEFAULT} == {"bool"}


def test_a_query_has_no_rule_that_would_allow_it_beside_files():
    assert INFORMATION & RULES.keys() == set()
