"""A job's metadata shares a column with its trace context."""

from decimal import Decimal

import pytest

import rota
from rota.io import tracing
from rota.queue.arguments.metadata import (
    METADATA_BYTES_MAX,
    REVOKED,
    as_revoked,
    metadata_json,
    metadata_of,
    sent_metadata,
    with_metadata,
    with_trace_context,
)

PARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


@pytest.mark.parametrize("context", [None, PARENT, f"{PARENT} vendor=1"])
def test_the_trace_context_and_the_metadata_do_not_disturb_each_other(context):
    metadata = {"text": "two\nlines"}
    trace = with_metadata(context, metadata)
    assert metadata_of(trace) == metadata_of(with_trace_context(trace, PARENT)) == metadata
    assert tracing._injected(tracing._extracted(trace)) == with_metadata(trace, {}) == context


@pytest.mark.parametrize("trace", [None, PARENT, "\nnot JSON", "\n[1]", '\n{"a": NaN}'])
def test_any_other_text_has_no_metadata(trace):
    assert metadata_of(trace) == {}


def test_the_notes_on_metadata_go_with_it_and_are_not_shown():
    metadata = {"price": Decimal("1.50"), "row": (1, 2)}
    trace = with_trace_context(with_metadata(None, metadata), PARENT)
    assert sent_metadata(trace) == metadata
    assert sent_metadata(as_revoked(trace)) == metadata | {REVOKED: True}
    assert metadata_of(trace) == {"price": "1.50", "row": [1, 2]}
    assert metadata_json(trace) == '{"price":"1.50","row":[1,2]}'


def test_plain_metadata_has_no_notes():
    assert with_metadata(None, {"b": [1], "a": None}) == '\n{"b":[1],"a":null}'


def test_metadata_cannot_bring_its_own_notes():
    with pytest.raises(rota.EnqueueError, match="which Rota sets"):
        with_metadata(None, {"$notes": {}})


def test_the_notes_count_towards_the_limit():
    padding = "x" * (METADATA_BYTES_MAX - 30)
    assert metadata_of(with_metadata(None, {"a": padding, "b": "1"}))["b"] == "1"
    with pytest.raises(rota.PayloadError, match="metadata with the notes on its types"):
        with_metadata(None, {"a": padding, "b": Decimal(1)})
