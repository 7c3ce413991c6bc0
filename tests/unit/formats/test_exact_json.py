"""JSON is decoded without silently losing a key or a digit."""

from decimal import Decimal

import pytest

from rota.formats.exact_json import check_keys, decode, number_of, whole


def test_integers_and_fractions_keep_all_their_digits():
    decoded = decode('{"é": [9007199254740993, 1.10], "b": {"é": null}}'.encode())
    assert decoded == {"é": [2**53 + 1, Decimal("1.10")], "b": {"é": None}}
    assert str(decoded["é"][1]) == "1.10"


@pytest.mark.parametrize("read", [decode, check_keys])
@pytest.mark.parametrize("text", [b'{"b": 0, "a": 1, "a": 1}', b'[{"b": {"a": 1, "\\u0061": 2}}]'])
def test_a_repeated_key_is_named(read, text):
    with pytest.raises(ValueError, match="the key 'a' appears more than once"):
        read(text)


def test_checking_the_keys_accepts_any_number():
    check_keys(b'{"a": 1e999, "b": ' + b"9" * 5000 + b"}")


@pytest.mark.parametrize("name", ["NaN", "Infinity", "-Infinity"])
def test_the_constants_of_python_are_not_json(name):
    with pytest.raises(ValueError, match=f"^{name} is not a JSON number"):
        decode(name.encode())


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("0.1234567890123456789", id="a long fraction"),
        pytest.param("9007199254740991.4", id="below 2**53"),
        pytest.param("1.7976931348623157e308", id="the shortest form of a float"),
        pytest.param(f"{2**70}.0", id="all digits of a float"),
        pytest.param("5e-324", id="the smallest float"),
        pytest.param("0e-999", id="zero"),
    ],
)
def test_a_number_that_an_encoder_could_have_written_is_accepted(text):
    assert number_of(text) == Decimal(text)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("9.007199254740993e15", "would be rounded; write an integer"),
        ("-9007199254740993.0", "would be rounded; write an integer"),
        ("1e-400", "would be rounded to 0"),
        ("2e308", "is out of range"),
        ("1e" + "9" * 30, "is out of range"),
    ],
)
def test_a_number_that_a_float_would_change_is_refused(text, reason):
    with pytest.raises(ValueError, match=reason):
        decode(text.encode())


@pytest.mark.parametrize(
    ("text", "integer"),
    [
        ("5.0", 5),
        ("-1e3", -1000),
        ("5.5", None),
        (f"{2**53 - 1}.0", 2**53 - 1),
        (f"{2**53}.0", None),
        (f"-{2**53}.0", None),
    ],
)
def test_a_number_stands_for_an_integer_only_where_floats_are_exact(text, integer):
    assert whole(Decimal(text)) == integer
