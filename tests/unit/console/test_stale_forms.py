"""A form is refused unless its fingerprint is that of the stored facts."""

import pytest

from rota.console.problems import Problem
from rota.console.stale_forms import check_seen, fingerprint


def test_unchanged_facts_pass_in_any_order():
    check_seen(fingerprint({"a": 1, "b": {"x", "y"}}), {"b": {"y", "x"}, "a": 1}, subject="It")
    check_seen(fingerprint(None), None, subject="It")


def test_client_without_a_fingerprint_is_not_checked():
    check_seen(None, {"a": 1}, subject="It")


@pytest.mark.parametrize(
    ("saw", "stored", "words"),
    [
        (["ab", "c"], ["a", "bc"], "It has changed since"),
        ([None], [""], "It has changed since"),
        (None, [], "It was created since"),
        ([], None, "It no longer exists"),
    ],
)
def test_other_facts_are_refused(saw, stored, words):
    with pytest.raises(Problem, match=words) as refusal:
        check_seen(fingerprint(saw), stored, subject="It")

    assert (refusal.value.status, refusal.value.field) == (409, "seen")
