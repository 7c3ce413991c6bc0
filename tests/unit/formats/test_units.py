"""Durations, sizes and booleans as people write them."""

import pytest

from rota.formats.units import DAY_S, MIB, MINUTE_S, parse_boolean, parse_duration, parse_size


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("30", 30), (" 0.5\n", 0.5), ("1e3", 1000), ("30s", 30), ("30 S", 30), ("100ms", 0.1), ("5m", 300), ("5M", 300),
        ("5 min", 300), ("1h30m", 5400), ("1h 30m 5s", 5405), ("1.5 hours", 5400), ("7d", 604_800), ("2w", 1_209_600),
        ("PT5M", 300), ("P1DT2H", 93_600),
    ],
)  # fmt: skip
def test_a_duration_is_parsed_to_seconds(text, seconds):
    assert parse_duration(text) == seconds


def test_a_plain_number_has_the_unit_of_the_setting():
    assert [parse_duration(text, unit_s=DAY_S) for text in ("7", "7d", "12h")] == [7, 7, 0.5]
    assert parse_duration("2h", unit_s=MINUTE_S) == 120


@pytest.mark.parametrize(
    "text", ["", "s", "soon", "1h30", "-5s", "1,5h", "nan", "inf", "3 months", "P1M", "PT", "9" * 101 + "s"]
)
def test_other_text_is_not_a_duration(text):
    with pytest.raises(ValueError, match="use a duration such as 30s"):
        parse_duration(text)


def test_a_capital_m_is_not_taken_for_minutes_where_months_are_likely():
    with pytest.raises(ValueError, match="months or minutes"):
        parse_duration("3M", unit_s=DAY_S)


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("1024", 1024),
        ("10 B", 10),
        ("64k", 64_000),
        ("64Ki", 65_536),
        ("512Mi", 512 * MIB),
        ("512 MiB", 512 * MIB),
        ("512mib", 512 * MIB),
        ("512M", 512_000_000),
        ("2GB", 2_000_000_000),
        ("1.5Gi", 1536 * MIB),
        ("1TiB", 1024**4),
    ],
)
def test_a_size_is_parsed_to_bytes(text, size):
    assert parse_size(text) == size


def test_a_size_is_rounded_up_to_the_unit_of_the_setting():
    assert [parse_size(text, unit_bytes=MIB) for text in ("512", "512Mi", "2Gi", "2GB", "1k")] == [
        512,
        512,
        2048,
        1908,
        1,
    ]


@pytest.mark.parametrize("text", ["", "Mi", "1.5", "1,5G", "-1Gi", "5 parsecs", "9" * 101])
def test_other_text_is_not_a_size(text):
    with pytest.raises(ValueError, match="use a size such as 512Mi"):
        parse_size(text)


def test_booleans_are_parsed_in_any_case():
    assert all(parse_boolean(text) for text in ("true", "True", "YES", "on", " 1\n"))
    assert not any(parse_boolean(text) for text in ("false", "FALSE", "no", "Off", "0"))
    with pytest.raises(ValueError, match="use true or false"):
        parse_boolean("maybe")
