"""The checks of `rota doctor` for sequences and indexes."""

import pytest

from rota.queue.monitor.health import Level
from rota.queue.monitor.storage_health import IndexHealth, SequenceHealth, examine_indexes, examine_sequences


def sequence_checks(*lags):
    sequences = [SequenceHealth(f"s{number}", f"t{number}", "max(id)", one) for number, one in enumerate(lags)]
    return list(examine_sequences(sequences))


def empty_index(name, size_bytes, *, abandoned=False):
    return IndexHealth(name, size_bytes, table_rows=0, key_bytes=16, abandoned=abandoned)


def test_sequences_are_called_healthy_only_if_all_could_be_read():
    assert [check.words for check in sequence_checks(False, False)] == ["none lags behind its table"]
    assert [check.words for check in sequence_checks(False, None)] == [
        "1 of 2 checked; the schema's owner can check all"
    ]


def test_lagging_sequences_get_statements_that_only_move_them_forward():
    (check,) = sequence_checks(True, False, True)
    assert check.level is Level.NOTE
    assert check.words.endswith("can be wrong: s0, s2")
    assert check.advice == (
        "As the schema's owner, run: SELECT setval('s0', greatest(max(id), nextval('s0'))) FROM t0; "
        "SELECT setval('s2', greatest(max(id), nextval('s2'))) FROM t2;"
    )


def test_a_lagging_sequence_and_an_unreadable_one_are_both_reported():
    assert [check.level for check in sequence_checks(True, None)] == [Level.NOTE, Level.OK]


@pytest.mark.parametrize(
    ("size_bytes", "rows", "bloated"),
    [
        (500_000, 0, False),
        (500_001, 0, True),
        (2_400_000, 10_000, False),
        (2_400_001, 10_000, True),
        (10**9, None, False),
    ],
)
def test_an_index_is_bloated_beyond_ten_times_its_entries_unless_it_is_small(size_bytes, rows, bloated):
    assert IndexHealth("i", size_bytes, rows, key_bytes=8, abandoned=False).bloated is bloated


def test_bloat_is_reported_from_five_megabytes_in_total():
    others = [empty_index("a", 3_000_000), empty_index("small", 400_000)]
    (check,) = examine_indexes([*others, empty_index("b", 1_999_999)])
    assert (check.level, check.words) == (Level.OK, "no bloat found")
    (check,) = examine_indexes([*others, empty_index("b", 2_000_000)])
    assert (check.level, check.words) == (Level.NOTE, "5 MB of indexes are mostly empty, as after a spike of jobs")
    assert check.advice.endswith("run: REINDEX INDEX CONCURRENTLY a; REINDEX INDEX CONCURRENTLY b;")


def test_an_abandoned_index_is_dropped_and_not_rebuilt():
    (check,) = examine_indexes([empty_index("a_ccnew", 9_000_000, abandoned=True)])
    assert check.level is Level.NOTE
    assert check.advice.endswith("run: DROP INDEX CONCURRENTLY a_ccnew;")
