"""The parameters that tell a refill which options each kind has."""

from rota.queue.claims.kind_groups import KindGroups
from rota.queue.declarations.kind_settings import KindSettings


def kind(name, lease_s=60.0, max_tries=3, *, at_most_once=False):
    return KindSettings(name, lease_s=lease_s, max_tries=max_tries, at_most_once=at_most_once)


def test_kinds_with_equal_options_form_a_group_that_is_given_by_its_first_position():
    groups = KindGroups([kind("a"), kind("b", 9.0), kind("c"), kind("d", max_tries=1), kind("e", at_most_once=True)])
    assert groups.names == set("abcde")
    assert groups.parameters == {
        "kinds": '{"a","c","b","d","e"}',
        "group_starts": [1, 3, 4, 5, 6],
        "lease_s": [60.0, 9.0, 60.0, 60.0],
        "max_tries": [3, 3, 1, 3],
        "at_most_once": [False, False, False, True],
    }


def test_quotes_and_backslashes_are_escaped_for_an_array_literal():
    assert KindGroups([kind(r"a\"b,{}")]).parameters["kinds"] == r'{"a\\\"b,{}"}'


def test_no_kinds_give_an_empty_array():
    assert list(KindGroups([]).parameters.values()) == ["{}", [1], [], [], []]
