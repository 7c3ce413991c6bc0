"""How each try changes a target's backoff, and when the target is turned off."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random
from uuid import UUID

from rota.webhooks.responses import Response
from rota.webhooks.standing import Rules, Standing, Tried, after_try


class Target:
    """A standing in virtual time."""

    def __init__(self, disable_after=24):
        self.rules, self.standing = Rules(30, disable_after, 0), Standing()
        self.now = datetime(2026, 1, 1, tzinfo=UTC)
        self.first_failed_at = {}

    def burst(self, *answers, retry_after_s=0.0):
        """Claims deliveries together as soon as the backoff allows. Each answer is a delivery and its status."""
        started_at = max(self.now + timedelta(seconds=0.01), self.standing.backoff_until or self.now)
        if self.standing.backoff_until:
            self.standing = replace(self.standing, probed_at=started_at)
        self.now = started_at + timedelta(seconds=0.01)
        for delivery, status in answers:
            response = Response(status, None if status == 200 else f"HTTP {status}", None, retry_after_s)
            tried = Tried(UUID(int=delivery), started_at, status and response, self.first_failed_at.get(delivery))
            self.first_failed_at.setdefault(delivery, started_at)
            self.standing = after_try(self.standing, tried, self.rules, now=self.now, random=Random(0))

    @property
    def wait_s(self):
        return self.standing.backoff_until and (self.standing.backoff_until - self.now).total_seconds()


def test_a_burst_counts_once_and_24_failures_take_hours():
    target = Target()
    target.burst(*((delivery, 503) for delivery in range(100)))
    assert (target.standing.failures, round(target.wait_s)) == (1, 1)
    for delivery in range(23):
        assert target.standing.enabled and target.wait_s <= 1800
        target.burst((delivery, 503))
    assert target.standing.off_reason == "24 failures in a row; the last: HTTP 503"
    assert 6 <= (target.now - target.standing.failing_since) / timedelta(hours=1) <= 7


def test_only_a_probe_ends_the_wait_that_a_target_asked_for():
    target = Target()
    target.burst((1, 429), (2, 200), (3, 500), retry_after_s=60)
    assert target.wait_s == 60
    target.burst((4, None))
    assert target.wait_s == 0
    target.burst((4, 200))
    assert (target.wait_s, target.standing.failures, target.standing.backoffs) == (None, 0, 0)


def test_events_that_a_healthy_target_rejects_neither_delay_it_nor_turn_it_off():
    target = Target(disable_after=3)
    for rejected in (1, 2):
        target.burst((rejected, 400))
        assert target.wait_s is None
        target.burst((10 + rejected, 200))
    for _ in range(11):
        target.burst((1, 400), (2, 400))
    assert (target.standing.enabled, target.standing.failures, target.wait_s) == (True, 0, None)


def test_gone_turns_a_target_off_unless_it_was_reset_during_the_request():
    target = Target(disable_after=0)
    target.standing = Standing(counted_at=target.now + timedelta(seconds=0.015))
    target.burst((1, 410))
    assert target.standing.enabled
    target.burst((1, 410))
    assert target.standing.off_reason == "The target answered 410 Gone"
