"""Prices a runner job from its spec and from the outcome that the platform observed.

Nothing that a runner reports (result, metrics, duration, failure class) affects the price. The inputs are
`durationSec`, `width` and `height` in the spec's `requested` object.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final

from rota.runners.codes import FailureClass, JobType
from rota.runners.records import RunnerJob
from rota.settings import Settings

FULL_HD: Final = 1920 * 1080
DURATION_S_MAX: Final = 24 * 3600
PIXELS_MAX: Final = 16384 * 16384
"""Larger requests are priced at these limits. They are either refused elsewhere or a mistake."""
PLACES: Final = Decimal("0.0001")
"""The price of a job is rounded to this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rates:
    """The price list.

    Attributes:
        base: The credits per job, by job type.
        other: The credits per job of a type that is not in `base`.
        per_minute: The credits per requested minute at 1920×1080.
        desktop_share: The fraction that is charged for a job on the customer's own machine.
    """

    base: Mapping[str, Decimal] = field(
        default_factory=lambda: frozendict(
            {JobType.COMPILE: Decimal(1), JobType.EXTRACT: Decimal(1), JobType.REMOTION: Decimal(5)}
        )
    )
    other: Decimal = Decimal(1)
    per_minute: Decimal = Decimal(1)
    desktop_share: Decimal = Decimal(0)


@dataclass(frozen=True, slots=True)
class Usage:
    """The units that one job used, and their price."""

    units: Mapping[str, int | float]
    credits: Decimal


@dataclass(frozen=True, slots=True)
class JobCredits:
    """The credits of one job.

    Attributes:
        state: `reserved` while the job is open, then `charged`, `refunded`, or `released` if it never ran.
        price: What the job costs unless it is refunded or released.
        reserved: The price while the job is open, then 0.
        settled: The price if the job was charged, otherwise 0.
    """

    state: str
    price: Decimal
    reserved: Decimal
    settled: Decimal


def rates_of(settings: Settings) -> Rates:
    """Returns the price list of the `credits_*` settings."""
    base: dict[str, Decimal] = {
        JobType.COMPILE: settings.credits_compile,
        JobType.EXTRACT: settings.credits_extract,
        JobType.REMOTION: settings.credits_workspace,
    }
    # A `Settings` that a program constructs is not validated, and may hold integers or floats.
    return Rates(
        base={job_type: _exact(price) for job_type, price in base.items()},
        other=_exact(settings.credits_other),
        per_minute=_exact(settings.credits_per_minute),
        desktop_share=_exact(settings.credits_desktop_share),
    )


def credits_of(job: RunnerJob) -> JobCredits:
    """Returns the credits that a job has reserved, or how they were settled."""
    price, zero = job.price, 0 * PLACES
    if not job.ended:
        return JobCredits("reserved", price, price, zero)
    if not job.ran:
        return JobCredits("released", price, zero, zero)
    state = "refunded" if job.failure_class == FailureClass.PLATFORM else "charged"
    return JobCredits(state, price, zero, charge(price, job.failure_class))


def charge(price: Decimal, failure_class: str | None) -> Decimal:
    """Returns the credits to charge for a job that ran, given the failure class that the platform derived."""
    return (Decimal(0) if failure_class == FailureClass.PLATFORM else price).quantize(PLACES)


def usage_of(job_type: str, spec: Mapping[str, Any], *, target: str, rates: Rates) -> Usage:
    """Returns the usage of a job that ran.

    Args:
        job_type: The job's type.
        spec: The spec that the engine submitted.
        target: Where the job ran.
        rates: The price list.
    """
    requested = spec.get("requested")
    fields = requested if isinstance(requested, Mapping) else {}
    duration_s = _number(fields.get("durationSec"), DURATION_S_MAX)
    width, height = (_number(fields.get(side), PIXELS_MAX) for side in ("width", "height"))
    pixels = min(int(width * height), PIXELS_MAX) or FULL_HD
    minutes = _exact(duration_s) / 60
    full = rates.base.get(job_type, rates.other) + rates.per_minute * minutes * pixels / FULL_HD
    share = rates.desktop_share if target == "OrgRunner" else Decimal(1)
    return Usage({"jobs": 1, "seconds": duration_s, "pixels": pixels}, (full * share).quantize(PLACES))


def _exact(number: Decimal | float) -> Decimal:
    return Decimal(str(number))


def _number(value: object, limit: float) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not value > 0:
        return 0
    return min(value, limit)
