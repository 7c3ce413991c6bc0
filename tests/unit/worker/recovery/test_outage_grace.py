"""How long a sweep waits for the owners of expired leases."""

from random import Random

from rota.io.backoff import Backoff
from rota.io.postgres.database import CONNECT_TIMEOUT_S
from rota.worker.recovery.outage_grace import GRACE_S_MAX, GRACE_S_MIN, OutageGrace

BACKOFF_S = Backoff(Random()).cap_s


def test_without_an_outage_only_leases_that_expired_before_the_start_get_a_grace_period():
    grace = OutageGrace(now=0)
    assert grace.replied(failures=0, now=1) > BACKOFF_S
    assert grace.replied(failures=0, now=2) == grace.replied(failures=0, now=60) == 0


def test_the_grace_period_covers_a_reconnect_and_then_ends():
    grace = OutageGrace(now=0)
    assert grace.replied(failures=3, now=600) == GRACE_S_MAX > CONNECT_TIMEOUT_S + BACKOFF_S
    assert grace.replied(failures=4, now=601) == GRACE_S_MAX - 1
    assert grace.replied(failures=4, now=600 + GRACE_S_MAX) == 0
    assert BACKOFF_S < grace.replied(failures=5, now=601 + GRACE_S_MAX) < GRACE_S_MAX


def test_a_short_outage_adds_its_own_length_from_the_first_failure():
    grace = OutageGrace(now=100)
    assert grace.replied(failures=1, now=103) == GRACE_S_MIN + 3
