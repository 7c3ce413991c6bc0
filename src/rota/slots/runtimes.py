"""Run time statistics for each service. This module is pure.

They serve two purposes. They turn a queue position into an estimated wait. And they keep short commands from waiting
behind long ones: in a waitgroup that several services share, a *fast reserve* of slots is closed to services that are
slow or have not been measured.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from rota.slots.messages import EndedBy

RUNS_MIN: Final = 3
"""The number of runs before a service counts as measured. A single run may be an outlier."""
NEWEST_SHARE: Final = 0.2
"""The weight of the newest run in the moving average, so that about the last ten runs count."""
QUICK_S: Final = 5.0
"""A service is quick if its mean plus its spread is at most this: about as long as a person will sit and wait."""
RESERVE_SHARE: Final = 4
"""One slot in this many is reserved for quick services. A smaller waitgroup has no reserve, which would cost more than
it gains.
"""
MEASURED: Final = frozenset({EndedBy.EXIT, EndedBy.TIMEOUT, EndedBy.STALL, EndedBy.MEMORY})
"""The endings that reflect a service's real run time. Cancelled and refused runs do not."""
_NONE: Final[frozenset[str]] = frozenset()


class ServiceStats(msgspec.Struct, frozen=True):
    """The statistics of one service. They are stored on disk in this form."""

    runs: int
    mean_s: float
    spread_s: float  # The mean absolute deviation.


@dataclass(frozen=True, slots=True)
class Reserve:
    """How a waitgroup's slots are divided between quick and slow services.

    Attributes:
        services: The services that use the waitgroup.
        processes: The number of slots in the waitgroup.
        slots: The number reserved for quick services; `None` uses `RESERVE_SHARE`.
    """

    services: frozenset[str]
    processes: int
    slots: int | None = None

    @property
    def size(self) -> int:
        """The number of slots that slow services may not use."""
        if len(self.services) < 2:
            return 0
        slots = self.processes // RESERVE_SHARE if self.slots is None else self.slots
        # One slot stays open to all services, or slow ones would never run.
        return min(slots, self.processes - 1)


class RunTimes:
    """The measured run times of all services.

    Args:
        known: The result of `data` from before a restart. Invalid entries are skipped.
    """

    def __init__(self, known: Mapping[str, Any] | None = None) -> None:
        self._services: dict[str, ServiceStats] = {}
        for service, entry in (known or {}).items():
            try:
                stats = msgspec.convert(entry, ServiceStats)
            except msgspec.ValidationError:
                continue
            if stats.runs > 0 and 0 <= stats.mean_s < float("inf") and 0 <= stats.spread_s < float("inf"):
                self._services[service] = stats

    def data(self) -> dict[str, Any]:
        """Returns all statistics as plain data, for saving to a file."""
        return {service: msgspec.to_builtins(stats) for service, stats in sorted(self._services.items())}

    def observe(self, service: str, ended_by: str, duration_s: float) -> None:
        """Records a finished run of a service."""
        if ended_by not in MEASURED:
            return
        known = self._services.get(service)
        if known is None:
            self._services[service] = ServiceStats(1, duration_s, 0.0)
            return
        # The first few runs are weighted equally.
        share = max(NEWEST_SHARE, 1 / (known.runs + 1))
        deviation = duration_s - known.mean_s
        self._services[service] = ServiceStats(
            known.runs + 1, known.mean_s + share * deviation, known.spread_s + share * (abs(deviation) - known.spread_s)
        )

    def of(self, service: str) -> ServiceStats | None:
        """Returns a service's statistics, or `None` if it has never run."""
        return self._services.get(service)

    def range_s(self, service: str) -> tuple[float, float] | None:
        """Returns the low and high estimate of a service's run time, or `None` if it has never run."""
        known = self._services.get(service)
        if known is None:
            return None
        return max(0.0, known.mean_s - known.spread_s), known.mean_s + 2 * known.spread_s

    def quick(self, service: str) -> bool:
        """Returns whether a service has been measured and is quick."""
        known = self._services.get(service)
        return known is not None and known.runs >= RUNS_MIN and known.mean_s + known.spread_s <= QUICK_S

    def measured(self, service: str) -> bool:
        """Returns whether a service has run often enough for its statistics to be trusted."""
        known = self._services.get(service)
        return known is not None and known.runs >= RUNS_MIN

    def closed(self, reserve: Reserve, in_use: Mapping[str, int]) -> frozenset[str]:
        """Returns the services that may not take the next slot.

        A slow service is excluded from the reserve once another service is known to be quick. An unmeasured service is
        always excluded, because it may be slow.

        Args:
            reserve: The waitgroup's reserve.
            in_use: The number of slots that each service holds.
        """
        if not (reserved := reserve.size):
            return _NONE
        slow_in_use = sum(count for service, count in in_use.items() if not self.quick(service))
        if slow_in_use < reserve.processes - reserved:
            return _NONE
        quick = self._quick_of(reserve.services)
        return frozenset(service for service in reserve.services - quick if quick or not self.measured(service))

    def _quick_of(self, services: Iterable[str]) -> frozenset[str]:
        return frozenset(service for service in services if self.quick(service))
