"""The values that apply to a call with several jobs."""

import pytest
from msgspec import structs

from rota.queue.arguments.metadata import sent_metadata, trace_context_of
from rota.queue.declarations.kind_settings import KindSettings
from rota.worker.chunks.call_job import call_job
from tests.unit.worker.completions.test_transitions import claimed


def call_of(field, values, **settings):
    jobs = [structs.replace(claimed(number=number), **{field: value}) for number, value in enumerate(values, 1)]
    return call_job(jobs, KindSettings("work", **settings))


@pytest.mark.parametrize(
    ("own", "of_task", "expected"),
    [([None, None], 5, None), ([9, 3], 1, 3), ([9, None], 5, 5), ([None, 9], None, 9), ([9], 5, 9)],
)
def test_the_shortest_timeout_applies(own, of_task, expected):
    assert call_of("timeout_s", own, timeout_s=of_task).timeout_s == expected


@pytest.mark.parametrize(
    ("traces", "metadata"),
    [
        (['one\n{"a":1,"b":1}', 'two\n{"a":1,"b":2}', '\n{"a":1,"c":3}'], {"a": 1}),
        (['one\n{"a":1}', 'one\n{"a":1}'], {"a": 1}),
        (['one\n{"a":1}', None], {}),
        (['one\n{"a":1}', "two"], {}),
    ],
)
def test_the_call_has_the_shared_metadata_and_no_jobs_trace(traces, metadata):
    trace = call_of("trace", traces).trace
    assert (sent_metadata(trace), trace_context_of(trace)) == (metadata, None)


def test_only_a_call_with_one_job_can_be_a_last_try():
    alone, shared = call_of("tries", [3]), call_of("tries", [3, 3])
    assert alone.tries == alone.max_tries
    assert shared.tries < shared.max_tries


def test_a_call_is_as_suspect_as_its_most_suspect_job():
    assert call_of("crashes", [None, 2]).crashes == 2
    assert call_of("crashes", [None, None]).crashes is None
