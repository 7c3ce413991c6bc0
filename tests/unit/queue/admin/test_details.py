"""The stored values that a job's page shows."""

import pytest

from rota.queue.admin.details import TEXT_CHARS_MAX, JobDetails, StoredJson, describe_chunk, progress_of
from tests.unit.queue.stored_job import job_row


def test_indenting_keeps_every_digit():
    stored = StoredJson('{"a":1.10,"b":12345678901234567890123}', complete=True)
    assert stored.indented == '{\n  "a": 1.10,\n  "b": 12345678901234567890123\n}'


@pytest.mark.parametrize(
    "stored",
    [
        pytest.param(StoredJson("[1,2]", complete=False), id="incomplete"),
        pytest.param(StoredJson('{"a":', complete=True), id="invalid"),
        pytest.param(StoredJson("[" * 50 + "1," * (TEXT_CHARS_MAX // 20) + "1" + "]" * 50, complete=True), id="deep"),
    ],
)
def test_a_text_that_cannot_be_indented_stays_as_it_is(stored):
    assert stored.indented == stored.text


def test_metadata_is_hidden_with_the_payload():
    job = job_row(trace='context\n{"user":7}')
    assert JobDetails(job, contents_shown=True).metadata == StoredJson('{"user":7}', complete=True)
    assert JobDetails(job, contents_shown=False).metadata is None
    assert JobDetails(job_row(trace="context"), contents_shown=True).metadata is None


def test_progress_is_shown_once_it_is_reported():
    assert JobDetails(job_row(), contents_shown=True).progress is None
    assert JobDetails(job_row(progress="{}"), contents_shown=True).progress == StoredJson("{}", complete=True)


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        (None, (None, None)),
        ('{"fraction": 0.25, "text": "copying"}', (0.25, "copying")),
        ('{"fraction": 0}', (0.0, None)),
        ('{"fraction": 7}', (1.0, None)),
        ('{"fraction": -0.5}', (0.0, None)),
        ('{"fraction": "0.5", "text": 5}', (None, None)),
        ("[0.5]", (None, None)),
    ],
)
def test_progress_is_a_fraction_from_0_to_1_and_a_text(stored, shown):
    assert progress_of(job_row(progress=stored)) == shown


@pytest.mark.parametrize(
    ("size", "size_max", "words"),
    [
        (None, None, None),
        (1, 1, "runs alone"),
        (8, 16, "one of 8 jobs that were claimed together"),
        (None, 1, "split off to run alone"),
        (None, 16, "split to at most 16 jobs"),
    ],
)
def test_a_chunk_is_described_by_its_size_or_else_by_its_limit(size, size_max, words):
    assert describe_chunk(size, size_max) == words
