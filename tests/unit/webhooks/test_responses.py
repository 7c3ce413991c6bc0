"""What a target's response means for its delivery."""

import pytest

from rota.webhooks.responses import retry_after_s


@pytest.mark.parametrize(
    ("header", "wait_s"),
    [
        (" 120 ", 120),
        ("9" * 400, 3600),
        ("Thu, 01 Jan 1970 00:10:00 GMT", 540),
        ("Thu, 01 Jan 1970 00:00:00 GMT", 0),
        ("-5", 0),
        ("nan", 0),
        ("soon", 0),
        ("", 0),
    ],
)
def test_retry_after_is_seconds_or_a_date_within_a_bound(header, wait_s):
    assert retry_after_s(header, now=60) == wait_s
