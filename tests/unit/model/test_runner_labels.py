"""The ways to write runner labels, and their limits."""

import pytest

from rota.model.runner_labels import LABELS_MAX, parse_labels

LONGEST = "x" * 63


@pytest.mark.parametrize(
    ("given", "labels"),
    [
        (None, ()),
        ("", ()),
        (" region = eu , gpu,, ", ("gpu", "region=eu")),
        (["region=eu", "gpu", "gpu"], ("gpu", "region=eu")),
        ({"zone": "b", "region": "eu"}, ("region=eu", "zone=b")),
        ({"Az09_./:+-"}, ("Az09_./:+-",)),
        ({LONGEST: LONGEST}, (f"{LONGEST}={LONGEST}",)),
    ],
)
def test_labels_are_sorted_and_distinct_however_they_are_given(given, labels):
    assert parse_labels(given) == labels


@pytest.mark.parametrize(
    "given", ["a b", "a=", "=b", "a=b=c", "é", f"{LONGEST}x", f"a={LONGEST}x", ["a\n"], ["a,b"], [""], [1], 0, True]
)
def test_an_invalid_label_is_refused(given):
    with pytest.raises(ValueError, match="is not a label: use NAME=VALUE or NAME"):
        parse_labels(given)


def test_a_value_that_is_not_a_string_is_shown_with_its_name():
    with pytest.raises(ValueError, match=r"^\{'gpu': True\} is not a label"):
        parse_labels({"region": "eu", "gpu": True})


def test_the_limit_counts_distinct_labels():
    labels = [f"label{number}" for number in range(LABELS_MAX)]
    assert len(parse_labels(labels * 2)) == LABELS_MAX
    with pytest.raises(ValueError, match="use at most 32 labels"):
        parse_labels([*labels, "more"])
