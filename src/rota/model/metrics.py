"""Metric declarations, and the histogram that every process counts in. This module is pure.

Each process that serves `/metrics` declares a `METRICS` sequence of `Metric` objects. On every scrape, `collect` reads
their current values and `rota.io.net.prometheus` renders them as text.

`ExecStats` is defined here because `rota.slots` fills it in and `rota.queue` exports it, and neither package may import
the other.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Any, Final, Literal

from msgspec import Struct, field

GRANT_S: Final = (0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 60.0, 300.0, 1800.0, 7200.0)
"""Bucket bounds for the time that a call waits for a slot: from a free local slot to hours in a long queue."""


class Histogram(Struct):
    """A histogram with fixed buckets. It is cheap to update and can be serialised and summed across processes.

    Attributes:
        bounds: The inclusive upper bound of each bucket, in ascending order.
        counts: The number of values in each bucket, plus a last entry for values above the highest bound.
        total: The sum of all values.
    """

    bounds: tuple[float, ...]
    counts: list[int]
    total: float = 0.0

    @classmethod
    def over(cls, bounds: Sequence[float]) -> Histogram:
        """Returns an empty histogram with the given bucket bounds."""
        return cls(tuple(bounds), [0] * (len(bounds) + 1))

    def observe(self, values: Iterable[float]) -> None:
        """Records durations in seconds. A negative one, which a clock adjustment can cause, counts as 0."""
        bounds, counts, total = self.bounds, self.counts, 0.0
        for value in values:
            if value > 0:
                counts[bisect_left(bounds, value)] += 1
                total += value
            else:
                counts[0] += 1
        self.total += total

    def add(self, other: Histogram) -> None:
        """Adds the counts of another histogram. One with different bounds is ignored."""
        if self.bounds == other.bounds:
            self.counts = [own + added for own, added in zip(self.counts, other.counts, strict=True)]
            self.total += other.total

    def buckets(self) -> list[tuple[float, int]]:
        """Returns `(upper bound, cumulative count)` pairs as Prometheus expects them. The last bound is infinity."""
        return list(zip((*self.bounds, float("inf")), accumulate(self.counts), strict=True))


Value = float | Histogram
Reading = Value | Mapping[str, Value] | Mapping[tuple[str, str], Value] | Mapping[tuple[str, str, str], Value]
"""The current state of a metric: a single value if it has no labels, otherwise a value for each label or label pair."""


@dataclass(frozen=True, slots=True)
class Metric[Source]:
    """The declaration of a metric. The metrics reference in the manual is generated from these.

    Attributes:
        name: The exposed name, without a configurable prefix. A counter's name ends in `_total`.
        type: The Prometheus metric type.
        labels: The label names.
        help: The description, in the exposition and in the manual.
        read: Extracts the current values from the object that `collect` is given.
    """

    name: str
    type: Literal["counter", "gauge", "histogram"]
    labels: tuple[str, ...]
    help: str
    read: Callable[[Source], Reading]


@dataclass(frozen=True, slots=True)
class Family:
    """A metric with its values at one scrape, keyed by label values."""

    metric: Metric[Any]
    series: Mapping[tuple[str, ...], Value]


def collect[Source](metrics: Iterable[Metric[Source]], source: Source) -> list[Family]:
    """Reads the current values of each metric from `source`."""
    return [Family(metric, _series(metric.read(source))) for metric in metrics]


def labelled(label: str, families: Mapping[str, Iterable[Family]]) -> list[Family]:
    """Merges the families of several sources. Each series gets one more label, whose value is its source's key."""
    metrics: dict[str, Metric[Any]] = {}
    series: dict[str, dict[tuple[str, ...], Value]] = {}
    for source, found in families.items():
        for family in found:
            name = family.metric.name
            metrics[name] = replace(family.metric, labels=(*family.metric.labels, label))
            series.setdefault(name, {}).update({(*key, source): value for key, value in family.series.items()})
    return [Family(metric, series[name]) for name, metric in metrics.items()]


def _series(reading: Reading) -> dict[tuple[str, ...], Value]:
    if not isinstance(reading, Mapping):
        return {(): reading}
    return {key if isinstance(key, tuple) else (key,): value for key, value in reading.items()}


class ExecStats(Struct):
    """Statistics of one exec client, or the sum of several. Addresses come from settings, so there are few of them.

    Attributes:
        connections: Connections that have completed the handshake, by address.
        parked: Calls that are waiting for a slot.
        running: Calls that hold a slot.
        offers: Slot offers by the client's answer: `taken`, or `surplus` if another exec server was faster.
        grant: The time from requesting a slot to accepting an offer.
        no_slot: Calls that timed out waiting for a slot.
        reconnects: Connections that were re-established after a failure, by address.
    """

    connections: dict[str, int] = {}
    parked: int = 0
    running: int = 0
    offers: dict[str, int] = {}
    grant: Histogram = field(default_factory=lambda: Histogram.over(GRANT_S))
    no_slot: int = 0
    reconnects: dict[str, int] = {}

    def add(self, other: ExecStats) -> None:
        """Adds the statistics of another client."""
        for mine, theirs in (
            (self.connections, other.connections),
            (self.offers, other.offers),
            (self.reconnects, other.reconnects),
        ):
            for name, count in theirs.items():
                mine[name] = mine.get(name, 0) + count
        self.parked += other.parked
        self.running += other.running
        self.no_slot += other.no_slot
        self.grant.add(other.grant)

    def ended(self) -> None:
        """Resets the gauges after the client's process has exited. The counters keep their values."""
        self.connections = dict.fromkeys(self.connections, 0)
        self.parked = self.running = 0
