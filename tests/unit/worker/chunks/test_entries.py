"""What a chunk task may return."""

from array import array
from random import Random

import pytest

import rota
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import Outcome
from rota.worker.chunks.entries import entries_of, settle_entry
from tests.unit.worker.completions.test_transitions import claimed


class Table(list):
    columns = ("a", "b")


@pytest.mark.parametrize(
    ("returned", "entries"), [(None, [None, None]), ([1, 2], [1, 2]), ((1, 2), [1, 2]), (array("i", [1, 2]), [1, 2])]
)
def test_a_sequence_has_an_entry_for_each_item(returned, entries):
    assert list(entries_of(returned, 2)) == entries


@pytest.mark.parametrize("returned", ["ab", b"ab", {0: 1, 1: 2}, {1, 2}, iter([1, 2]), 2, ValueError(), Table("ab")])
def test_another_type_is_an_error(returned):
    with pytest.raises(TypeError, match="one entry for each item"):
        entries_of(returned, 2)


@pytest.mark.parametrize("returned", [[], [1], [1, 2, 3]])
def test_another_length_is_an_error(returned):
    with pytest.raises(ValueError, match=f"{len(returned)} entries for 2 items"):
        entries_of(returned, 2)


def test_a_bare_outcome_counts_as_raised():
    with pytest.raises(rota.Fail):
        entries_of(rota.Fail("no"), 2)


@pytest.mark.parametrize(
    ("entry", "outcome"),
    [(7, Outcome.DONE), (ValueError(), Outcome.RETRY), (KeyError(), Outcome.FAILED), (rota.Fail(), Outcome.FAILED)],
)
def test_an_exception_counts_as_raised_by_its_job(entry, outcome):
    kind = KindSettings("work", fail_on=(KeyError,))
    assert settle_entry(claimed(), entry, kind=kind, random=Random(0)).outcome is outcome
