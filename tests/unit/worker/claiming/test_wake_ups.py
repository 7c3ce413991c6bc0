"""Which notifications lead to a claim, and what a worker stores in its row in `rota.waiting`."""

from math import inf

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.worker.claiming.events import Subscribe
from rota.worker.claiming.wake_ups import BUSY_S, FIRST_POLL_S, LOAD_AFTER_S, SUBSCRIPTION_S, UNNAMED_PAUSE_S, WakeUps
from tests.unit.worker.claiming.held_jobs import by_kind, jobs_of
from tests.unit.worker.claiming.parts import competition_of, request, run, slots_of

RENEW_S = SUBSCRIPTION_S / 2


def row(kinds, no_slot="", *, has_jobs=False):
    return Subscribe(frozenset(kinds), frozenset(no_slot), has_jobs)


def worker(*, due="", places=0, stored=None, **options):
    """Returns the parts of a worker with one slot for `a` and ten for `b`, which has stored its row at time 0."""
    slots = slots_of(KindSettings("a", limit=1, **options), "b", places=places)
    competition = competition_of(slots, due=dict.fromkeys(due, inf))
    wake_ups = WakeUps(slots, competition.due, competition, listens=True)
    wake_ups.stored(stored or row("ab"), sent_at=0, now=0)
    wake_ups.review_at = inf
    return wake_ups, slots, competition.due


def next_row(wake_ups, now, *, surveyed=""):
    """Returns the row that is written at this time, if any."""
    if written := wake_ups.next_row(surveyed=set(surveyed), now=now):
        wake_ups.stored(written, sent_at=now, now=now)
    return written


def make_busy(wake_ups, kinds):
    wake_ups.record_full(kinds, now=0)
    wake_ups.record_full(kinds, now=1)


# Notifications


@pytest.mark.parametrize(
    ("part", "claims", "is_responsible"),
    [
        ("anyone", True, False),
        ("named", True, True),
        ("muting", True, True),
        ("full", True, False),
        ("standby", False, True),
        ("bystander", False, False),
    ],
)
def test_an_idle_worker_leaves_a_job_to_the_worker_that_it_names(part, claims, is_responsible):
    wake_ups, _, _ = worker()
    assert wake_ups.notified("a", part, now=0) is claims
    assert ("a" in wake_ups.offers.open, wake_ups.review_at) == (is_responsible, inf)


@pytest.mark.parametrize(
    ("options", "running", "claims"),
    [
        ({}, "a", True),
        ({"stored": row("ab", "a")}, "", True),
        ({"due": "a"}, "", True),
        ({"due": "b", "places": 2}, "", True),
        ({"due": "b", "places": 2}, "b", True),
        ({"due": "b"}, "b", False),
    ],
)
def test_a_busy_worker_counts_every_job_as_due(options, running, claims):
    wake_ups, slots, _ = worker(**options)
    run(slots, running)
    assert wake_ups.notified("a", "bystander", now=0) is claims


@pytest.mark.parametrize(("part", "review_at"), [("named", 5), ("standby", inf)])
def test_a_full_worker_that_is_named_corrects_its_row_at_once(part, review_at):
    wake_ups, slots, _ = worker()
    run(slots, "a")
    wake_ups.notified("a", part, now=5)
    assert wake_ups.review_at == review_at


def test_jobs_that_name_no_worker_share_one_claim_in_each_pause():
    wake_ups, _, due = worker()
    assert wake_ups.notified("a", "full", now=0)
    assert due.next_recheck_at == inf
    assert [wake_ups.notified("a", "full", now=now) for now in (0, 0.01)] == [False, False]
    assert wake_ups.notified("b", "full", now=0.01)
    assert due.next_recheck_at == UNNAMED_PAUSE_S
    assert not wake_ups.notified("a", "full", now=UNNAMED_PAUSE_S)
    due.recheck(UNNAMED_PAUSE_S)
    assert (due.highest, due.next_recheck_at) == ({"a": inf}, 2 * UNNAMED_PAUSE_S)


@pytest.mark.parametrize(("due", "sent_at", "still_open"), [("", 1, []), ("a", 1, ["a"]), ("", 0.999, ["a"])])
def test_only_a_later_claim_that_leaves_no_due_job_settles_an_offer(due, sent_at, still_open):
    wake_ups, _, _ = worker(due=due)
    wake_ups.notified("a", "named", now=1)
    wake_ups.claimed([request("b", 1), request("a", 1)], {}, sent_at=sent_at)
    assert list(wake_ups.offers.open) == still_open


def test_claimed_jobs_are_counted_for_the_muting():
    wake_ups, _, _ = worker()
    for kinds in ("abb", "b"):
        wake_ups.claimed([request("a", 1), request("b", 9)], by_kind(jobs_of(kinds)), sent_at=0)
    assert wake_ups.muting.claimed == {"a": 1, "b": 3}


# Without notifications


def test_each_completion_restarts_the_polls_and_postpones_none():
    wake_ups, _, _ = worker()
    assert wake_ups.poll_at == inf
    wake_ups.poll_soon(1)
    wake_ups.poll_soon(1.005)
    assert wake_ups.poll_at == 1 + FIRST_POLL_S
    wake_ups.poll(2)
    wake_ups.poll(3)
    assert wake_ups.poll_at == 3 + 2 * FIRST_POLL_S
    wake_ups.poll_soon(3)
    wake_ups.poll(4)
    assert wake_ups.poll_at == 4 + FIRST_POLL_S


@pytest.mark.parametrize(("due", "places", "expected"), [("", 2, ["a", "b"]), ("a", 0, ["b"]), ("a", 2, [])])
def test_a_poll_covers_the_kinds_without_due_jobs_unless_the_budget_has_a_backlog(due, places, expected):
    wake_ups, _, _ = worker(due=due, places=places)
    assert wake_ups.poll(0) == expected


# The subscription


def test_the_row_is_renewed_halfway_from_when_it_was_sent():
    wake_ups, _, _ = worker()
    wake_ups.stored(row("ab"), sent_at=1, now=2)
    assert next_row(wake_ups, 1 + RENEW_S - 0.01) is None
    assert next_row(wake_ups, 1 + RENEW_S) == row("ab")


def test_a_row_without_kinds_is_neither_renewed_nor_reviewed():
    wake_ups, _, _ = worker()
    wake_ups.stored(row("", has_jobs=True), sent_at=0, now=0)
    wake_ups.slots_freed(shares_load=True, now=1)
    assert (wake_ups.renew_at, wake_ups.review_at) == (inf, inf)


@pytest.mark.parametrize(("now", "missed"), [(1, "b"), (SUBSCRIPTION_S, "b"), (SUBSCRIPTION_S + 0.01, "ab")])
def test_notifications_may_have_been_missed_for_new_kinds_and_after_an_expiry(now, missed):
    wake_ups, _, _ = worker(stored=row("a"))
    assert wake_ups.stored(row("ab"), sent_at=1, now=now) == set(missed)


def test_a_lost_row_is_written_again_and_may_have_missed_anything():
    wake_ups, _, _ = worker()
    wake_ups.lost()
    assert wake_ups.next_row(surveyed=(), now=1) == row("ab")
    assert wake_ups.stored(row("ab"), sent_at=1, now=1) == {"a", "b"}


def test_an_outdated_row_is_written_once_although_it_looks_the_same():
    wake_ups, _, _ = worker()
    wake_ups.outdated()
    assert [next_row(wake_ups, 1), next_row(wake_ups, 1)] == [row("ab"), None]


def test_a_kind_is_left_out_once_its_claims_have_been_full_for_a_while():
    wake_ups, _, _ = worker(due="ab")
    wake_ups.record_full("a", now=1)
    wake_ups.record_full("ab", now=1 + BUSY_S)
    assert next_row(wake_ups, 1 + BUSY_S) is None
    wake_ups.record_full("ab", now=1.01 + BUSY_S)
    assert next_row(wake_ups, 1.01 + BUSY_S) == row("b")
    wake_ups.record_full("ab", now=1.02 + BUSY_S)
    assert next_row(wake_ups, 1.02 + BUSY_S) is None
    assert wake_ups.full_since == {"a": 1, "b": 1 + BUSY_S}


@pytest.mark.parametrize(("surveyed", "expected"), [("b", row("ab")), ("a", None)])
def test_a_busy_kind_that_has_run_out_is_subscribed_again_unless_surveys_cover_it(surveyed, expected):
    wake_ups, _, due = worker(due="a")
    make_busy(wake_ups, "a")
    assert next_row(wake_ups, 1) == row("b")
    due.highest.clear()
    assert next_row(wake_ups, 2, surveyed=surveyed) == expected


@pytest.mark.parametrize("reason", ["cpu_bound", "allowance", "muted"])
def test_a_kind_that_admits_urgent_jobs_or_is_muted_never_leaves_the_row(reason):
    wake_ups, slots, _ = worker(due="ab", cpu_bound=reason == "cpu_bound")
    if reason == "allowance":
        slots.allowances["a"] = lambda: 1
    if reason == "muted":
        wake_ups.muting.record("a", "a", now=0)
    make_busy(wake_ups, "ab")
    assert next_row(wake_ups, 1) == row("a")
    assert list(wake_ups.full_since) == ["b"]


def test_needing_a_kind_that_is_in_the_row_costs_no_write():
    wake_ups, _, _ = worker()
    wake_ups.need("a")
    assert next_row(wake_ups, 1) is None


def test_the_row_follows_the_load_after_a_delay_and_only_if_it_has_changed():
    wake_ups, slots, _ = worker()
    run(slots, "a")
    wake_ups.review_soon(1)
    wake_ups.review_soon(1.04)
    assert next_row(wake_ups, 1.04) is None
    assert next_row(wake_ups, 1 + LOAD_AFTER_S) == row("ab", "a", has_jobs=True)
    assert wake_ups.review_at == 1 + LOAD_AFTER_S + LOAD_AFTER_S, "the job may have ended during the write"
    assert (next_row(wake_ups, 2), wake_ups.review_at) == (None, inf)


@pytest.mark.parametrize(
    ("stored", "running", "shares_load", "review_at"),
    [
        (row("ab"), "b", True, inf),
        (row("ab"), "", True, inf),
        (row("ab", has_jobs=True), "b", True, 1 + LOAD_AFTER_S),
        (row("ab", "a"), "b", False, 1 + LOAD_AFTER_S),
        (row("ab", has_jobs=True), "", False, 1 + LOAD_AFTER_S),
        (row("ab", has_jobs=True), "", True, 1),
    ],
)
def test_freed_slots_matter_only_to_a_row_that_shows_a_load(stored, running, shares_load, review_at):
    wake_ups, slots, _ = worker(stored=stored)
    run(slots, running)
    wake_ups.slots_freed(shares_load=shares_load, now=1)
    assert wake_ups.review_at == review_at


@pytest.mark.parametrize(("running", "review_at"), [("", inf), ("b", LOAD_AFTER_S)])
def test_the_end_of_the_last_job_cancels_the_review_that_its_start_has_planned(running, review_at):
    wake_ups, slots, _ = worker()
    run(slots, running)
    wake_ups.review_soon(0)
    wake_ups.slots_freed(shares_load=False, now=0.01)
    assert wake_ups.review_at == review_at
