"""What a call may read of the values on which its jobs differ."""

import copy
import json
from contextlib import suppress
from datetime import date

import pytest
from msgspec import structs

import rota
from rota.queue.arguments.metadata import with_metadata
from rota.worker.chunks.call_reads import CallReads, JobsDiffer, read_of
from tests.unit.worker.completions.test_transitions import claimed

DAY = date(2030, 1, 1)


def reads_of(*metadata):
    jobs = [structs.replace(claimed(), trace=with_metadata(f"trace{n}", one)) for n, one in enumerate(metadata)]
    return CallReads(jobs)


def test_equal_metadata_is_a_plain_dict():
    metadata = reads_of({"day": DAY}, {"day": DAY}).metadata()
    assert (type(metadata), metadata) == (dict, {"day": DAY})


def test_shared_and_missing_entries_can_be_read():
    reads = reads_of({"day": DAY, "user": 1}, {"day": DAY, "user": 2})
    metadata = reads.metadata()
    assert (metadata["day"], metadata.get("other"), None in metadata) == (DAY, None, False)
    reads.check([None, {"a": 1}, ValueError(), rota.Fail()])


@pytest.mark.parametrize(
    ("one", "other"),
    [({"a": 1}, {"a": 2}), ({"a": 1}, {"a": True}), ({}, {"a": None}), ({"a": DAY}, {"a": DAY.isoformat()})],
)
def test_reading_an_entry_that_differs_counts_even_if_it_is_caught(one, other):
    reads = reads_of(one, other)
    with pytest.raises(JobsDiffer), suppress(Exception):
        reads.metadata().get("a")
    with pytest.raises(JobsDiffer):
        reads.check()
    assert read_of(reads.regroup) == "ctx.metadata['a']"


@pytest.mark.parametrize(
    "use", [dict, list, len, repr, copy.deepcopy, json.dumps, lambda m: m.copy(), lambda m: {} | m, lambda m: m == {}]
)
def test_any_other_use_reads_all_entries(use):
    reads = reads_of({"a": 1}, {"a": 2})
    with suppress(BaseException):
        use(reads.metadata())
    assert (reads.regroup.regroups, reads.regroup.regroup_key) == (True, None)
    assert read_of(reads.regroup) == "ctx.metadata"


def test_after_the_task_has_returned_a_read_gets_the_first_value():
    reads = reads_of({"a": 1}, {"a": 2})
    reads.has_returned = True
    assert (reads.metadata(), reads.saw_only_first, reads.regroup) == ({"a": 1}, True, None)


def test_only_a_field_that_differs_ends_the_call():
    reads = CallReads([structs.replace(claimed(), priority=priority, tenant="acme") for priority in (1, 2)])
    assert reads.field("tenant") == "acme"
    reads.check()
    with pytest.raises(JobsDiffer):
        reads.field("priority")
    assert read_of(reads.regroup) == "ctx.job.priority"


@pytest.mark.parametrize("entry", [lambda m: m, lambda m: {"seen": [m]}])
def test_returning_the_metadata_reads_it(entry):
    reads = reads_of({"a": 1}, {"a": 2})
    with pytest.raises(JobsDiffer):
        reads.check([None, entry(reads.metadata())])
