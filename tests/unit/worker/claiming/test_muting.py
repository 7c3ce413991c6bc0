"""When a worker mutes a kind's notifications and polls for it instead."""

import pytest

from rota.worker.claiming.muting import LINGER_PAUSE_S, MUTE_S, PAUSE_MAX_S, PAUSE_MIN_S, Muting


def notify(muting, count, *, kind="a", now=0.0, gets=1):
    for _ in range(count):
        muting.notified(kind, now=now)
        muting.claimed[kind] += gets


def review(muting, now):
    assert muting.is_review_due(now)
    if (wanted := muting.review(now=now)) is not None:
        muting.record(wanted, wanted, now=now)
    return wanted


@pytest.fixture
def muting():
    """Has muted `a` at time 0."""
    muting = Muting()
    notify(muting, 100)
    review(muting, 0)
    return muting


@pytest.mark.parametrize(
    ("workers", "gets", "needed"), [(1, 1, 100), (10, 1, 100), (50, 1, 20), (500, 1, 10), (1, 0, 150)]
)
def test_enough_notifications_in_a_second_start_the_muting(workers, gets, needed):
    muting = Muting(workers)
    for second in range(3):
        notify(muting, needed - 1, now=second, gets=gets)
        assert not muting.is_review_due(second)
    notify(muting, 1, now=2.9, gets=gets)
    assert review(muting, 2.9) == {"a"}


def test_rare_kinds_keep_their_notifications(muting):
    notify(muting, 2, kind="rare")
    notify(muting, 98, kind="b")
    assert review(muting, 0.1) == {"a", "b"}


def test_relayed_notifications_do_not_count(muting):
    notify(muting, 1000, gets=0)
    assert not muting.is_review_due(0.5)


def test_a_stream_renews_the_muting_before_it_expires(muting):
    writes = []
    for second in range(1, 5):
        muting.claimed["a"] += 60
        writes.append(review(muting, second))
    assert writes == [None, {"a"}, None, {"a"}]


@pytest.mark.parametrize(("jobs", "pause_s"), [(30, PAUSE_MAX_S), (100, 0.005), (10_000, PAUSE_MIN_S)])
def test_the_pause_follows_the_rate(muting, jobs, pause_s):
    muting.claimed["a"] += jobs
    review(muting, 1)
    assert muting.pause_s == pause_s


def test_a_kind_is_polled_for_until_its_muting_has_expired_and_it_is_forgotten(muting):
    muting.claimed["a"] += 59
    assert review(muting, 1) == set()
    assert muting.expired(now=MUTE_S - 0.1) == []
    assert muting.expired(now=MUTE_S) == muting.next_poll(now=MUTE_S) == ["a"]
    muting.forget(["a"])
    assert not muting.next_poll(now=9)
    assert not muting.is_review_due(9)


def test_lingering_kinds_are_polled_for_less_often(muting):
    notify(muting, 100, kind="b")
    assert review(muting, 1) == {"b"}
    polls = [set(muting.next_poll(now=now)) for now in (1, 1.01, 1.01 + LINGER_PAUSE_S)]
    assert polls == [{"a", "b"}, {"b"}, {"a", "b"}]


def test_a_lingering_kind_is_polled_for_exactly_one_pause_after_the_last_time():
    muting = Muting()
    muting.record("b", "ab", now=0)
    assert muting.muted == {"b"}, "a kind that was not asked for only lingers"
    polls = [set(muting.next_poll(now=now)) for now in (0, LINGER_PAUSE_S - 0.001, LINGER_PAUSE_S)]
    assert polls == [{"a", "b"}, {"b"}, {"a", "b"}]
    assert muting.expired(now=MUTE_S) == ["a"]


def test_without_a_muted_kind_every_poll_is_for_the_lingering_ones():
    muting = Muting()
    muting.record("", "a", now=0)
    assert [list(muting.next_poll(now=now)) for now in (0, 0.001)] == [["a"], ["a"]]


def test_a_window_of_a_muting_ends_only_with_its_review(muting):
    muting.claimed["a"] += 60
    assert not muting.is_review_due(0.999)
    notify(muting, 1, kind="b", now=1)
    assert review(muting, 1) is None


def test_three_notifications_make_a_kind_frequent(muting):
    notify(muting, 3, kind="b")
    notify(muting, 97, kind="c")
    assert review(muting, 0.1) == {"a", "b", "c"}
    assert muting.pause_s == PAUSE_MIN_S


def test_many_notifications_of_rare_kinds_start_no_review():
    muting = Muting()
    for number in range(200):
        notify(muting, 1, kind=str(number))
    assert not muting.is_review_due(0)


@pytest.mark.parametrize(
    ("claimed", "notified", "now", "expected"),
    [(120, 0, 2, "a"), (119, 0, 2, ""), (30, 30, 1, "ab"), (30, 29, 1, ""), (0, 99, 1, "")],
)
def test_a_muting_goes_on_while_the_jobs_of_its_old_and_new_kinds_keep_up_the_rate(
    muting, claimed, notified, now, expected
):
    muting.claimed["a"] += claimed
    notify(muting, notified, kind="b", now=0.5)
    assert review(muting, now) == set(expected)


@pytest.mark.parametrize(("now", "expected"), [(101.49, None), (101.5, {"a"})])
def test_a_muting_is_renewed_halfway(now, expected):
    muting = Muting()
    notify(muting, 100, now=100)
    review(muting, 100)
    muting.claimed["a"] += 100
    assert review(muting, now) == expected
    assert muting.pause_s == pytest.approx((now - 100) / 200)
