"""The size limits of JSON input apply before it is parsed."""

import tracemalloc

import pytest

from rota.cli.queue import json_input
from rota.errors import PayloadError, SettingsError
from rota.queue.payloads.codec import PAYLOAD_BYTES_MAX


@pytest.mark.parametrize("end", ["{}]", "{"])
def test_an_oversized_value_is_refused_without_parsing_it(end):
    text = "[" + '{"a":1.5},' * 2_000_000 + end
    tracemalloc.start()
    try:
        with pytest.raises(PayloadError, match="at most 16,777,216 are allowed"):
            json_input.checked(text)
        assert tracemalloc.get_traced_memory()[1] < 1_000_000
    finally:
        tracemalloc.stop()


def test_whitespace_and_escapes_do_not_count():
    count = PAYLOAD_BYTES_MAX // 5
    assert json_input.checked('"' + "\\u0061" * count + '"' + " " * PAYLOAD_BYTES_MAX) == '"' + "a" * count + '"'


def test_lines_are_numbered_and_limited(monkeypatch):
    monkeypatch.setattr(json_input, "JOBS_MAX", 3)
    assert json_input.split("\n \n 1\n2\n\n\t\n3", source="a") == [(3, " 1"), (4, "2"), (7, "3")]
    with pytest.raises(SettingsError, match="more than 3 lines"):
        json_input.split("1\n" * 4, source="a")
