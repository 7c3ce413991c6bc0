"""The start conditions of an enqueue: their ranges, and the form in which they are stored."""

from datetime import UTC, datetime, timedelta, timezone

import pytest

from rota.errors import EnqueueError
from rota.queue.arguments.validation import DELAY_S_MAX
from rota.queue.conditions import Conditions, KeyLimit, checked_conditions, checked_hold, describe_limit
from rota.queue.limits import Rate
from tests.unit.queue.stored_job import NOW


def check(queue=None, expires=None, order_key=None, key_limit=None):
    return checked_conditions(queue, expires, order_key, key_limit)


def test_each_option_reaches_its_own_fields():
    assert check() == Conditions()
    assert check("mail", 5, "o", KeyLimit("k", concurrency=2, rate=Rate(3, 60))) == Conditions(
        queue="mail", expires_s=5, order_key="o", limit_key="k", key_concurrency=2, key_rate_count=3, key_rate_s=60
    )


@pytest.mark.parametrize(("given", "seconds"), [(0.001, 0.001), (timedelta(hours=1), 3600), (DELAY_S_MAX, DELAY_S_MAX)])
def test_a_duration_is_stored_as_seconds(given, seconds):
    assert check(expires=given) == Conditions(expires_s=seconds)


def test_a_deadline_is_stored_in_utc():
    stored = check(expires=NOW.astimezone(timezone(timedelta(hours=2))))
    assert stored == Conditions(expires_at=NOW)
    assert stored.expires_at.utcoffset() == timedelta(0)


@pytest.mark.parametrize(
    "expires", [0.0009, DELAY_S_MAX + 1, datetime(1, 6, 1, tzinfo=UTC), datetime(9999, 1, 1, tzinfo=UTC)]
)
def test_a_deadline_outside_the_range_is_refused(expires):
    with pytest.raises(EnqueueError, match="Invalid expires"):
        check(expires=expires)


@pytest.mark.parametrize(("count", "per_s"), [(1, 1), (100_000, 86_400)])
def test_a_key_may_have_only_a_concurrency_or_only_a_rate(count, per_s):
    assert check(key_limit=KeyLimit("k", concurrency=count)) == Conditions(limit_key="k", key_concurrency=count)
    by_rate = check(key_limit=KeyLimit("k", rate=Rate(count, per_s)))
    assert by_rate == Conditions(limit_key="k", key_rate_count=count, key_rate_s=per_s)


@pytest.mark.parametrize(
    ("limit", "part"),
    [
        (KeyLimit("", concurrency=1), "key of key_limit"),
        (KeyLimit("k", concurrency=100_001), "concurrency"),
        (KeyLimit("k", concurrency=1.5), "concurrency"),
        (KeyLimit("k", rate=Rate(0)), "rate"),
        (KeyLimit("k", rate=Rate(100_001)), "rate"),
        (KeyLimit("k", rate=Rate(1, 0.5)), "rate"),
        (KeyLimit("k", rate=Rate(1, 86_401)), "rate"),
    ],
)
def test_the_invalid_part_of_a_key_limit_is_named(limit, part):
    with pytest.raises(EnqueueError, match=f"Invalid {part}"):
        check(key_limit=limit)


def test_a_key_is_held_for_zero_seconds_or_more():
    assert checked_hold("k", 0) == ("k", 0.0)
    assert checked_hold("k", timedelta(minutes=1)) == ("k", 60.0)
    with pytest.raises(EnqueueError, match="Invalid for_s=-1"):
        checked_hold("k", -1)
    with pytest.raises(EnqueueError, match="Invalid key"):
        checked_hold("", 1)


@pytest.mark.parametrize(
    ("limits", "words"),
    [
        ((3, 10, 60.0), "3 at once and 10 starts in 60 s"),
        ((1000, None, None), "1,000 at once"),
        ((None, 1, 1.5), "1 start in 1.5 s"),
        ((None, None, None), ""),
    ],
)
def test_a_description_has_the_limits_that_are_set(limits, words):
    assert describe_limit(*limits) == words
