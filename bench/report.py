"""Turns samples into medians, ratios, target checks and a table. This module performs no I/O.

A sample is one measured value under a key such as `drain.rota`. Each line of the report compares the median of one key
with the median of a baseline key, such as the same work in raw SQL or on an empty table.
"""

import math
import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

HEADINGS: Final = ("", "measurement : baseline", "Rota", "baseline", "ratio", "target", "met", "other CPU")


class NotMeasured(Exception):
    """A measurement did not finish, or a prerequisite is missing. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One measured value.

    Attributes:
        key: The quantity and the system measured, such as `drain.rota`.
        value: The value, in the unit of its report line.
        others: The share of all cores (0 to 1) that other processes used during the measurement.
        tries: The number of the attempt that produced this sample. The least disturbed attempt is kept.
    """

    key: str
    value: float
    others: float = 0.0
    tries: int = 1


@dataclass(frozen=True, slots=True)
class Target:
    """A threshold that a result should meet.

    Attributes:
        name: The target's identifier in the JSON output. Keep it stable, so that runs can be compared.
        bound: The threshold.
        of_ratio: If true, the threshold applies to the ratio to the baseline; otherwise to the value itself.
        below: If true, the result must be less than the threshold; otherwise at least the threshold.
    """

    name: str
    bound: float
    of_ratio: bool = True
    below: bool = False

    def ok(self, result: float) -> bool:
        """Returns whether a result meets the target. NaN never does."""
        return result < self.bound if self.below else result >= self.bound


@dataclass(frozen=True, slots=True)
class Line:
    """One line of the report, which compares the samples of `key` with those of the baseline `base`."""

    workload: str
    label: str
    key: str
    base: str | None = None
    unit: str = "/s"
    digits: int = 0
    target: Target | None = None


def quantile(values: Iterable[float], share: float) -> float:
    """Returns the nearest-rank quantile. `share` must be greater than 0 and at most 1."""
    ordered = sorted(values)
    assert ordered, "a quantile needs at least one value"
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)]


def medians(samples: Iterable[Sample]) -> dict[str, float]:
    """Returns the median of the samples of each key."""
    by_key: dict[str, list[float]] = {}
    for sample in samples:
        by_key.setdefault(sample.key, []).append(sample.value)
    return {key: statistics.median(values) for key, values in by_key.items()}


def best(samples: Sequence[Sample], keys: Iterable[str], *, name: str, lowest: bool = False) -> list[Sample]:
    """Picks the best median among several keys and returns it as a new sample.

    Args:
        samples: All samples.
        keys: The keys to compare.
        name: The key of the new sample.
        lowest: Whether a lower value is better.

    Returns:
        A list with the new sample, or an empty list if none of the keys was measured.
    """
    median_by_key = medians(samples)
    candidates = [(median_by_key[key], key) for key in keys if key in median_by_key]
    if not candidates:
        return []
    value, key = min(candidates) if lowest else max(candidates)
    others = statistics.median(sample.others for sample in samples if sample.key == key)
    return [Sample(name, value, others)]


def ratio(line: Line, median_by_key: Mapping[str, float]) -> float | None:
    """Returns the line's value divided by its baseline, or None if either is missing."""
    if line.base is None or line.key not in median_by_key or not median_by_key.get(line.base):
        return None
    return median_by_key[line.key] / median_by_key[line.base]


def check_targets(lines: Iterable[Line], samples: Iterable[Sample]) -> list[dict[str, Any]]:
    """Checks each target whose result was measured. Returns the entries of `check_targets` in the JSON output."""
    median_by_key, checks = medians(samples), []
    for line in lines:
        if line.target is None:
            continue
        value = ratio(line, median_by_key) if line.target.of_ratio else median_by_key.get(line.key)
        if value is not None:
            checks.append(
                {
                    "name": line.target.name,
                    "value": round(value, 3),
                    "bar": line.target.bound,
                    "ok": line.target.ok(value),
                }
            )
    return checks


def table(lines: Iterable[Line], samples: Sequence[Sample]) -> str:
    """Formats the measured lines as a Markdown table, aligned so that it is also readable as plain text."""
    median_by_key = medians(samples)
    rows = [list(HEADINGS)]
    rows += [_row(line, median_by_key, samples) for line in lines if line.key in median_by_key]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    formatted = ["| " + " | ".join(map(str.ljust, row, widths, strict=False)) + " |" for row in rows]
    formatted.insert(1, "|" + "|".join("-" * (width + 2) for width in widths) + "|")
    return "\n".join(formatted)


def _row(line: Line, median_by_key: Mapping[str, float], samples: Iterable[Sample]) -> list[str]:
    value, base, multiple = median_by_key[line.key], median_by_key.get(line.base or ""), ratio(line, median_by_key)
    target = line.target
    result = multiple if target is not None and target.of_ratio else value
    bound = verdict = ""
    if target is not None and result is not None:
        bound = f"{'<' if target.below else '≥'} {target.bound:g}"
        verdict = "yes" if target.ok(result) else "NO"
    return [
        line.workload,
        line.label,
        f"{value:,.{line.digits}f} {line.unit}",
        "" if base is None else f"{base:,.{line.digits}f}",
        "" if multiple is None else f"{multiple:.2f}",
        bound,
        verdict,
        f"{statistics.median(sample.others for sample in samples if sample.key in (line.key, line.base)):.0%}",
    ]


def disturbance(samples: Sequence[Sample], *, limit: float) -> str:
    """Summarizes the background load during the measurements in one sentence."""
    shares = [sample.others for sample in samples]
    disturbed = sum(share >= limit for share in shares)
    if not disturbed:
        return f"Quiet: other processes used less than {limit:.0%} of the CPU in each of {len(shares)} measurements."
    return (
        f"Disturbed: other processes used {limit:.0%} of the CPU or more in {disturbed} of {len(shares)} measurements "
        f"(overall median {statistics.median(shares):.0%}, worst {max(shares):.0%})."
    )
