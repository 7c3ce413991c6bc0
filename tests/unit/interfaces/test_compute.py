"""The validation of a `ComputePolicy`."""

from decimal import Decimal

import pytest

import rota
from rota import ComputePolicy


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
