"""Payload filters are read as people write them, and filters survive being stored."""

import json
from datetime import UTC, datetime
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.errors import SettingsError
from rota.queue.job import State
from rota.queue.monitor.search import HIGHEST_ID, LOWEST_ID, PayloadMatch, SearchFilter, SearchPage


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("id=42", PayloadMatch(("id",), "42")),
        ("\ufeff order . id == 42\r\n", PayloadMatch(("order", "id"), "42")),
        ("$.items[0].sku='A 1'", PayloadMatch(("items", "0", "sku"), "A 1", string=True)),
        ('"a.b".c=" x"', PayloadMatch(("a.b", "c"), " x", string=True)),
        ("url=https://example.com/?a=b", PayloadMatch(("url",), "https://example.com/?a=b")),
        ("first name=Zoë", PayloadMatch(("first name",), "Zoë")),
    ],
)
def test_payload_filter_is_parsed(text: str, expected: PayloadMatch) -> None:
    assert PayloadMatch.parse(text) == expected


@pytest.mark.parametrize("text", ["", "42", "=1", "a..b=1", "a.=1", '"a=1', "a[x]=1", "a=\0", r'a="\u0000"', r'a="\x"'])
def test_invalid_payload_filter_is_refused_with_an_example(text: str) -> None:
    with pytest.raises(SettingsError, match="FIELD=VALUE"):
        PayloadMatch.parse(text)


def test_oversized_filters_are_refused() -> None:
    with pytest.raises(SettingsError, match="2,000 characters"):
        PayloadMatch.parse("a=" + "x" * 2000)
    with pytest.raises(SettingsError, match="at most 10"):
        SearchFilter(payload=(PayloadMatch(("a",), "1"),) * 11)


@given(st.text(alphabet="a0 .=\"'[]\\$é", max_size=12))
def test_a_parsed_filter_is_written_so_that_it_parses_the_same(text: str) -> None:
    try:
        match = PayloadMatch.parse(text)
    except SettingsError:
        return
    assert PayloadMatch.parse(str(match)) == match


def test_a_filter_can_be_stored_as_json() -> None:
    wanted = SearchFilter(
        kinds=("mail",),
        states=(State.FAILED,),
        as_of=datetime(2024, 1, 1, tzinfo=UTC),
        batch_id=UUID(int=1),
        payload=(PayloadMatch.parse('a.b="1"'),),
    )
    assert SearchFilter.from_plain(json.loads(json.dumps(wanted.plain()))) == wanted


def test_extreme_times_and_ids_are_handled() -> None:
    lowest, above = SearchFilter(since=datetime(1, 1, 1, tzinfo=UTC), until=datetime(9999, 12, 31, tzinfo=UTC)).id_range
    assert lowest == LOWEST_ID < above < HIGHEST_ID
    assert SearchPage([], UUID("ffffffff-ffff-7fff-bfff-ffffffffffff"), partial=True, examined=1).reached is None
