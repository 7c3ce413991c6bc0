"""The backoff of the retry policies, and which policies are valid."""

from datetime import timedelta
from decimal import Decimal
from random import Random
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rota.queue.retry import WAIT_S_MAX, Exponential, Fixed, RetryWaits, policy_faults, wait_after


def test_fixed_backoff_is_constant() -> None:
    assert [Fixed().wait_s(tries, random=Random(1)) for tries in (1, 2, 99)] == [30.0] * 3
    assert Fixed(0.5).wait_s(1, random=Random(1)) == 0.5


def test_exponential_backoff_doubles_up_to_the_cap() -> None:
    waits = Exponential(jitter=0.0)
    assert [waits.wait_s(tries, random=Random(1)) for tries in range(1, 13)] == [
        30,
        60,
        120,
        240,
        480,
        960,
        1920,
        3840,
        7680,
        15360,
        30720,
        43200,
    ]


@given(
    tries=st.integers(-5, 10**6),
    first_s=st.floats(0, 1e6),
    cap_s=st.floats(0, 1e6),
    jitter=st.floats(0, 1),
    seed=st.integers(0, 99),
)
def test_jitter_stays_within_its_fraction_and_the_cap(
    tries: int, first_s: float, cap_s: float, jitter: float, seed: int
) -> None:
    plain = Exponential(first_s, cap_s, jitter=0.0).wait_s(tries, random=Random(seed))
    wait = Exponential(first_s, cap_s, jitter).wait_s(tries, random=Random(seed))
    assert 0 <= wait <= cap_s
    assert plain * (1 - jitter) - 1e-6 <= wait <= plain * (1 + jitter) + 1e-6


def test_jitter_goes_both_ways_and_uses_the_given_random_source() -> None:
    waits, random = Exponential(first_s=100.0, jitter=0.5), Random(2)
    made = [waits.wait_s(1, random=random) for _ in range(200)]
    assert min(made) < 70
    assert max(made) > 130
    random = Random(2)
    assert made == [waits.wait_s(1, random=random) for _ in range(200)]


@pytest.mark.parametrize("waits", [Fixed(), Exponential()])
def test_both_policies_implement_the_protocol(waits: RetryWaits) -> None:
    assert waits.wait_s(1, random=Random(1)) > 0


@pytest.mark.parametrize(("drawn", "wait_s"), [(0.0, 50), (0.25, 75), (0.5, 100), (1.0, 150)])
def test_jitter_is_spread_evenly_around_the_delay(drawn, wait_s):
    assert Exponential(100, jitter=0.5).wait_s(1, random=SimpleNamespace(random=lambda: drawn)) == wait_s


def test_a_delay_at_the_cap_still_has_jitter():
    assert Exponential(100, 120, jitter=0.5).wait_s(9, random=SimpleNamespace(random=lambda: 0.0)) == 60


@pytest.mark.parametrize(("tries", "doublings"), [(0, 0), (61, 60), (62, 60)])
def test_the_delay_doubles_at_most_sixty_times(tries, doublings):
    assert Exponential(2**-60, 100, jitter=0).wait_s(tries, random=Random(1)) == 2 ** (doublings - 60)


def test_delays_may_be_timedeltas():
    assert Fixed(timedelta(minutes=1)) == Fixed(60)
    assert Exponential(timedelta(minutes=1), timedelta(hours=1)) == Exponential(60, 3600)


def problems(policy):
    return [problem for is_valid, problem in policy_faults(policy) if not is_valid]


def policy_of(wait_s):
    return SimpleNamespace(wait_s=wait_s)


async def async_wait_s(tries, *, random):
    return 1


@pytest.mark.parametrize(
    "policy",
    [
        Fixed(0),
        Fixed(WAIT_S_MAX),
        Exponential(0, 0, 0),
        Exponential(WAIT_S_MAX, WAIT_S_MAX, 1),
        policy_of(lambda tries, *, random: 1),
        policy_of(max),  # It has no signature.
    ],
)
def test_a_valid_policy_has_no_fault(policy):
    assert problems(policy) == []


@pytest.mark.parametrize(
    ("policy", "advice"),
    [
        (Fixed(-0.5), "give seconds from 0 to 3,155,760,000"),
        (Fixed(WAIT_S_MAX + 1), "give seconds from 0 to 3,155,760,000"),
        (Exponential(first_s=-0.5), "give first_s and cap_s from 0 to 3,155,760,000 seconds"),
        (Exponential(cap_s=WAIT_S_MAX + 1), "give first_s and cap_s from 0 to 3,155,760,000 seconds"),
        (Exponential(jitter=-0.1), "give a jitter from 0 to 1"),
        (Exponential(jitter=1.1), "give a jitter from 0 to 1"),
    ],
)
def test_a_built_in_policy_checks_its_ranges(policy, advice):
    assert problems(policy) == [f"has retry={policy!r}; {advice}"]


NO_METHOD = "has a retry without wait_s; give rota.Fixed or Exponential"
OTHER_ARGUMENTS = "has a retry whose wait_s takes other arguments; write wait_s(self, tries, *, random)"


@pytest.mark.parametrize(
    ("policy", "problem"),
    [
        (0, "has retry=0; for that many retries write max_tries=1, or for a delay retry=rota.Fixed(0)"),
        (999, "has retry=999; for that many retries write max_tries=1000, or for a delay retry=rota.Fixed(999)"),
        (1000, NO_METHOD),
        (2.5, NO_METHOD),
        (policy_of(5), NO_METHOD),
        (policy_of(async_wait_s), "has a retry whose wait_s is async; make it a plain method"),
        (policy_of(lambda tries: 1), OTHER_ARGUMENTS),
        (policy_of(lambda *, random: 1), OTHER_ARGUMENTS),
        (Fixed, "has retry=Fixed, which is a class; give an instance: retry=Fixed()"),
    ],
)
def test_the_first_fault_of_another_value_says_what_to_write(policy, problem):
    assert problems(policy)[0] == problem


@pytest.mark.parametrize(
    ("returned", "wait_s"),
    [(timedelta(minutes=1), 60.0), (Decimal("0.1"), 0.1), (2**2000, 2**2000)],
    ids=["timedelta", "decimal", "too large for a float"],
)
def test_a_policy_may_return_any_number_or_a_timedelta(returned, wait_s):
    assert wait_after(policy_of(lambda tries, random: returned), 1, random=Random(1)) == wait_s


def test_a_policy_that_returns_no_number_is_an_error():
    with pytest.raises(TypeError, match=r"^wait_s returned a str, not a number of seconds$"):
        wait_after(policy_of(lambda tries, random: "5"), 1, random=Random(1))
