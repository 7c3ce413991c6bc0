"""Which errors of a replayed enqueue are about a time that has passed since the first run."""

from datetime import UTC, date, datetime, timedelta

import pytest

from rota.queue.payloads.expiry import has_expired

NOON = datetime(2026, 6, 1, 12, tzinfo=UTC)
WEEK = timedelta(days=7)


@pytest.mark.parametrize(
    ("value", "path", "expected"),
    [
        ({"at": NOON}, "$.at", True),
        ({"at": NOON.date()}, "$.at", True),
        ({"rows": [{"at": NOON.isoformat()}]}, "$.rows[0].at", True),
        ({"row": {"at": NOON, "seat": "A1"}}, "$.row", True),
        ({"row": {"at": NOON, "seat": "A1"}}, "$.row.seat", False),
        ({"row": {"at": NOON}}, "$.row.missing", False),
        ({"at": NOON - 2 * WEEK}, "$.at", False),
        ({"at": NOON + 2 * WEEK}, "$.at", False),
        ({"at": NOON - WEEK}, "$.at", False),
        ({"at": NOON + WEEK}, "$.at", True),
        ({"at": date.min}, "$.at", False),
    ],
)
def test_only_an_error_about_a_time_that_has_passed_since_counts_as_expired(value, path, expected):
    assert has_expired(value, path, since=NOON - WEEK, now=NOON + WEEK) is expected
