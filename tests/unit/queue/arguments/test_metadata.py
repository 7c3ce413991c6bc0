"""A job's metadata shares a column with its trace context."""

import pytest

from rota.io import tracing
from rota.queue.arguments.metadata import metadata_of, with_metadata, with_trace_context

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
