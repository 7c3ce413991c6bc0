"""The data of the charts: how many jobs succeeded and failed, and how long they waited and ran, over time."""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Final


class Span(StrEnum):
    """The period that a chart covers, up to now."""

    HOUR = "hour"
    DAY = "day"
    WEEK = "week"


STEPS: Final = {Span.HOUR: (60, 60), Span.DAY: (3600, 24), Span.WEEK: (21_600, 28)}
"""The seconds per point and the number of points of each span. The function `add_to_rollup` stores exactly these."""


@dataclass(frozen=True, slots=True)
class Point:
    """The jobs that ended within one step of a chart.

    Attributes:
        at: The start of the step.
        done: How many succeeded.
        failed: How many failed for good. A try that is retried does not count.
        wait_s: The mean time from when they were due until their last try started, or None if none started.
        retried: How many tries failed within the step without failing their job.
        run_s: The mean time that the last run of the done jobs took, or None if it is known for none.
    """

    at: datetime
    done: int
    failed: int
    wait_s: float | None
    retried: int = 0
    run_s: float | None = None


@dataclass(frozen=True, slots=True)
class Series:
    """The points of a chart, oldest first and without gaps. The last one covers the step that is still running."""

    span: Span
    step_s: int
    points: list[Point]
