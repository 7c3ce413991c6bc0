"""The values that each check converts or refuses."""

from decimal import Decimal

import pytest

from rota.settings import checks

CHECKS = {
    **vars(checks),
    "one_of": checks.one_of("info", "warning", "error", warn="warning"),
    "whole": checks.whole(0, 1000),
    "number": checks.number(0.5, 1000),
    "decimal": checks.decimal(1000),
    "percent": checks.decimal(1, percent=True),
    "seconds": checks.seconds(1, 3600),
    "days": checks.days(0.5, 7),
    "mebibytes": checks.mebibytes(1, 1024),
}
DIGEST = "sha256:" + "0f" * 32


@pytest.mark.parametrize(
    ("name", "given", "converted"),
    [
        ("text", " \ufeff a b\r\n", "a b"),
        ("comma_separated", (" a", "b "), "a,b"),
        ("names", "b, a,b", ("b", "a")),
        ("names", ["a,b"], ("a,b",)),
        ("switch_or_always", " Always", "always"),
        ("switch_or_always", "off", False),
        ("switch_or_networks", False, False),
        ("switch_or_networks", "YES", True),
        ("switch_or_networks", "0", False),
        ("switch_or_networks", ["10.1.2.3/16", "::1"], "10.1.0.0/16,::1/128"),
        ("proxies", "None", "none"),
        ("proxies", "*", "*"),
        ("proxies", "10.0.0.1 10.1.2.3/16", "10.0.0.1/32,10.1.0.0/16"),
        ("url_prefix", " ops//Rota.v2/ ", "/ops/Rota.v2"),
        ("url_prefix", "/", ""),
        ("version", 4, "4"),
        ("version", "4.10.1", "4.10.1"),
        ("image_digest", DIGEST, DIGEST),
        ("proxy", " proxy.example:3128", "proxy.example:3128"),
        ("token", "a b~\n", "a b~"),
        ("kind_name", "k" * 200, "k" * 200),
        ("schema_name", "_" * 41, "_" * 41),
        ("metric_prefix", "A" * 41, "A" * 41),
        ("one_of", " WARN", "warning"),
        ("whole", 0, 0),
        ("whole", " +1000 ", 1000),
        ("number", "5e-1", 0.5),
        ("number", 1000, 1000.0),
        ("decimal", 0.1, Decimal("0.1")),
        ("decimal", 0, Decimal(0)),
        ("decimal", "1_000", Decimal(1000)),
        ("decimal", 0.000001, Decimal("0.000001")),
        ("percent", "12.5 %", Decimal("0.125")),
        ("percent", "100%", Decimal(1)),
        ("seconds", "90", 90.0),
        ("seconds", "1h", 3600.0),
        ("days", "7", 7.0),
        ("days", "12h", 0.5),
        ("mebibytes", "64", 64),
        ("mebibytes", "1Gi", 1024),
    ],
    ids=lambda value: ascii(value)[:24],
)
def test_a_valid_value_is_converted(name, given, converted):
    found = CHECKS[name](given)
    assert (found, type(found)) == (converted, type(converted))


@pytest.mark.parametrize(
    ("words", "value"), [((True, 1, "1", " True", "YES", "on"), True), ((False, 0, "0", "False ", "NO", "off"), False)]
)
def test_a_switch_has_several_spellings(words, value):
    assert all(checks.switch(word) is value for word in words)


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("text", ["\ufeff", b"a"]),
        ("switch", ["", "y", 1.0, None, "always"]),
        ("switch_or_networks", [",", "true,10.0.0.1"]),
        ("proxies", ["*,10.0.0.1"]),
        ("url_prefix", ["/a/../b", "/.", "/a b", "/a?b", "/" + "a" * 101]),
        ("version", ["4.", "1.2.3.4"]),
        ("image_digest", [DIGEST[:-1], DIGEST + "0", DIGEST.upper()]),
        ("kind_name", ["k" * 201, "a\x00"]),
        ("whole", [-1, 1001, 1.0, False, "1_0"]),
        ("number", [0.49, 1000.1, True, None]),
        ("decimal", ["1000.000001", "0.0000011", "1%", "١"]),
        ("percent", ["100.1%", "0.00001%"]),
        ("seconds", ["999ms", "61m"]),
        ("days", ["11h", "8"]),
        ("mebibytes", ["1025Mi", 1.5]),
    ],
)
def test_an_invalid_value_is_refused_with_advice(name, values):
    for value in values:
        with pytest.raises(ValueError, match=r"^use "):
            CHECKS[name](value)


@pytest.mark.parametrize(
    ("name", "allowed", "advice"),
    [
        ("one_of", "info, warning or error", "use info, warning or error"),
        ("whole", "0 to 1,000", "use a whole number from 0 to 1,000"),
        ("number", "0.5 to 1,000", "use a number from 0.5 to 1,000"),
        ("percent", "0 to 1", "use a number from 0 to 1 with at most 6 decimals, such as 0.25 or 25%"),
        ("decimal", "0 to 1,000", "use a number from 0 to 1,000 with at most 6 decimals, such as 2 or 0.25"),
    ],
)
def test_the_reference_and_the_error_describe_the_same_values(name, allowed, advice):
    with pytest.raises(ValueError) as raised:
        CHECKS[name]("many")
    assert (CHECKS[name].allowed, str(raised.value)) == (allowed, advice)
