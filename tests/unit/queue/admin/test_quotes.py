"""Finding hidden values in text."""

import html
import json
from urllib.parse import quote, quote_plus

import pytest

from rota.queue.admin.quotes import NOT_EXAMINED, VALUES_MAX, Quotes

VALUE = "zz 'é\"/\\<zz"


@pytest.mark.parametrize(
    "write", [str, repr, json.dumps, quote, quote_plus, html.escape, lambda value: repr(value.encode())]
)
def test_a_value_is_found_as_programs_write_it(write):
    assert "zz" not in Quotes([VALUE]).mask(f"bad {write(VALUE)}!")


@pytest.mark.parametrize(
    ("values", "text", "masked"),
    [
        (["123"], "code 123, line 1234", "code (hidden), line 1234"),
        (["1", " "], "line 1", "line 1"),
        (["s3cret"], "xs3cretx", "x(hidden)x"),
        (["abcdef", "defghi"], "abcdefghi abcdef", "(hidden) (hidden)"),
        (["0123456789abcdef"], "'01234...cdef' 0123…", "'(hidden)...(hidden)' (hidden)…"),
        (["testing123"], "a test", "a test"),
        (["BEGIN\n0123456789abcdef\nEND"], "bad 0123456789abcdef", "bad (hidden)"),
    ],
)
def test_what_counts_as_a_quote(values, text, masked):
    assert Quotes(values).mask(text) == masked


def test_a_cut_text_may_end_in_a_value():
    assert Quotes(["testing123"]).mask("a test", is_cut=True) == "a (hidden)"


def test_too_many_values_hide_every_text():
    assert Quotes(f"value {number}" for number in range(VALUES_MAX + 1)).mask("text") == NOT_EXAMINED
