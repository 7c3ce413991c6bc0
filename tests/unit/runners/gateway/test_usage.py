"""Pricing of runner jobs."""

from decimal import Decimal
from typing import Any

import pytest

from rota.runners.gateway.usage import Rates, charge, usage_of


def credits(
    spec: dict[str, Any], *, job_type: str = "video.compile", target: str = "CloudPool", **options: Any
) -> Decimal:
    rates = options.pop("rates", Rates())
    return usage_of(job_type, spec, target=target, rates=rates).credits


def spec_of(duration_s: Any, width: Any = 1920, height: Any = 1080) -> dict[str, Any]:
    return {"requested": {"durationSec": duration_s, "width": width, "height": height}}


def test_the_price_depends_on_duration_and_resolution() -> None:
    assert credits(spec_of(60)) == 2
    assert credits(spec_of(60, 3840, 2160)) == 5
    assert credits(spec_of(60), job_type="remotion.workspace-session") == 6
    assert credits(spec_of(60), job_type="from.the.future") == 2
    assert credits({}) == 1


def test_a_job_on_the_customers_machine_costs_a_share() -> None:
    assert credits(spec_of(60), target="OrgRunner") == 0
    assert credits(spec_of(60), target="OrgRunner", rates=Rates(desktop_share=Decimal("0.25"))) == Decimal("0.5")


@pytest.mark.parametrize(("failed", "charged"), [("platform", 0), ("runner", 2), ("input", 2), ("from the future", 2)])
def test_only_platform_failures_are_free(failed: str, charged: int) -> None:
    assert charge(credits(spec_of(60)), failed) == charged


@pytest.mark.parametrize("value", [-1, 0, "60", None, True, float("nan"), [], {}])
def test_invalid_requested_values_are_ignored(value: Any) -> None:
    assert credits(spec_of(value)) == 1
    assert credits(spec_of(60, value)) == 2


def test_huge_requested_values_are_capped() -> None:
    assert credits(spec_of(float("inf"), 10**300, 10**300)) == credits(spec_of(24 * 3600, 16384, 16384))
