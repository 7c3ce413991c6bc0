"""The rate limiter for new connections."""

import pytest

from rota.runners.gateway.core.rate_limit import RETRY_MAX_S, RETRY_MIN_S, RateLimiter, retry_after_seconds


def test_it_admits_a_burst_of_one_second_and_then_the_rate() -> None:
    limiter = RateLimiter(5)
    assert [limiter.admit(0.0) is None for _ in range(7)] == [True] * 5 + [False] * 2
    assert [limiter.admit(0.4) is None for _ in range(3)] == [True, True, False]
    assert [limiter.admit(100.0) is None for _ in range(6)] == [True] * 5 + [False]


def test_each_refusal_gets_a_different_delay() -> None:
    limiter = RateLimiter(10)
    for _ in range(10):
        limiter.admit(0.0)
    delays = [limiter.admit(0.0) for _ in range(20)]
    assert delays == pytest.approx([RETRY_MIN_S + n / 10 for n in range(20)])


def test_no_delay_exceeds_a_minute() -> None:
    limiter = RateLimiter(1)
    delays = [limiter.admit(0.0) for _ in range(500)]
    waits = [wait for wait in delays if wait is not None]
    assert len(waits) == 499 and max(waits) <= RETRY_MAX_S and min(waits) >= RETRY_MIN_S


def test_a_retry_after_the_given_delay_is_admitted() -> None:
    limiter = RateLimiter(2)
    delays = sorted(wait for wait in (limiter.admit(0.0) for _ in range(40)) if wait is not None)
    assert all(limiter.admit(wait) is None for wait in delays)


def test_a_rate_below_one_per_second_works() -> None:
    limiter = RateLimiter(0.5)
    assert limiter.admit(0.0) is not None  # the bucket starts with less than one token
    assert limiter.admit(10.0) is None


@pytest.mark.parametrize(("wait_s", "rounded"), [(0.2, 1), (1.0, 1), (1.01, 2), (6.4, 7), (60.0, 60)])
def test_delays_are_rounded_up(wait_s: float, rounded: int) -> None:
    assert retry_after_seconds(wait_s) == rounded
