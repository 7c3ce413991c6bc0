"""The concurrency limits and the rate that an operator sets for a kind, in place of those in the code."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from rota.queue.fleet.servers import ServerRow
from rota.queue.limits import Override, Rate


@dataclass(frozen=True, slots=True)
class LimitOverride:
    """The limits that an operator has set for a kind. Where one is null, the code's value applies.

    At most `worker_limit` jobs run at once on each worker and `fleet_limit` on all, and at most `rate_count` start in
    any `rate_s` seconds. `ignored_by` is always empty, because every worker applies them.
    """

    kind: str
    worker_limit: int | None
    fleet_limit: int | None
    rate_count: int | None
    rate_s: float | None
    set_by: str
    set_at: datetime
    ignored_by: list[str]

    @property
    def limits(self) -> Override:
        """The values that replace the code's."""
        return Override(self.worker_limit, self.fleet_limit, rate_of(self.rate_count, self.rate_s))

    @property
    def words(self) -> str:
        """The limits as a phrase."""
        return describe(self.limits)


def rate_of(count: int | None, per_s: float | None) -> Rate | None:
    """Converts the two columns of a stored rate."""
    return None if count is None or per_s is None else Rate(count, per_s)


def describe(limits: Override) -> str:
    """Words limits: `2 per worker, 5 at once, 100 per 60 s`."""
    parts = [] if limits.worker is None else [f"{limits.worker:,} per worker"]
    parts += [] if limits.fleet is None else [f"{limits.fleet:,} at once"]
    parts += [] if limits.rate is None else [f"{limits.rate.count:,} per {limits.rate.per_s:,.10g} s"]
    return ", ".join(parts) or "no fleet limit or rate"


def workers_of(kind: str, servers: Sequence[ServerRow]) -> list[ServerRow]:
    """Returns the live workers that take new jobs of a kind, the one that started last first."""
    workers = [server for server in servers if server.live and not server.draining and kind in server.kinds]
    return sorted(workers, key=lambda server: server.started_at, reverse=True)
