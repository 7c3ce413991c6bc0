"""A running job recognizes the records that it has received, field by field."""

from contextvars import copy_context
from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from rota.queue.outcomes import CONTEXT
from rota.queue.payloads.note import Note, Snapshot, checksum_of
from rota.queue.payloads.received import Match, Received, from_steps, match


@dataclass
class Seat:
    row: str
    number: int


class Run:
    """Stands for the steps of one run."""


SEAT = Note(type=f"{__name__}:Seat", rules={"row": 0, "number": 0})
TWO_SEATS = '[{"row": "A", "number": 1}, {"row": "B", "number": 2}]'


def in_job(function, *arguments, payload=None, run=None):
    payload_text = None if payload is None else SimpleNamespace(received=payload)
    context = copy_context()
    context.run(CONTEXT.set, SimpleNamespace(_host=SimpleNamespace(steps=run, payload_text=payload_text)))
    return context.run(function, *arguments)


def received(text, note):
    values = Received()
    values.add(text, note)
    return values


@pytest.mark.parametrize(
    ("seat", "fields", "is_whole"),
    [
        (Seat("A", 1), {"row", "number"}, True),
        (Seat("A", 2), {"row", "number"}, False),
        (Seat("A", 3), {"row"}, False),
        (Seat("C", 3), set(), False),
    ],
)
def test_a_match_is_whole_only_if_one_record_has_all_the_values(seat, fields, is_whole):
    payload = received(TWO_SEATS, Note(each=SEAT, checksum=1))
    assert in_job(match, seat, payload=payload) == Match(fields, is_whole)


def test_nothing_matches_outside_a_job():
    assert match(Seat("A", 1)) == Match()


def test_the_results_of_steps_count_only_in_their_run():
    run = Run()
    in_job(from_steps, run=run).add(TWO_SEATS, Note(each=SEAT, checksum=1))
    assert in_job(match, Seat("A", 1), run=run).is_whole
    assert in_job(match, Seat("A", 1), run=Run()) == Match()


def test_a_snapshot_counts_instead_of_the_stored_value():
    payload = received(TWO_SEATS, Note(snapshot=Snapshot(0, 0, SEAT, '{"row": "C", "number": 3}')))
    assert in_job(match, Seat("C", 3), payload=payload).is_whole
    assert in_job(match, Seat("A", 1), payload=payload) == Match()


def test_a_value_without_a_checksum_is_not_indexed():
    assert in_job(match, Seat("A", 1), payload=received(TWO_SEATS, Note(each=SEAT))) == Match()


def test_root_models_are_indexed_also_if_they_are_added_after_a_query():
    note, field = Note(type="shop:Ids", rules={"root": 0}, checksum=1), ("shop:Ids", "root", checksum_of([1]))
    values = received("[1]", note)
    assert len(values.records_with(field)) == 1
    values.add("[1]", note)
    assert len(values.records_with(field)) == 2
