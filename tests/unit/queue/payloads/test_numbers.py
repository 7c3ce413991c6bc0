"""The size and the text of numbers once PostgreSQL has written them without exponents."""

import pytest

from rota.queue.payloads.numbers import growth, may_have_exponent, write_out_large


@pytest.mark.parametrize(
    ("text", "stored"),
    [
        ("[1,2.5]", "[1,2.5]"),
        ('["1e9","\\"1e9"]', '["1e9","\\"1e9"]'),
        ("1e5", "100000.0"),
        ("[1.5E+3,1.5E+3]", "[1500.0,1500.0]"),
        ("-1e-7", "-0.0000001"),
    ],
)
def test_growth_is_the_length_that_the_written_out_numbers_add(text, stored):
    assert growth(text, as_text=False) == len(stored) - len(text)


def test_a_text_column_keeps_only_negative_exponents():
    assert growth("[1e-7,1e5]", as_text=True) == len("100000.0") - len("1e5")


def test_a_number_has_at_most_16383_decimal_places():
    assert growth("1e-16383", as_text=False) == len("0.") + 16_383 - len("1e-16383")
    for text in ("1e-16384", "1e16384", "0." + "1" * 16_384):
        with pytest.raises(ArithmeticError):
            growth(text, as_text=False)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1e23", "100000000000000000000000.0"),
        ("[1.25e1,1e-7,2.5]", "[12.5,1e-7,2.5]"),
        ('{"1e3,":-1e+3}', '{"1e3,":-1000.0}'),
    ],
)
def test_only_large_floats_are_written_out_and_stay_floats(text, expected):
    assert write_out_large(text) == expected


@pytest.mark.parametrize(
    ("text", "found"), [("1e5", True), ("[1e-5]", True), ('{"a":1e+5}', True), ('["1e5"]', False), ("true", False)]
)
def test_an_exponent_is_noticed_at_the_end_of_a_number(text, found):
    assert bool(may_have_exponent(text)) is found
