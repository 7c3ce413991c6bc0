"""Who has written a journal last, and when it may be deleted."""

import pytest

from rota.runners.journal.marker import ABANDONED_AFTER_S, Marker, is_due, is_later_try, read_marker

STORED = b'{"writer": "w", "iteration": "1", "queue": "q", "entries": 2, "usedAt": 100}'


def marker(queue="q", iteration="1", **more):
    return Marker(writer="w", iteration=iteration, queue=queue, entries=2, used_at=100, **more)


def test_a_marker_needs_only_its_required_fields():
    assert read_marker(STORED) == marker(ended=False, restarted_at=0)


@pytest.mark.parametrize("data", [b"", b"{}", b"\xff", STORED.replace(b"2", b"-2")])
def test_a_malformed_marker_is_none(data):
    assert read_marker(data) is None


@pytest.mark.parametrize(
    ("written", "queue", "iteration", "later"),
    [
        (marker("q", "10"), "q", "9", True),
        (marker("q", "9"), "q", "9", False),
        (marker("q", "9"), "q", "10", False),
        (marker("other", "10"), "q", "9", False),
        (marker(None, "10"), None, "9", False),
        (marker("q", "x"), "q", "9", False),
        (marker("q", "10"), "q", "x", False),
    ],
)
def test_only_the_numbered_tries_of_one_queue_are_compared(written, queue, iteration, later):
    assert is_later_try(written, queue=queue, iteration=iteration) is later


@pytest.mark.parametrize(
    ("written", "idle_s", "due"),
    [
        (marker("q"), 0, True),
        (marker("other"), ABANDONED_AFTER_S, False),
        (marker("other", ended=True), 0, True),
        (marker(None), ABANDONED_AFTER_S - 1, False),
        (marker(None), ABANDONED_AFTER_S, True),
    ],
)
def test_a_journal_is_due_if_it_has_ended_is_abandoned_or_belongs_to_this_queue(written, idle_s, due):
    assert is_due(written, queue="q", now=100 + idle_s) is due
