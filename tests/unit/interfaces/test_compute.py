"""The validation of a `ComputePolicy`."""

from datetime import timedelta
from decimal import Decimal

import pytest

import rota
from rota.interfaces.compute import ComputePolicy


@pytest.mark.parametrize(
    "invalid",
    [
        {"preference": "RunnerOnly"},
        {"plan_active": "no"},
        {"pool_allowed": None},
        {"credits_available": 1.5},
        {"credits_available": Decimal("NaN")},
        {"fallback_after_s": 0},
        {"fallback_after_s": "5"},
    ],
)
def test_an_invalid_policy_names_its_field(invalid):
    with pytest.raises(rota.SettingsError, match=f"Invalid {next(iter(invalid))} "):
        ComputePolicy(**invalid)


@pytest.mark.parametrize("field", ["credits_available", "fallback_after_s"])
def test_a_bool_is_not_a_number(field):
    with pytest.raises(rota.SettingsError, match=f"Invalid {field} True"):
        ComputePolicy(**{field: True})


@pytest.mark.parametrize("wait", [float("nan"), timedelta(0)])
def test_the_wait_before_a_fallback_must_be_positive(wait):
    with pytest.raises(rota.SettingsError, match="seconds above 0"):
        ComputePolicy(fallback_after_s=wait)


@pytest.mark.parametrize("credits", [None, 0, -1, Decimal("0.5")])
def test_credits_may_be_unlimited_used_up_or_fractional(credits):
    assert ComputePolicy(credits_available=credits).credits_available == credits
